//! Searches for crashes and damage that the write-ahead log does not survive, and for planted bugs.
//! `cargo long-tests -p synod-node` runs them.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "tests fail loudly"
)]

#[path = "../it/wal_crash.rs"]
mod wal_crash;
#[path = "../it/wal_exact.rs"]
mod wal_exact;
mod wal_explore;
#[path = "../it/wal_inspect.rs"]
mod wal_inspect;
#[path = "../it/wal_loads.rs"]
mod wal_loads;
mod wal_planted_bugs;
mod wal_restarts;
#[path = "../it/wal_rot.rs"]
mod wal_rot;
#[path = "../it/wal_segments.rs"]
mod wal_segments;
#[path = "../it/wal_support.rs"]
mod wal_support;
