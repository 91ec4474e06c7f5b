//! The checkers of histories, and the identities of storages in all logs.
//! These tests take seconds, so `cargo test` runs them only with `--test slow`.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

mod evidence;
mod history;
mod identity;
mod levels;
mod limits;
mod map;
mod once;
mod order;
mod picture;
mod register;
mod script;
mod session;
mod successors;
