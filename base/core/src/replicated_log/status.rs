//! What a replicated log tells about itself: its role, its progress and its end.

use alloc::vec::Vec;
use core::fmt;

use crate::machine::{Instant, LogIndex, NodeId, StorageId};

/// The role of a node in its protocol.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Role {
    /// Accepts proposals and replicates them.
    Leader,
    /// Receives the log and votes.
    Follower,
    /// Stands for election.
    Candidate,
    /// Receives the log and does not vote.
    Learner,
    /// Has stopped permanently.
    Stopped,
    /// Receives the log and votes, and has no state machine.
    Witness,
    /// Was a member, and has learned that its removal is committed. It can be stopped, and is a
    /// learner again if the leader adds it.
    ///
    /// Only the leader that removes a node tells it so. A node that is down or cut off at that
    /// time, or that starts again afterwards, has the role of a node that waits to be added:
    /// [`Learner`](Self::Learner).
    Removed,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Learner => "learner",
            Self::Stopped => "stopped",
            Self::Witness => "witness",
            Self::Removed => "removed",
        })
    }
}

/// A change of a node's role.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct RoleChange {
    /// The new role.
    pub role: Role,
    /// The term (Raft), ballot round (Paxos) or epoch (ZAB).
    pub term: u64,
    /// The leader, if one is known.
    pub leader: Option<NodeId>,
    /// The reason, for logs and traces.
    pub why: &'static str,
}

/// The reason why a node stopped: an input that a correct protocol makes impossible, with the
/// evidence.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[error("{rule}: {evidence}")]
pub struct FailStop {
    /// The rule that was broken.
    pub rule: &'static str,
    /// The evidence.
    pub evidence: alloc::string::String,
}

/// The state of a node of a replicated log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    /// This node.
    pub node: NodeId,
    /// The id of its storage.
    pub generation: StorageId,
    /// Its role.
    pub role: Role,
    /// The term (Raft), ballot round (Paxos) or epoch (ZAB).
    pub term: u64,
    /// The leader, if one is known.
    pub leader: Option<NodeId>,
    /// The last entry that this node knows to be committed.
    pub committed: LogIndex,
    /// The last entry that the state machine has applied.
    pub applied: LogIndex,
    /// The last entry that is durable on this node. It is 0 during the write by which a received
    /// snapshot replaces the log.
    pub durable: LogIndex,
    /// The last entry of the log.
    pub last: LogIndex,
    /// The last entry that was compacted.
    pub compacted: LogIndex,
    /// The last entry that the current snapshot covers.
    pub snapshot: LogIndex,
    /// Entries held in memory, in bytes by [`Entry::weight`](crate::replicated_log::Entry::weight).
    pub log_bytes: usize,
    /// Entries that are proposed and not committed, in bytes; 0 unless this node leads.
    pub uncommitted_bytes: usize,
    /// Entries since the snapshot of a witness, in bytes; 0 unless this node is one.
    pub witnessed_bytes: u64,
    /// The other nodes, as seen by this leader; empty unless this node leads.
    pub peers: Vec<PeerStatus>,
    /// The voters.
    pub voters: Vec<NodeId>,
    /// The learners.
    pub learners: Vec<NodeId>,
    /// The number of messages that were dropped because no correct peer would send them.
    pub dropped_messages: u64,
}

/// The state of a peer, as seen by the leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerStatus {
    /// The peer.
    pub node: NodeId,
    /// Whether it votes.
    pub voter: bool,
    /// Whether a link to it is up.
    pub linked: bool,
    /// The last entry that is known to be durable on the peer.
    pub matched: LogIndex,
    /// The next entry to send.
    pub next: LogIndex,
    /// Entries in flight, in bytes.
    pub in_flight_bytes: usize,
    /// The kind of data that the leader is sending to it.
    pub state: &'static str,
    /// When it last answered.
    pub heard: Option<Instant>,
}

impl PeerStatus {
    /// The `state` of a peer that has the whole log, and has agreed to exchange no heartbeats while its link lasts.
    pub const QUIESCENT: &'static str = "quiescent";
}
