//! A helper for shared state.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex, also in a `Drop` during a panic.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
