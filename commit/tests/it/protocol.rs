//! Two-phase commit and Paxos Commit.
#![allow(clippy::print_stdout, reason = "a search says what it has seen")]

mod application;
pub(crate) mod cases;
pub(crate) mod cluster;
mod costs;
mod forgetting;
pub(crate) mod formats;
mod leaders;
mod limits;
mod operator;
mod rules;
mod scenario;
mod seeds;
mod support;
mod system;
