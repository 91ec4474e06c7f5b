//! The limits that a driver derives from the space on its disk.

use crate::machine::LogIndex;
use crate::replicated_log::Refusal;

/// The limits on what a log stores; see
/// [`ReplicatedLog::limit_storage`](crate::ReplicatedLog::limit_storage).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[non_exhaustive]
pub struct StorageLimit {
    /// The commands that a leader accepts from now on.
    pub allowance: Allowance,
    /// The entries that the log keeps although a snapshot covers them.
    pub retention: Retention,
}

/// The commands that a leader may still append, its own and forwarded ones. Changes of the members
/// and the entries of an election are exempt.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[non_exhaustive]
pub enum Allowance {
    /// Any number of commands.
    #[default]
    Unlimited,
    /// Commands until they have used these bytes. Later ones are refused as [`Refusal::Busy`].
    Bytes(usize),
    /// No commands. They are refused as [`Refusal::StorageFull`].
    Full,
}

impl Allowance {
    /// Subtracts the weight of commands. The last commands may exceed the allowance, or a long one
    /// would never be accepted.
    ///
    /// # Errors
    ///
    /// The refusal of these commands, if nothing is left.
    #[inline]
    pub const fn spend(&mut self, weight: usize) -> Result<(), Refusal> {
        match self {
            Self::Unlimited => Ok(()),
            Self::Full => Err(Refusal::StorageFull),
            Self::Bytes(0) => Err(Refusal::Busy {
                what: "the bytes that the disk takes before its next write or snapshot",
                limit: 0,
            }),
            Self::Bytes(left) => {
                *left = left.saturating_sub(weight);
                Ok(())
            }
        }
    }
}

/// The entries that a log keeps although its snapshot covers them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[non_exhaustive]
pub enum Retention {
    /// As many as [`LogLimits::retained_entries`](super::LogLimits::retained_entries) says.
    #[default]
    Configured,
    /// Of these, only the entries after this one, if `retained_entries` has its default.
    After(LogIndex),
    /// No entries.
    Nothing,
}
