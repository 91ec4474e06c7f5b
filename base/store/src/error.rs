//! The error of a store.

use alloc::string::String;

/// The failure of one request to a store. The text names the store and the cause, and no password.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StoreError {
    /// The request has had no effect, and a later one may succeed.
    #[error("the store is not reachable: {0}")]
    Unreachable(String),
    /// The request may have taken effect, or may still.
    #[error("the outcome at the store is unknown: {0}")]
    Unknown(String),
    /// The request has had no effect, and an operator must act. The text says how.
    #[error("the store cannot be used: {0}")]
    Unusable(String),
}

impl StoreError {
    /// Returns whether the request may have changed the store, or may still.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        matches!(self, Self::Unknown(_))
    }
}
