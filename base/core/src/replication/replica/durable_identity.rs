//! The part of its own identity that a node may announce while a write is under way.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::machine::{Ghost, NodeId, WriteId};
use crate::replication::{
    ClusterRecord, Introduction, StorageStart, StorageStarts, StoredIdentity,
};

/// The starts and the cluster key on the disk, and in the writes that are under way.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct DurableIdentity {
    /// At most one version for each write, oldest first. The first is durable once the first write of this start is.
    versions: VecDeque<Version>,
}

/// The starts and the cluster key after a write.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Version {
    write: Ghost<WriteId>,
    starts: StorageStarts,
    cluster: Option<ClusterRecord>,
    /// The peers of which a start is recorded.
    peers: Vec<NodeId>,
}

impl DurableIdentity {
    /// Records that `write` contains this identity.
    pub(super) fn write(&mut self, write: WriteId, stored: &StoredIdentity) {
        if self.versions.back().is_some_and(|it| *it.write == write) {
            self.versions.pop_back();
        }
        self.versions.push_back(Version {
            write: Ghost(write),
            starts: stored.starts.clone(),
            cluster: stored.cluster,
            peers: stored.peers.iter().map(|(peer, _)| *peer).collect(),
        });
    }

    /// Marks a write as durable, and all before it.
    #[inline]
    pub(super) fn persisted(&mut self, write: WriteId) {
        while self
            .versions
            .get(1)
            .is_some_and(|next| *next.write <= write)
        {
            self.versions.pop_front();
        }
    }

    /// Returns an introduction without the parts of `said` that a crash could make false. The storage that is known for
    /// the peer stays: the peer has announced it itself. But an empty founder takes a start as a promise to remember it.
    pub(super) fn restrict(&self, peer: NodeId, said: &Introduction) -> Option<Introduction> {
        let version = self.versions.front()?;
        let mut known = said.known;
        if let Some(known) = known.as_mut().filter(|_| !version.peers.contains(&peer)) {
            known.start = StorageStart::default();
        }
        Some(Introduction {
            storage: said.storage,
            starts: version.starts.clone(),
            cluster: version.cluster,
            follows: None,
            asks_for_record: false,
            known,
        })
    }
}
