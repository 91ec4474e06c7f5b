//! Exhaustive exploration of the real machines: a breadth-first search of all states that a small
//! cluster can reach within limits. `single` is one decree, `log` is Multi-Paxos, `register` is
//! CASPaxos.
//!
//! `cargo long-tests -p synod-paxos explore -- --nocapture` prints the number of states and steps.
//!
//! The steps are: a message is delivered, a node gets a request, a timer fires, or a node crashes.
//! A crash happens between two inputs or during one, and leaves any prefix of the write in
//! progress. The messages that were ever sent are a set, from which none is removed. So each of
//! them can arrive in any order, repeatedly or never, also after restarts. That covers more than a
//! real network does. Time does not pass, and all timers are due. An input that changes nothing is
//! not a step.

mod log;
mod register;
mod script;
mod single;
