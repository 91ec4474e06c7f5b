//! The source of randomness.

use std::hash::{BuildHasher as _, RandomState};

/// Returns a random seed for jitter and the ids of sessions.
pub(crate) fn fresh_seed() -> u64 {
    RandomState::new().hash_one(std::process::id())
}
