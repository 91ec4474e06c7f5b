//! A hint for the optimiser.

/// Marks a branch as rare. It stands in for `core::hint::cold_path`, which needs Rust 1.95.
#[doc(hidden)]
#[cold]
#[inline]
pub const fn cold_path() {}
