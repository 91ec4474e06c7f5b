//! Exhaustive exploration of real machines: a breadth-first search of all states that a small
//! cluster can reach within bounds.
//!
//! There are three layers, and a test uses as many as fit its protocol:
//!
//! 1. A [`Space`] lists the successors of a state. [`search`] visits all states, and returns the
//!    shortest path to a violation. `commit/tests/long/saga/exploration.rs` needs no more.
//! 2. A [`Host`] says how a node starts, stores and reports. [`Nodes`] then runs each step of a
//!    node once, with slow writes and crashes. `raft/tests/long/explore/world.rs` builds its own
//!    space from these steps.
//! 3. A [`Model`] adds the possible inputs and the invariants. [`World`] makes a space of it, with
//!    an [`Unordered`] or an [`Ordered`] network. `paxos/tests/long/explore/register.rs` is the
//!    example to begin with.
//!
//! A list of [`Setup`]s then makes two tests: [`assert_safe`] and [`assert_bugs_found`]. The hosts
//! of replicated logs share their application, which is in [`log`].
//!
//! The machine must be a value with `Clone`, `Eq` and `Hash`. Time stands still, so the machine
//! needs a configuration in which all timers are due. Counters that do not influence its behaviour
//! belong in a `Ghost`, or they would multiply the states.
#![allow(
    missing_debug_implementations,
    reason = "a failure prints its path, never the tables"
)]

mod driver;
mod hasher;
pub mod log;
mod network;
mod nodes;
mod search;
mod setup;
mod table;
mod world;

pub use driver::{Driver, Event, Host, LINK, Load, Loaded, Message, Node, NodeOf, Record};
pub use network::{Network, Ordered, Unordered};
pub use nodes::{Action, Input, MAX_NODES, Nodes, Packet, Step};
pub use search::{Fingerprints, Limits, Report, Space, Transition, Visited, search, search_each};
pub use setup::{Script, Setup, assert_bugs_found, assert_safe};
pub use table::Table;
pub use world::{Change, Model, Scene, State, World};
