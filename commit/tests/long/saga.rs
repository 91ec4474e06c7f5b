//! Sagas and TCC.

mod exploration;
#[allow(dead_code, reason = "the quick tests use the rest")]
#[path = "../it/saga/participants.rs"]
mod participants;
#[allow(dead_code, reason = "the quick tests use the rest")]
#[path = "../it/saga/support.rs"]
mod support;
