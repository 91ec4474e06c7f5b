//! The events of Raft.

use alloc::vec::Vec;

use synod_core::machine::StorageId;
use synod_core::replicated_log::{LogEvent, SnapshotId};
use synod_core::replication::IdentityEvent;
use synod_core::{LogIndex, NodeId};

use crate::Term;

/// An event of a Raft node.
pub type Event = LogEvent<RaftEvent>;

/// An event that only Raft has.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum RaftEvent {
    /// This node starts a pre-vote or an election.
    Election {
        /// The term that this node wants to lead.
        term: Term,
        /// Whether this is a pre-vote.
        pre: bool,
    },
    /// A configuration is in force: it was appended, or a later one was rolled back.
    Membership {
        /// The index of the configuration.
        index: LogIndex,
        /// The voters: in a joint configuration, the old and the new ones.
        voters: Vec<NodeId>,
        /// The learners.
        learners: Vec<NodeId>,
    },
    /// A peer has returned with another storage, so its votes and acknowledgements do not count. Remove it from the
    /// cluster, and let it join under a new id.
    Amnesia {
        /// The peer.
        peer: NodeId,
        /// The id of the storage that the peer had.
        known: StorageId,
        /// The id of the storage that the peer has now.
        seen: StorageId,
    },
    /// Another event about the identity of this node or of a peer.
    Identity(IdentityEvent),
    /// A follower needs entries that are compacted, and is sent a snapshot.
    SnapshotOffered {
        /// The follower.
        to: NodeId,
        /// The snapshot.
        id: SnapshotId,
    },
    /// This node's log was replaced by a snapshot.
    SnapshotInstalled {
        /// The snapshot.
        id: SnapshotId,
    },
    /// Entries were dropped, because the leader has other entries at their indices.
    Truncated {
        /// The first dropped entry.
        from: LogIndex,
        /// The last dropped entry.
        through: LogIndex,
    },
    /// Entries that a snapshot covers were dropped.
    Compacted {
        /// The last dropped entry.
        through: LogIndex,
    },
    /// A transfer of the leadership has not ended within the shortest election time-out.
    TransferTimedOut {
        /// The voter that was to lead.
        to: NodeId,
    },
    /// A follower needs entries that are compacted, and another follower sends it a snapshot.
    SnapshotDelegated {
        /// The sender.
        from: NodeId,
        /// The receiver.
        to: NodeId,
        /// The snapshot.
        id: SnapshotId,
    },
    /// This leader was idle, and has stopped its heartbeats until the next request or change of a link.
    Quiesced,
}

impl From<IdentityEvent> for RaftEvent {
    fn from(event: IdentityEvent) -> Self {
        match event {
            IdentityEvent::OtherStorage { peer, known, seen } => {
                Self::Amnesia { peer, known, seen }
            }
            event => Self::Identity(event),
        }
    }
}
