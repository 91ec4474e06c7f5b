//! The conformance suites find the faults of storages and transports.
//! These tests take seconds, so `cargo test` runs them only with `--test slow`.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

mod broken_storage;
mod broken_transport;
