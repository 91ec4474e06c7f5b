//! Security and recipes, on ensembles of processes.
//! These tests take seconds, so `cargo test` runs them only with `--test slow`.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

#[path = "../../../zookeeper/tests/shared/client.rs"]
mod client;
#[allow(dead_code, reason = "the quick tests use the rest")]
mod link;
mod process;
mod recipes;
mod security;
mod support;
