//! Raft in the simulator; see the README of `synod-sim`.
#![allow(clippy::print_stdout, reason = "a test says what it has seen")]
#![allow(
    clippy::std_instead_of_alloc,
    clippy::std_instead_of_core,
    reason = "tests have std"
)]

mod cluster;
mod electable;
mod options;
mod planted;
mod seeds;
mod topologies;
