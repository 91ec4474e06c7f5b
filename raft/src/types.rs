//! The terms of the paper that `synod-core` does not define.

use core::fmt;

use synod_core::replicated_log::{LogPosition, Stamp};

/// A term (Raft §5.1): a period with at most one leader. The term before the first election is 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Term(pub u64);

impl Term {
    /// The term before the first election.
    pub const START: Self = Self(0);

    /// Returns the next term.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// Returns the stamp of the entries of this term.
    #[must_use]
    pub const fn stamp(self) -> Stamp {
        Stamp::of(self.0)
    }
}

impl From<Stamp> for Term {
    fn from(stamp: Stamp) -> Self {
        Self(stamp.number)
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "T{}", self.0)
    }
}

synod_core::debug_as_display!(Term);

synod_core::codec! {
    struct Term(number);
    struct Position { term, index };
}

/// An index in the log, and the term of the entry there. Two logs that agree on one position agree on all entries
/// before it (Raft §5.3, Log Matching).
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Position {
    /// The term of the entry.
    pub term: Term,
    /// The index of the entry.
    pub index: synod_core::LogIndex,
}

impl Position {
    /// The position before the first entry.
    pub const START: Self = Self {
        term: Term::START,
        index: synod_core::LogIndex::START,
    };

    /// Whether a log that ends at this position is at least as up to date as one that ends at `other`: the later term
    /// wins, then the longer log (Raft §5.4.1).
    #[must_use]
    pub fn is_up_to_date_with(self, other: Self) -> bool {
        (self.term, self.index) >= (other.term, other.index)
    }
}

impl From<LogPosition> for Position {
    fn from(position: LogPosition) -> Self {
        Self {
            term: position.stamp.into(),
            index: position.index,
        }
    }
}

impl fmt::Debug for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.index, self.term)
    }
}
