//! Errors of configurations, restarts and commands.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use core::time::Duration;

use synod_core::NodeId;
use synod_core::machine::StorageId;
use synod_quorum::{PaxosQuorums, SystemError};

use super::Value;

/// A rule that a configuration breaks. Nothing has been started.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// There are no acceptors.
    #[error("the acceptors are not named: acceptors or quorums must be set")]
    NoAcceptors,
    /// The acceptors are not a quorum system that Paxos can use.
    #[error("the quorums are not usable: {0}")]
    Quorums(#[from] SystemError),
    /// A list names a node twice.
    #[error("{node} is named twice among the {role}")]
    Duplicate {
        /// The list.
        role: &'static str,
        /// The node.
        node: NodeId,
    },
    /// A list of nodes is empty.
    #[error("there must be at least one of the {role}")]
    Nobody {
        /// The list.
        role: &'static str,
    },
    /// The node has no role in the decree.
    #[error("{node} is neither a proposer nor an acceptor nor a learner")]
    NoRole {
        /// The node.
        node: NodeId,
    },
    /// The distinguished proposer is not in the list of proposers.
    #[error("the distinguished proposer {node} is not one of the proposers")]
    NotAProposer {
        /// The node.
        node: NodeId,
    },
    /// There are fast quorums, but no coordinator to open the fast round.
    #[error("fast quorums need a distinguished proposer, which opens the fast round")]
    NoCoordinator,
    /// More learners are to be informed than there are.
    #[error("{first} learners are to hear of votes, and there are {learners}")]
    TooFewLearners {
        /// The number of learners to inform.
        first: usize,
        /// The number of learners.
        learners: usize,
    },
    /// A duration or limit is zero.
    #[error("{name} (0) must be positive")]
    Zero {
        /// The setting.
        name: &'static str,
    },
    /// Every back-off would have the same length, so competing proposers could refuse each other
    /// forever.
    #[error("back_off_max ({max:?}) must be greater than back_off_min ({min:?})")]
    NotSpread {
        /// The shorter bound.
        min: Duration,
        /// The longer bound.
        max: Duration,
    },
}

/// The reason why a node cannot restart from the records in its storage. Nothing has changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The storage belongs to another node.
    #[error("the storage is that of {found}, not of {node}")]
    OtherNode {
        /// The node that the storage belongs to.
        found: NodeId,
        /// The node that was to be restored.
        node: NodeId,
    },
    /// There are records before the one with the storage id.
    #[error("the storage does not begin with its name and life")]
    Nameless,
    /// The records of two storages are mixed.
    #[error("the storage names its life twice, as {before} and as {generation}")]
    Twice {
        /// The first storage id.
        before: StorageId,
        /// The second storage id.
        generation: StorageId,
    },
    /// The acceptor's promise and its vote contradict each other, or a ballot exceeds the last
    /// round.
    #[error("the storage holds a vote above its promise, or a ballot beyond all rounds")]
    Torn,
    /// The storage was used with other acceptors or quorums.
    #[error(
        "the acceptors and quorums of a decree cannot change: this storage has {}, and the \
         configuration has {}; start with the stored ones, and use a new decree for other acceptors",
        describe(stored),
        describe(configured)
    )]
    OtherQuorums {
        /// The quorums in the storage.
        stored: Box<PaxosQuorums>,
        /// The quorums in the configuration.
        configured: Box<PaxosQuorums>,
    },
}

fn describe(quorums: &PaxosQuorums) -> String {
    let mut text = format!("{}", quorums.phase1());
    if quorums.phase2() != quorums.phase1() {
        text += &format!(" in phase 1 and {} in phase 2", quorums.phase2());
    }
    if let Some(fast) = quorums.fast() {
        text += &format!(" with {fast} in fast rounds");
    }
    text
}

/// The reason why a command is refused. Nothing has changed, and a proposed value is returned.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Rejected {
    /// This node is not a proposer.
    #[error("this node is not a proposer")]
    NotProposer(Value),
    /// This node has no learner.
    #[error("this node is neither a learner nor a proposer")]
    NotLearner,
    /// The limit of waiting proposals is reached.
    #[error("{limit} proposals wait already")]
    Busy {
        /// The value.
        value: Value,
        /// The limit.
        limit: usize,
    },
    /// The value is too long.
    #[error("the value has {len} bytes, the limit is {limit}")]
    TooLong {
        /// The value.
        value: Value,
        /// Its length.
        len: usize,
        /// The limit.
        limit: usize,
    },
    /// This node has lost its storage or runs on an older copy, and now only learns.
    #[error(
        "this node lacks the storage that its peers know, and only learns: propose on another node"
    )]
    Fenced(Value),
}
