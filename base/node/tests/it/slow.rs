//! The write-ahead log under crashes and damage.
//! These tests take seconds, so `cargo test` runs them only with `--test slow`.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]
#![allow(clippy::print_stdout, reason = "a search says what it has seen")]

mod wal_crash;
mod wal_exact;
mod wal_inspect;
mod wal_loads;
mod wal_rot;
mod wal_segments;
#[allow(dead_code, reason = "the quick tests use the rest")]
mod wal_support;
