//! The position of an entry: its index and term.

use core::fmt;

use crate::machine::LogIndex;
use crate::replicated_log::Stamp;

/// The index and the term of an entry. If two logs have an entry at the same position, they have
/// the same entries up to it, as long as only one leader at a time writes (Raft §5.3, Log Matching;
/// ZAB: local primary order). Positions are ordered by term, then by index.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct LogPosition {
    /// The term of the entry.
    pub stamp: Stamp,
    /// The index of the entry.
    pub index: LogIndex,
}

impl LogPosition {
    /// The position before the first entry.
    pub const START: Self = Self {
        stamp: Stamp::START,
        index: LogIndex::START,
    };
}

impl fmt::Debug for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{:?}", self.index, self.stamp)
    }
}
