//! Exhaustive exploration of the real machine: a breadth-first search through all states that a
//! small cluster can reach within bounds, from its creation and from deep states.
//!
//! `cargo long-tests -p synod-raft explore -- --nocapture` prints the extent of each search.
//!
//! The possible events are: a message is delivered (in any order), delivered and kept to arrive
//! again, or lost; a node times out, or receives a proposal or a read; a write becomes durable at
//! once or later, or a crash leaves a prefix of it; a link is established again. Time does not
//! pass: all timers are due.
//!
//! The following reductions make the space smaller, and hide no violation:
//! - A crash and the next start are one step. No event reaches a node that is down, so a later
//!   start is equivalent to an immediate one, after which the node receives nothing for a while.
//! - A message need not be lost while the network has room for it, since a lost message is
//!   equivalent to one that never arrives. For the same reason, the search omits a delivery that
//!   changes nothing.
//! - An answer for a term that its receiver has durably left is removed from the network, since the
//!   receiver drops it at any time.
//! - Nodes that no event has distinguished yet (at first all, under a leader its followers) act in
//!   the order of their ids. The machine uses ids only to tell nodes apart, so another order leads
//!   to the same states with exchanged ids.

mod clean;
mod judge;
mod member;
mod planted;
mod starts;
mod world;
