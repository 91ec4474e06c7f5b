//! Disaster recovery: how a replica makes a [`Genesis`] and reads a [`StoredNode`].

use alloc::vec::Vec;

use bytes::BytesMut;

use super::{Members, ProtocolState, ReplicaSettings, StateRecord};
use crate::codec::Encode;
use crate::machine::{ClusterKey, LogIndex, mix};
use crate::replicated_log::{LogPosition, Restored, SnapshotId, SnapshotMeta};
use crate::replication::identity::restored_storage;
use crate::replication::{ClusterRecord, Genesis, RestoreError, StoredIdentity, StoredNode};

impl Genesis {
    /// Makes the state of a node whose log ends at `last`, with the promises `protocol`.
    pub fn new<P: ProtocolState, C: Members>(
        settings: &ReplicaSettings<C>,
        protocol: &P,
        last: LogPosition,
        origin: &[u8],
    ) -> Self {
        let (node, voters) = (settings.id, settings.founding.voters().to_vec());
        let LogPosition { stamp, index } = last;
        let mut config = BytesMut::new();
        settings.founding.encode(&mut config);
        let (seed, bytes) = (
            mix(index.0, P::PROTOCOL as u64),
            config.iter().chain(origin),
        );
        let key = ClusterKey(bytes.fold(seed, |hash, byte| mix(hash, u64::from(*byte))));
        let storage_of = |node| restored_storage(key, node);
        let peers = voters.iter().filter(|voter| **voter != node);
        let identity = StoredIdentity {
            cluster: Some(ClusterRecord {
                key,
                proposed: stamp,
                is_final: true,
            }),
            ..StoredIdentity::default()
        };
        let known = Vec::from_iter(peers.map(|peer| (*peer, storage_of(*peer))));
        let origin = storage_of(node);
        // The fields of a `StateRecord`.
        let mut state = BytesMut::new();
        P::PROTOCOL.begin_state(&mut state);
        (node, origin).encode(&mut state);
        protocol.encode(&mut state);
        known.encode(&mut state);
        state.extend_from_slice(&config);
        identity.encode(&mut state);
        Self {
            node,
            voters,
            cluster: key,
            state: state.freeze(),
            snapshot: SnapshotMeta {
                id: SnapshotId { origin, index },
                stamp,
                config: config.freeze(),
                size: 0,
            },
        }
    }
}

impl StoredNode {
    /// Describes a storage by its snapshot and its last entry. `refine` adds the facts in the state of the protocol.
    ///
    /// # Errors
    ///
    /// Those of [`Recoverable::examine`](crate::replication::Recoverable::examine).
    pub fn read<P: ProtocolState, C: Members>(
        restored: &Restored,
        refine: impl FnOnce(&mut Self, P),
    ) -> Result<Option<Self>, RestoreError> {
        let Some(record) = restored.read_state::<StateRecord<P, C>>()? else {
            return Ok(None);
        };
        let snapshot = restored.snapshot.as_ref();
        let configs = restored.configs.iter().cloned();
        let configs = configs.chain(snapshot.map(|meta| (meta.index(), meta.config.clone())));
        let members = match configs.max_by_key(|(index, _)| *index) {
            Some((index, bytes)) => {
                C::decode_all(bytes).map_err(|error| RestoreError::Config { index, error })?
            }
            None => record.founding,
        };
        let cluster = record.identity.cluster.filter(|cluster| cluster.is_final);
        let stamp = restored
            .runs
            .last()
            .map_or(restored.compacted.1, |run| run.stamp);
        let mut node = Self {
            protocol: P::PROTOCOL,
            node: record.node,
            storage: record.storage,
            cluster: cluster.map(|cluster| cluster.key),
            term: stamp.number,
            voters: members.voters().to_vec(),
            learners: members.learners().to_vec(),
            committed: snapshot.map_or(LogIndex::START, SnapshotMeta::index),
            rank: (stamp, restored.last()),
            configuration: Encode::to_bytes(&members),
        };
        refine(&mut node, record.protocol);
        Ok(Some(node))
    }
}
