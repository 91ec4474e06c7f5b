#![doc = include_str!("../README.md")]
//!
//! # Where to start
//!
//! - An application implements [`StateMachine`]. With [`Sessions`] and a [`Client`], each of its
//!   commands takes effect once.
//! - A protocol implements [`Machine`], and a log also [`ReplicatedLog`]. [`machine`],
//!   [`replicated_log`] and [`replication`] have the parts to build them from.
//! - A storage implements [`Storage`], and a network [`Transport`]. [`conform`] tests both, and
//!   [`mem`] has both in memory.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]
#![warn(clippy::std_instead_of_alloc, clippy::std_instead_of_core)]

extern crate alloc;
#[cfg(any(test, feature = "std"))]
extern crate std;

pub mod client;
pub mod codec;
#[cfg(feature = "std")]
pub mod conform;
pub mod frame;
pub mod io;
pub mod journal;
pub mod machine;
#[cfg(feature = "std")]
pub mod mem;
mod released;
pub mod replicated_log;
pub mod replication;
pub mod session;
mod state_machine;
#[cfg(feature = "std")]
mod sync;

pub use client::{Client, ClientConfig};
pub use codec::{Decode, DecodeError, Encode};
pub use io::{Clock, LogStorage, Storage, Transport};
pub use machine::{ClusterId, GroupId, Instant, LogIndex, Machine, NodeId};
#[doc(hidden)]
pub use released::*;
pub use replicated_log::{
    Change, ReadLevel, Refusal, Rejected, ReplicatedLog, Role, SessionToken, Status,
};
pub use session::SessionLimits;
pub use state_machine::{Chunks, Sessions, StateMachine, StateMachineError};
