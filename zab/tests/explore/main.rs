//! Exhaustive exploration of the real machine: a breadth-first search through all states that a
//! small ensemble can reach within bounds, from its creation and from deep states. See the README
//! in this directory.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::print_stdout, reason = "a test says what it has seen")]
#![allow(
    clippy::std_instead_of_alloc,
    clippy::std_instead_of_core,
    reason = "tests have std"
)]
#![allow(clippy::cast_possible_truncation, reason = "everything is small here")]

mod clean;
mod heal;
mod home;
mod judge;
mod member;
mod model;
mod planted;
// The search is that of Paxos. The explored world is different, since Paxos messages arrive in any
// order.
#[path = "../../../paxos/tests/explore/search.rs"]
mod search;
mod setups;
mod transfer;
mod view;
mod world;
mod zab;
