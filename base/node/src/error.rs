//! The errors of requests. Each says whether the request may have taken effect.

use core::time::Duration;

use synod_core::{LogIndex, NodeId, Refusal, Rejected, StateMachineError, Status};

/// The error of a proposal or a membership change.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProposeError {
    /// This node rejected the command at once and returns it. It has not taken effect and will not.
    /// `Refusal::Busy` is back-pressure: try again later.
    #[error("rejected: {0}")]
    Rejected(Box<Rejected>),
    /// Another entry was committed at its index. The command has not taken effect and will not.
    #[error("displaced by another entry")]
    Displaced,
    /// The node to which it was forwarded refused it. The command has not taken effect and will
    /// not.
    #[error("refused: {0}")]
    Refused(Refusal),
    /// This node cannot tell the outcome. The command may have taken effect, or may still do so.
    #[error("the outcome is unknown")]
    Unknown,
    /// This node has stopped. The command has not taken effect and will not.
    #[error("this node has stopped")]
    Stopped,
}

impl ProposeError {
    /// Returns whether the command may have taken effect, or may still.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        match self {
            Self::Unknown => true,
            Self::Rejected(_) | Self::Displaced | Self::Refused(_) | Self::Stopped => false,
        }
    }
}

/// The error of a read. A read changes nothing, so it can always be repeated.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// This node rejected the read at once.
    #[error("rejected: {0}")]
    Rejected(Box<Rejected>),
    /// The node to which the read was forwarded refused it.
    #[error("refused: {0}")]
    Refused(Refusal),
    /// This node can no longer answer, for example because it lost leadership. Repeat the read.
    #[error("no answer")]
    Unknown,
    /// This node has stopped.
    #[error("this node has stopped")]
    Stopped,
}

impl ReadError {
    /// Returns `false`, because a read changes nothing.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        false
    }
}

impl From<Rejected> for ProposeError {
    /// Boxes the rejection: it is large and rare, and would make every other result as large.
    fn from(rejected: Rejected) -> Self {
        Self::Rejected(Box::new(rejected))
    }
}

impl From<Rejected> for ReadError {
    fn from(rejected: Rejected) -> Self {
        Self::Rejected(Box::new(rejected))
    }
}

/// The error of [`Handle::replace_voter`](crate::Handle::replace_voter),
/// [`promote`](crate::Handle::promote) and [`demote`](super::Handle::demote). The steps that were
/// completed stay in effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MembershipError {
    /// This node does not lead, or no longer does. Repeat the call on the leader.
    #[error("this node is not the leader")]
    NotLeader {
        /// The leader, if one is known.
        leader: Option<NodeId>,
    },
    /// The node to replace is not a voter, or the node to demote is not a member.
    #[error("{0} is not a voter")]
    NotAVoter(NodeId),
    /// The node to promote is not a member.
    #[error("{0} is not a learner: add it as one first")]
    NotALearner(NodeId),
    /// The replacement and the node to replace both vote.
    #[error("{0} votes already: the replacement must be a new node or a learner")]
    AlreadyAVoter(NodeId),
    /// The node to demote is the only voter.
    #[error("{0} is the only voter: promote another node first")]
    LastVoter(NodeId),
    /// The time ended while this learner lacked entries or did not answer. It stays a learner.
    #[error("the learner {0} has not caught up: check that it runs and reaches the leader")]
    NotCaughtUp(NodeId),
    /// The time ended while no quorum of the next voters was ready. The voters are unchanged.
    #[error(
        "only {ready} of the {voters} next voters answer and are up to date, which is not a quorum"
    )]
    NoQuorum {
        /// The number of next voters that answer and have caught up.
        ready: usize,
        /// The number of next voters.
        voters: usize,
    },
    /// The time ended while the protocol refused a step.
    #[error("refused: {0}")]
    Refused(Refusal),
    /// The time ended during an election or before a commit. A proposed step may still take effect.
    #[error("the change was not committed within {} ms", within.as_millis())]
    TimedOut {
        /// The given time.
        within: Duration,
    },
    /// This node has stopped. A proposed step may still take effect.
    #[error("this node has stopped")]
    Stopped,
}

