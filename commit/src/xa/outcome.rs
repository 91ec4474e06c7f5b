//! The ends of a transaction.

use alloc::string::ToString as _;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::convert::Infallible;
use core::fmt;
use core::str::FromStr;

use super::error::Error;
use crate::protocol::{InvalidId, TransactionId, unquoted};

/// The end of a transaction whose work returns `Result<T, E>`.
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use = "the transaction may have been rolled back, or be in doubt"]
pub enum Outcome<T = (), E = Infallible> {
    /// All parties commit. Each has shown the work already, unless it has failed meanwhile.
    Committed(T),
    /// No party commits.
    RolledBack(Cause<E>),
    /// All parties commit or none does, and this process does not know which. Do not repeat the work before
    /// [`ask`](super::Manager::ask) has answered.
    InDoubt(DoubtId),
}

/// The reason for a rollback.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Cause<E = Infallible> {
    /// The work has returned this error.
    #[error("{0}")]
    Application(E),
    /// This party has voted no, for this reason.
    #[error("party {0} has refused the commit: {1}")]
    Refused(Arc<str>, Arc<str>),
    /// The work has taken longer than `transaction_timeout`, with its wait for a first branch.
    #[error(
        "the work has taken longer than transaction_timeout; a deadlock over two parties ends this way, and so does a long queue for max_active"
    )]
    Expired,
    /// These parties have not voted within `vote_timeout`.
    #[error("the parties {0:?} have not voted within vote_timeout")]
    NoVote(Vec<Arc<str>>),
    /// The manager could not begin or commit.
    #[error(transparent)]
    Manager(Error),
}

impl<E: fmt::Display> Cause<E> {
    /// Returns whether a party has reported a serialization failure or a deadlock, in a statement or
    /// in its vote. The transaction may then be retried at once.
    ///
    /// It looks for `SQLSTATE 40001` or `SQLSTATE 40P01` in the text of the cause. So an error of the
    /// application counts if it prints the error of the statement.
    #[must_use]
    pub fn is_conflict(&self) -> bool {
        let text = self.to_string();
        text.contains("SQLSTATE 40001") || text.contains("SQLSTATE 40P01")
    }
}

impl Outcome {
    pub(super) fn with<T, E>(self, value: T) -> Outcome<T, E> {
        match self {
            Self::Committed(()) => Outcome::Committed(value),
            Self::InDoubt(id) => Outcome::InDoubt(id),
            Self::RolledBack(cause) => Outcome::RolledBack(match cause {
                Cause::Refused(party, reason) => Cause::Refused(party, reason),
                Cause::Expired => Cause::Expired,
                Cause::NoVote(parties) => Cause::NoVote(parties),
                Cause::Manager(error) => Cause::Manager(error),
            }),
        }
    }
}

/// The id of a transaction in doubt. Store its text, and [`ask`](super::Manager::ask) any process of the same log.
///
/// It is not a plain [`TransactionId`], because the log forgets each commit that its caller was told of.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct DoubtId {
    pub(super) transaction: TransactionId,
    pub(super) is_one_phase: bool,
}

impl DoubtId {
    /// Returns the transaction.
    #[must_use]
    pub const fn transaction(&self) -> TransactionId {
        self.transaction
    }
}

impl fmt::Display for DoubtId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let phases = if self.is_one_phase { 1 } else { 2 };
        write!(f, "doubt{phases}-{}", self.transaction)
    }
}

impl FromStr for DoubtId {
    type Err = InvalidId;

    fn from_str(text: &str) -> Result<Self, InvalidId> {
        let parts = unquoted(text)
            .split_once('-')
            .and_then(|(kind, id)| Some((kind, id.parse().ok()?)));
        match parts {
            Some((kind @ ("doubt1" | "doubt2"), transaction)) => Ok(Self {
                transaction,
                is_one_phase: kind == "doubt1",
            }),
            _ => Err(InvalidId::new(
                text,
                "the id of a transaction in doubt, such as doubt2-1f3a9c0b7d2e4f60-2-1-9c",
            )),
        }
    }
}

/// The knowledge of the log about a transaction in doubt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Answer {
    /// All parties commit.
    Committed,
    /// No party commits.
    RolledBack,
    /// It is not decided yet. Ask again: a failed process is replaced after its lease.
    Pending,
    /// Only the data can tell. A single party has decided alone, or the log has forgotten the transaction or is another one. A
    /// seat remembers 2,048 commits in doubt for at least a week, and the rollbacks of 16 starts.
    Unknown,
}
