//! Exhaustive comparisons with the reference.
//! These tests take seconds, so `cargo test` runs them only with `--test slow`.
#![allow(clippy::unwrap_used, reason = "an example")]

mod intersect;
#[allow(dead_code, reason = "the quick tests use the rest")]
mod reference;
mod tally;
