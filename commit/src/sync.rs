//! Helpers for code that continues after a panic.

use alloc::string::String;
use core::any::Any;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex, also in a `Drop` during a panic.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the message of a panic that `catch_unwind` has caught.
pub(crate) fn panic_message(panic: &dyn Any) -> &str {
    let formatted = panic.downcast_ref().map(String::as_str);
    let constant = panic.downcast_ref().copied();
    formatted.or(constant).unwrap_or("no message")
}
