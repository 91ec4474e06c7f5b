//! The published tables are those that the program finds.
//! These tests take seconds, so `cargo test` runs them only with `--test slow`.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

mod page;
