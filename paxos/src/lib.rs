//! # Where to start
//!
//! - [`log::MultiPaxos`] is a replicated log, with the settings of [`log::Config`].
//! - [`register::CasPaxos`] keeps registers without a log.
//! - [`single::Decree`] chooses one value.
//! - The loop calls the methods of [`Machine`] on each of them.
//!
#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]
#![warn(clippy::std_instead_of_alloc, clippy::std_instead_of_core)]

// `ballot` orders the proposals of all three machines. The files of `log` form layers:
// 1. `slot_set`, `proposal`, `membership`, `message` and `record` are plain data. `wire` has the
//    header of a message.
// 2. `slots` has the votes in all slots. `fast` explains fast rounds.
// 3. `node` is a `Replica` with the slots as its log, and the promise.
// 4. `delivery`, `fetch`, `catch_up`, `window` and `voter` serve a node in every role.
// 5. `elect`, `lease`, `quorum_read`, `forward` and `removal` build on these.
// 6. `prepare` is phase 1, and `leader` and `follower` are the two sides of phase 2.
// 7. `multi` and `replicated` are the machine.
//
// Only `log/multi/roles.rs` changes roles, and `log/multi/dispatch.rs` says what each message
// means. `log/stop.rs` proves that one set of voters can follow another. A new leader proposes
// earlier entries again in its own ballot, so the replica resolves a proposal by its bytes instead
// of its term (`Recovery::Reproposes`).

extern crate alloc;
#[cfg(test)]
extern crate std;

mod ballot;
pub mod log;
mod quorums;
pub mod register;
pub mod single;
mod unpacked;

pub use ballot::Ballot;
pub use synod_core::machine::Output;
pub use synod_core::replicated_log::{LogEvent, MemoryLog};
pub use synod_core::{Instant, Machine, NodeId, ReplicatedLog};
