//! The events that a node reports to its application.

use alloc::vec::Vec;

use synod_core::machine::StorageId;
use synod_core::replicated_log::{LogEvent, SnapshotId};
use synod_core::replication::IdentityEvent;
use synod_core::{LogIndex, NodeId};

use crate::Epoch;

/// An event of a ZAB node.
pub type Event = LogEvent<ZabEvent>;

/// An event that only ZAB has.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum ZabEvent {
    /// This node has begun an election.
    Election {
        /// The round of the election.
        round: u64,
    },
    /// This node was elected and has proposed an epoch. It leads after a quorum has accepted the epoch and then the
    /// node's history.
    Discovery {
        /// The epoch.
        epoch: Epoch,
    },
    /// This leader has begun to send its log to another node.
    Synchronising {
        /// The other node.
        node: NodeId,
        /// The last index that the two logs have in common.
        from: LogIndex,
    },
    /// The latest configuration in the log has changed: one was appended, or a later one was truncated.
    Membership {
        /// The index of the configuration.
        index: LogIndex,
        /// The voters.
        voters: Vec<NodeId>,
        /// The learners.
        learners: Vec<NodeId>,
    },
    /// A peer has returned with another storage. Its votes and acknowledgements do not count. Remove the peer from the
    /// cluster, and add it again under a new id.
    Amnesia {
        /// The peer.
        peer: NodeId,
        /// The id of its earlier storage.
        known: StorageId,
        /// The id of its present storage.
        seen: StorageId,
    },
    /// Another event about the identity of this node or of a peer.
    Identity(IdentityEvent),
    /// This leader sends a snapshot to a node, because the entries that the node needs are compacted.
    SnapshotOffered {
        /// The node.
        to: NodeId,
        /// The id of the snapshot.
        id: SnapshotId,
    },
    /// A snapshot has replaced this node's log.
    SnapshotInstalled {
        /// The id of the snapshot.
        id: SnapshotId,
    },
    /// This node has dropped entries that the leader does not have. They were never committed.
    Truncated {
        /// The first dropped entry.
        from: LogIndex,
        /// The last dropped entry.
        through: LogIndex,
    },
    /// This node has dropped entries that a snapshot covers.
    Compacted {
        /// The last dropped entry.
        through: LogIndex,
    },
    /// This leader has given up a transfer and accepts proposals again. The successor has not accepted within half of
    /// the sync limit, has declined, or has lost its link.
    TransferAborted {
        /// The successor.
        to: NodeId,
    },
}

impl From<IdentityEvent> for ZabEvent {
    fn from(event: IdentityEvent) -> Self {
        match event {
            IdentityEvent::OtherStorage { peer, known, seen } => {
                Self::Amnesia { peer, known, seen }
            }
            event => Self::Identity(event),
        }
    }
}
