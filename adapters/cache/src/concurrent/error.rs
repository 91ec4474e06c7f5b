//! The error of a read that needs a load.

use alloc::sync::Arc;
use core::time::Duration;

/// The reason why a read has no value. The cache does not keep it: the next read loads again.
///
/// `E` needs only `Display` and `Debug`, so `Box<dyn Error>` and similar types work. Match on `Failed` for its sources.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LoadError<E> {
    /// The loader has failed. All callers that waited for this load share the error.
    #[error("{0}")]
    Failed(Arc<E>),
    /// The loader of this caller was dropped unfinished, or the caller has waited for the loads of others in vain.
    #[error("no load has ended within load_timeout ({0:?})")]
    TimedOut(Duration),
    /// The loader was not called, because too many loads are running.
    #[error("{0} loads are running, which is the limit `max_loads`")]
    Busy(usize),
}

impl<E> LoadError<E> {
    /// Returns whether the loader may have been called.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        match self {
            Self::Failed(_) | Self::TimedOut(_) => true,
            Self::Busy(_) => false,
        }
    }
}