impl MembershipError {
    /// Returns `true`, because each error can follow a step of the same call. Even the errors about
    /// the role of a node do, if another operator changes the members meanwhile.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        true
    }

    /// Returns whether the same call may succeed later, on the node that leads then. The
    /// caller must limit its attempts, because the cause may last.
    #[must_use]
    pub const fn is_transient(&self) -> bool {
        match self {
            Self::NotLeader { .. }
            | Self::NotCaughtUp(_)
            | Self::NoQuorum { .. }
            | Self::Refused(_)
            | Self::TimedOut { .. }
            | Self::Stopped => true,
            Self::NotAVoter(_)
            | Self::NotALearner(_)
            | Self::AlreadyAVoter(_)
            | Self::LastVoter(_) => false,
        }
    }
}

/// The error of a leadership transfer.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransferError {
    /// This node rejected the transfer at once.
    #[error("rejected: {0}")]
    Rejected(Rejected),
    /// This node has stopped.
    #[error("this node has stopped")]
    Stopped,
    /// The leader that was to step down has no link to another voter.
    #[error("no other voter is linked")]
    NoSuccessor,
    /// The leader began to step down and knows no other leader yet. The transfer may still succeed.
    #[error("{to} has not taken over within {} ms", within.as_millis())]
    TimedOut {
        /// The target of the transfer.
        to: NodeId,
        /// The given time.
        within: Duration,
    },
}

impl TransferError {
    /// Returns whether the transfer may have taken effect, or may still. A node can stop after it
    /// has begun to step down.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        match self {
            Self::Stopped | Self::TimedOut { .. } => true,
            Self::Rejected(_) | Self::NoSuccessor => false,
        }
    }
}

/// The error of a snapshot. The node continues without it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The state machine returned an error.
    #[error("the state machine gave no snapshot: {0}")]
    Machine(#[from] StateMachineError),
    /// The state machine has applied nothing yet.
    #[error("nothing is applied yet")]
    Nothing,
    /// A limit of the node was reached. Try again later.
    #[error("{what} would exceed the limit of {limit}")]
    Busy {
        /// The limited resource.
        what: &'static str,
        /// The limit.
        limit: usize,
    },
    /// A snapshot from another node replaces it.
    #[error("a snapshot from another node took its place")]
    Superseded,
    /// This node has stopped.
    #[error("this node has stopped")]
    Stopped,
}

/// The error that ends a stream of committed entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CommittedError {
    /// The next entry has been compacted away. Load a snapshot of the application, then continue
    /// with the entry after it.
    #[error("entry {wanted} has been compacted away, the first one left is {first}")]
    Compacted {
        /// The next entry of the stream.
        wanted: LogIndex,
        /// The first entry that is left.
        first: LogIndex,
    },
    /// A limit of the node was reached. Start again later with the same entry.
    #[error("entry {wanted} could not be asked for: {what} would exceed the limit of {limit}")]
    Busy {
        /// The next entry of the stream.
        wanted: LogIndex,
        /// The limited resource.
        what: &'static str,
        /// The limit.
        limit: usize,
    },
    /// This node has stopped.
    #[error("this node has stopped")]
    Stopped,
}

/// The error of [`Handle::wait_for_status`](crate::Handle::wait_for_status).
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WaitError {
    /// The condition did not hold within the given time.
    #[error("not within {} ms", within.as_millis())]
    TimedOut {
        /// The given time.
        within: Duration,
        /// The last status; `None` if the node published none in that time.
        last: Option<Box<Status>>,
    },
    /// This node has stopped.
    #[error("this node has stopped")]
    Stopped,
}

/// The error of a request to a node that has stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("this node has stopped")]
pub struct Stopped;
