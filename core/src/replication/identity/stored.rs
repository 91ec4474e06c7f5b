//! The durable part of an identity.

use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};

use super::{ClusterRecord, IdentityEvent, Introduction, StorageStart, StorageStarts};
use crate::codec::{Decode, DecodeError, Encode};
use crate::machine::{ClusterKey, NodeId, StorageId};

/// The durable part of an identity, apart from the storage ids.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct StoredIdentity {
    /// The starts on this storage.
    pub starts: StorageStarts,
    /// The key of the cluster.
    pub cluster: Option<ClusterRecord>,
    /// The latest start of each peer, ascending by node.
    pub peers: Vec<(NodeId, StorageStart)>,
    /// The peers that had a cluster key before this node had one, ascending by node.
    pub(crate) sightings: Vec<Sighting>,
}

/// The storage of a peer that had a final cluster key when this node had none.
///
/// The peer may belong to this node's cluster, or its address may be wrong. Until the node has a key, it refuses another
/// storage under that id, but does not tell the peer: the message could stop a healthy node. Then it keeps the sightings of
/// its own cluster as known storages, and drops the others.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Sighting {
    pub(super) node: NodeId,
    pub(super) key: ClusterKey,
    pub(super) storage: StorageId,
    pub(super) start: StorageStart,
}

impl StoredIdentity {
    /// Returns the latest start of `peer`.
    pub(super) fn start_of(&self, peer: NodeId) -> StorageStart {
        let found = self.peers.iter().find(|(node, _)| *node == peer);
        found.map(|(_, start)| *start).unwrap_or_default()
    }

    pub(super) fn note_start(&mut self, peer: NodeId, latest: StorageStart) {
        match self.peers.binary_search_by_key(&peer, |(node, _)| *node) {
            Ok(position) => self.peers[position].1 = latest,
            Err(position) => self.peers.insert(position, (peer, latest)),
        }
    }

    /// Returns whether `peer` was sighted with another storage.
    pub(super) fn contradicts(&self, peer: NodeId, storage: StorageId) -> bool {
        self.sightings
            .iter()
            .any(|one| one.node == peer && one.storage != storage)
    }

    /// Compares an introduction with the sighting of the peer, and records it if it has a final key. Returns whether there
    /// is new data to make durable. Another final key replaces the sighting: the address has led to another cluster.
    pub(super) fn sight(
        &mut self,
        peer: NodeId,
        said: &Introduction,
    ) -> Result<bool, IdentityEvent> {
        let key = said
            .cluster
            .filter(|record| record.is_final)
            .map(|record| record.key);
        let (storage, start) = (said.storage, said.starts.latest());
        let earlier = self.sightings.iter().copied().find(|one| one.node == peer);
        if let Some(earlier) = earlier.filter(|earlier| key.is_none_or(|key| key == earlier.key)) {
            if earlier.storage != storage {
                let key = earlier.key;
                return Err(IdentityEvent::Unconfirmed { peer, key });
            }
            if !said.starts.contain(earlier.start) {
                let (known, seen) = (earlier.start.number, start.number);
                return Err(IdentityEvent::OlderCopy { peer, known, seen });
            }
        }
        let Some(key) = key else {
            return Ok(false);
        };
        let sighting = Sighting {
            node: peer,
            key,
            storage,
            start,
        };
        match self.sightings.binary_search_by_key(&peer, |one| one.node) {
            Ok(position) => self.sightings[position] = sighting,
            Err(position) => self.sightings.insert(position, sighting),
        }
        Ok(earlier != Some(sighting))
    }
}

impl Encode for StoredIdentity {
    fn encode(&self, out: &mut BytesMut) {
        self.starts.encode(out);
        self.cluster.encode(out);
        self.peers.encode(out);
        // The state ends here, so the sightings need neither a count nor a version.
        self.sightings.iter().for_each(|one| one.encode(out));
    }
}

impl Decode for StoredIdentity {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let mut stored = Self {
            starts: Decode::decode(input)?,
            cluster: Decode::decode(input)?,
            peers: Vec::decode(input)?,
            sightings: Vec::new(),
        };
        while !input.is_empty() {
            stored.sightings.push(Decode::decode(input)?);
        }
        if !stored.peers.is_sorted_by(|a, b| a.0 < b.0)
            || !stored.sightings.is_sorted_by(|a, b| a.node < b.node)
        {
            return Err(DecodeError::Invalid {
                what: "identity",
                why: "names peers out of order",
            });
        }
        Ok(stored)
    }
}

impl Encode for Sighting {
    fn encode(&self, out: &mut BytesMut) {
        (self.node, self.key.0).encode(out);
        (self.storage, self.start).encode(out);
    }
}

impl Decode for Sighting {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            node: Decode::decode(input)?,
            key: ClusterKey(Decode::decode(input)?),
            storage: Decode::decode(input)?,
            start: Decode::decode(input)?,
        })
    }
}
