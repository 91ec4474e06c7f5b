//! The link between a ticket and the request of a client.

use core::time::Duration;

use synod_core::LogIndex;

/// The client of a waiter that belongs to no client.
pub(super) const NOBODY: usize = usize::MAX;

/// The kind of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::log) enum Asked {
    Command,
    Linearizable,
    Session,
    Stale,
    Bounded(Duration),
}

impl Asked {
    /// Returns the rule that a read breaks if it is answered before its [`Waiter::floor`].
    pub(in crate::log) const fn rule(self) -> &'static str {
        match self {
            Self::Command | Self::Linearizable | Self::Session | Self::Stale => {
                "a read sees what was committed before it was asked"
            }
            Self::Bounded(_) => "a read is no staler than its bound",
        }
    }
}

/// The receiver of a ticket's result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::log) struct Waiter {
    pub(super) client: usize,
    pub(super) version: u64,
    /// The attempt, if the request is a command.
    pub(in crate::log) attempt: Option<u64>,
    pub(in crate::log) asked: Asked,
    /// The least index that a read must see.
    pub(in crate::log) floor: LogIndex,
}

impl Waiter {
    /// The waiter of a ticket that no client waits for.
    pub(in crate::log) const NOBODY: Self = Self {
        client: NOBODY,
        version: 0,
        attempt: None,
        asked: Asked::Command,
        floor: LogIndex::START,
    };
}
