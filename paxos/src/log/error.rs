//! Errors of configurations and starts.

use alloc::string::String;
use core::time::Duration;

use synod_core::replicated_log::LimitError;
use synod_core::{DecodeError, LogIndex, NodeId};

use crate::Ballot;

/// A rule that a configuration breaks. No node was started.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// An election round is shorter than the heartbeat interval.
    #[error(
        "election_round ({round:?}) must be at least the heartbeat_interval ({heartbeat:?}), which must not be 0"
    )]
    HeartbeatTooSlow {
        /// The length of a round.
        round: Duration,
        /// The interval.
        heartbeat: Duration,
    },
    /// A lease must be longer than the time until it is renewed and the drift of the clocks, and must not be too
    /// long.
    #[error(
        "leader_lease ({lease:?}) must be longer than its max_drift ({max_drift:?}), which must not be 0, \
         and the heartbeat_interval ({heartbeat:?}) together, and not longer than {longest:?}"
    )]
    Lease {
        /// The length of the lease.
        lease: Duration,
        /// The drift of the clocks.
        max_drift: Duration,
        /// The interval.
        heartbeat: Duration,
        /// The longest possible lease.
        longest: Duration,
    },
    /// The quorum systems have no fast quorums.
    #[error("fast_rounds needs quorums with fast ones: PaxosQuorums::with_fast")]
    NoFastQuorums,
    /// A limit is invalid.
    #[error(transparent)]
    Limits(#[from] LimitError),
    /// Paxos cannot use these quorum systems.
    #[error("the voters are not usable: {0}")]
    Voters(String),
    /// A node is named twice among the voters and learners.
    #[error("{node} is named twice among voters and learners")]
    Duplicate {
        /// The node.
        node: NodeId,
    },
    /// The node is not a member of the cluster that it should found.
    #[error("{node} is neither a voter nor a learner of the cluster that it is to found")]
    NotAMember {
        /// The node.
        node: NodeId,
    },
}

/// A reason why a node cannot start from its storage. Nothing has been changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The stored protocol state cannot be read.
    #[error("the stored state of the multi-paxos node cannot be read: {0}")]
    State(DecodeError),
    /// A stored configuration cannot be read.
    #[error("the configuration stored at {index} cannot be read: {error}")]
    Config {
        /// The slot of the configuration.
        index: LogIndex,
        /// The error.
        error: DecodeError,
    },
    /// The storage belongs to another node.
    #[error("the storage belongs to {found}, this node is {node}")]
    OtherNode {
        /// The node that it belongs to.
        found: NodeId,
        /// The node that was started.
        node: NodeId,
    },
    /// The configuration names other voters than the storage.
    #[error(transparent)]
    OtherVoters(synod_core::replication::RestoreError),
    /// There are entries or a snapshot, but no protocol state. The promise is lost.
    #[error(
        "there are votes up to {last} but no state: the promise is lost, this disk must not vote again"
    )]
    StateMissing {
        /// The last slot with an entry.
        last: LogIndex,
    },
    /// A slot that is known to be chosen is empty.
    #[error("everything up to {chosen} is chosen, but slot {missing} is empty")]
    Hole {
        /// The last chosen slot in the stored state.
        chosen: LogIndex,
        /// The first empty slot.
        missing: LogIndex,
    },
    /// A vote has a later ballot than the promised one. So the stored state is older than the vote.
    #[error("slot {index} holds a vote of {vote}, but only {promised} is promised")]
    VoteAhead {
        /// The slot.
        index: LogIndex,
        /// The ballot of the vote.
        vote: Ballot,
        /// The promised ballot.
        promised: Ballot,
    },
    /// The log begins after a slot that no snapshot covers. Nothing could be restored or sent from there.
    #[error(
        "the stored log begins behind {compacted} and there is no snapshot of what came before"
    )]
    SnapshotMissing {
        /// The last compacted slot.
        compacted: LogIndex,
    },
}

impl RestoreError {
    /// Converts an error of `StoredState`.
    pub(super) fn shared(error: synod_core::replication::RestoreError) -> Self {
        use synod_core::replication::RestoreError as Shared;
        match error {
            Shared::State(error) => Self::State(error),
            Shared::StateMissing { last } => Self::StateMissing { last },
            Shared::OtherNode { found, node } => Self::OtherNode { found, node },
            error => Self::OtherVoters(error),
        }
    }
}
