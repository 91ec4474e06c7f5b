//! The long tests of ZAB: exhaustive exploration, and campaigns in the simulator of `synod-sim`.
//! `cargo long-tests -p synod-zab` runs them.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::print_stdout, reason = "a test says what it has seen")]

#[path = "../it/sim/cluster.rs"]
mod cluster;
mod explore;
#[path = "../it/sim/observer.rs"]
mod observer;
mod planted;
mod seeds;
#[path = "../it/sim/stored.rs"]
mod stored;
mod sweeps;
mod topologies;
