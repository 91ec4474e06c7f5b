//! Partitions, balancers and diagrams.
//! These tests take seconds, so `cargo test` runs them only with `--test slow`.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

mod bad_inputs;
mod balance;
mod diagram;
mod partition_columns;
mod partition_ranges;
mod partition_rebalance;
#[allow(dead_code, reason = "the quick tests use the rest")]
mod support;
