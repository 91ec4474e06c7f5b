//! Tests of the handles, in virtual time. The prefixes `l1` to `l9` name the rules in `docs/locks.md`.
#![allow(
    clippy::std_instead_of_alloc,
    clippy::std_instead_of_core,
    clippy::unwrap_used,
    reason = "tests have std, and may panic"
)]

mod cancellation;
mod formats;
mod holding;
mod majority;
mod requests;
#[allow(dead_code, reason = "the long tests plant the bugs")]
mod sim;
mod stores;
mod support;
