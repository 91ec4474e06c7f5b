//! Commands that wait for their time-outs.
//! These tests take seconds, so `cargo test` runs them only with `--test slow`.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

mod command_line;
mod members;
mod monitoring;
#[allow(dead_code, reason = "the quick tests use the rest")]
mod support;
