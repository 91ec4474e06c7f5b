//! The modules of `tests/it` whose tests run more seeds or cases here.
#![allow(dead_code, reason = "other modules of `it` use the rest")]

#[path = "../it/cluster.rs"]
mod cluster;
#[path = "../it/voter_handover.rs"]
mod voter_handover;
