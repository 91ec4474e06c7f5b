//! The errors of handles and stores.

use alloc::boxed::Box;
use alloc::string::String;

use super::status::Status;
use crate::InvalidSetting;

/// The failure of a request about a saga.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An argument breaks a rule, or the state of the saga forbids the request.
    #[error(transparent)]
    Invalid(#[from] InvalidSetting),
    /// Another saga has this id.
    #[error("the id {0:?} belongs to a saga with another name or input")]
    IdInUse(String),
    /// No saga has this id.
    #[error("there is no saga {0:?}: it was not started, or was purged")]
    NotFound(String),
    /// The saga is parked, or still runs at the end of the wait.
    #[error("the saga has not ended: {0}")]
    Unfinished(Box<Status>),
    /// A later request may succeed.
    #[error("the store of sagas is not available: {0}")]
    Unavailable(String),
    /// The request may have taken effect. It is safe to repeat.
    #[error("the outcome at the store of sagas is unknown: {0}")]
    Unknown(String),
    /// An operator must act.
    #[error("the store of sagas cannot be used: {0}")]
    Unusable(String),
}

impl Error {
    /// Returns whether the request may have taken effect, or may still. A store is also unusable if
    /// its answer to a write is unreadable.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        match self {
            Self::Unknown(_) | Self::Unusable(_) => true,
            Self::Invalid(_)
            | Self::IdInUse(_)
            | Self::NotFound(_)
            | Self::Unfinished(_)
            | Self::Unavailable(_) => false,
        }
    }
}
