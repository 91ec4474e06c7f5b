//! The tests of `synod-cache`. A name that begins with `f1` to `f7` tests that rule:
//!
//! - F1: The eviction policies are written in safe Rust, and refer to entries by slot number. The
//!   compiler forbids `unsafe`.
//! - F2: Each policy behaves like a simple, slow model at every step, and reaches the hit ratio of
//!   a separate reference implementation.
//! - F3: No read returns an expired entry, even while the cache is removing expired entries or
//!   refreshing that entry.
//! - F4: At most one load runs for a key at a time. If that load is cancelled, panics or hangs, one
//!   of the callers that wait for the key starts a new load. Errors are not cached. A spawned load
//!   continues when its callers are cancelled.
//! - F5: If a key is invalidated during a load, the cache does not store the result of that load.
//! - F6: The weight of an entry may change. A weight of zero counts as 1, and a weight above the
//!   cache's limit is an error.
//! - F7: Expiry jitter, refreshes and negative entries never extend a time-to-live. The cache
//!   retries a failed refresh with a backoff.
//!
//! `hit_ratios.rs` measures the hit ratios, and `sim` has the simulations.
//!
//! The simulations run the real futures on one thread in virtual time. They cannot produce races
//! inside a single call, which separate tests cover with real threads. The same seed reproduces the
//! same run, unless the run uses leases: a lock client derives its delays from its id, which is
//! random. The simulated clocks do not drift. No test explores all possible interleavings.

#![allow(clippy::print_stdout, clippy::unwrap_used, reason = "tests")]

mod capacity;
mod coherence;
mod concurrent;
mod expiry;
mod hit_ratios;
mod loads;
mod local;
mod lru;
mod model;
mod sim;
mod support;
mod updates;
