//! The checkers of histories.
//! These tests take seconds, so `cargo test` runs them only with `--test slow`.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

mod evidence;
mod history;
mod levels;
mod limits;
mod map;
mod once;
mod order;
mod picture;
mod register;
mod script;
mod session;
