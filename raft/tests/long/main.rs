//! The long tests of Raft: exhaustive exploration, and campaigns in the simulator of `synod-sim`.
//! `cargo long-tests -p synod-raft` runs them.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::print_stdout, reason = "a test says what it has seen")]

#[path = "../it/sim/cluster.rs"]
mod cluster;
#[path = "../it/sim/electable.rs"]
mod electable;
mod explore;
#[path = "../it/sim/options.rs"]
mod options;
mod planted;
mod seeds;
mod sweeps;
mod topologies;
