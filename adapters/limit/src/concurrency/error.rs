//! The errors of a bulkhead.

use core::time::Duration;

/// The refusal of a bulkhead. The call had no effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Refused {
    /// All permits are outstanding, and the queue is full.
    #[error("the bulkhead is full: the limit is {limit} calls in flight and {max_waiting} waiting")]
    Full {
        /// The limit on calls in flight.
        limit: u32,
        /// The limit on waiting callers.
        max_waiting: u32,
    },
    /// The caller has waited for the longest permitted time.
    #[error("the caller got no permit of the bulkhead within max_wait ({max_wait:?})")]
    WaitEnded {
        /// The limit on the wait.
        max_wait: Duration,
    },
    /// The caller's deadline passed first.
    #[error("the deadline passed before the bulkhead started the call")]
    DeadlinePassed,
}

/// The error of a call through a bulkhead.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CallError<E> {
    /// The call was not started.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The call was dropped at an await, and its effect is unknown.
    #[error("permit_timeout or the deadline passed during the call, whose effect is unknown")]
    Interrupted,
    /// The call returned this error.
    #[error(transparent)]
    Failed(E),
}

impl<E> CallError<E> {
    /// Returns whether the call was started. Only its own error can tell more.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        match self {
            Self::Interrupted | Self::Failed(_) => true,
            Self::Refused(_) => false,
        }
    }
}
