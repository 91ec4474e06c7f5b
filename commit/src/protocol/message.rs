//! The messages between nodes.

use alloc::format;
use alloc::sync::Arc;
use core::fmt;

use synod_core::NodeId;

use super::id::{Horizon, TransactionId};

/// The most participants of a transaction.
pub const MAX_PARTICIPANTS: usize = 1024;

pub(super) const MAX_ACCEPTORS: usize = 15;

/// The most characters in the reason of a participant. Further ones are cut.
const MAX_REASON: usize = 1000;

/// The end of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Decision {
    /// All its work takes effect.
    Commit,
    /// None of it does.
    Abort,
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Commit => "commit",
            Self::Abort => "rollback",
        })
    }
}

/// The answer of a participant in the first phase.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Vote {
    /// The work is durable, and can still be committed or rolled back after any crash.
    Yes,
    /// The work has changed nothing, and its locks are released.
    ReadOnly,
    /// The work was rolled back, for this reason.
    No(Arc<str>),
}

/// The answer of a participant that decides alone.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum OnePhase {
    /// The work is committed.
    Committed,
    /// The work was rolled back, for this reason.
    RolledBack(Arc<str>),
    /// The participant cannot tell, as after a crash during the commit.
    Unknown,
}

pub(super) fn shortened(reason: Arc<str>) -> Arc<str> {
    if reason.len() <= MAX_REASON {
        reason
    } else {
        format!("{reason:.MAX_REASON$}").into()
    }
}

/// The nodes of a transaction. Each list is in ascending order.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Parties {
    pub(super) participants: Arc<[NodeId]>,
    /// Empty for two-phase commit.
    pub(super) acceptors: Arc<[NodeId]>,
}

impl Parties {
    /// Returns the parties of two-phase commit.
    pub(super) fn without_acceptors(participants: Arc<[NodeId]>) -> Self {
        Self {
            participants,
            acceptors: Arc::default(),
        }
    }

    pub(super) fn has_acceptors(&self) -> bool {
        !self.acceptors.is_empty()
    }

    pub(super) fn has_participant(&self, node: NodeId) -> bool {
        self.participants.binary_search(&node).is_ok()
    }

    pub(super) fn majority(&self) -> usize {
        self.acceptors.len() / 2 + 1
    }
}

/// A ballot of Paxos Commit. It names the start of its leader, so a leader needs no record to avoid using it twice.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Ballot {
    pub(super) round: u64,
    pub(super) leader: NodeId,
    pub(super) start: u64,
}

impl Ballot {
    /// Ballot 0. It has no first phase, and its only value is the commit for which all participants have voted.
    pub(super) const VOTES: Self = Self {
        round: 0,
        leader: NodeId(0),
        start: 0,
    };
}

/// A message between nodes. Each may be lost, repeated or late.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Message {
    /// Coordinator to participant: vote.
    Prepare(TransactionId, Parties),
    /// Participant to coordinator. A repeated yes also asks for the decision. In Paxos Commit, only a no goes this way.
    Vote(TransactionId, Vote),
    /// Coordinator to a single participant: decide alone.
    CommitAlone(TransactionId),
    /// The answer to `CommitAlone`.
    DecidedAlone(TransactionId, OnePhase),
    /// Participant to acceptor: yes or read-only, as phase 2a of ballot 0.
    Prepared(TransactionId, Parties),
    /// Leader to acceptor: phase 1a.
    Recover(TransactionId, Parties, Ballot),
    /// Acceptor to leader: phase 1b, with the latest decision that it has accepted.
    Promise(TransactionId, Ballot, Option<(Ballot, Decision)>),
    /// Leader to acceptor: phase 2a.
    Accept(TransactionId, Parties, Ballot, Decision),
    /// Acceptor to leader, or to the coordinator in ballot 0: phase 2b.
    Accepted(TransactionId, Ballot),
    /// Acceptor to leader: it has promised this higher ballot.
    Preempted(TransactionId, Ballot),
    /// Leader to participant: finish and answer.
    Decision(TransactionId, Decision),
    /// Leader to coordinator: the result of a ballot.
    Chosen(TransactionId, Decision),
    /// Coordinator to participant: a presumed abort, which needs no answer.
    Abort(TransactionId),
    /// The answer to `Decision`.
    Done(TransactionId),
    /// Leader to acceptor: all participants are done.
    AllDone(TransactionId),
    /// Coordinator to the nodes of its transactions.
    Forget(Horizon),
}
