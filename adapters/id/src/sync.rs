//! Mutexes and random numbers.

use core::hash::BuildHasher as _;
use std::hash::RandomState;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex, also after a panic in the application's clock.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns a number that spreads processes over worker numbers and over time. Uniqueness does not rest on it.
pub(crate) fn random() -> u64 {
    #[cfg(feature = "planted")]
    if let Some(number) = crate::planted::RANDOM.get() {
        return number;
    }
    if synod_time::lockstep::is_on() {
        return synod_time::lockstep::random();
    }
    RandomState::new().hash_one(std::process::id())
}
