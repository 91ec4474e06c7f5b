//! Tests of the handles, in virtual time. The prefixes `l1` to `l9` name the rules in the
//! documentation of `synod_lock::client`.
#![allow(clippy::unwrap_used, reason = "may panic")]

mod cancellation;
mod formats;
mod holding;
mod leaders;
mod load;
mod majority;
mod once;
mod requests;
mod shared_writes;
#[allow(dead_code, reason = "the long tests plant the bugs")]
mod sim;
mod start;
mod stores;
mod support;
