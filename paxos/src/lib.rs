#![doc = include_str!("../README.md")]
//!
//! # Where to start
//!
//! - [`log::MultiPaxos`] is a replicated log, with the settings of [`log::Config`].
//! - [`register::CasPaxos`] keeps registers without a log.
//! - [`single::Decree`] chooses one value.
//! - The loop calls the methods of [`Machine`](synod_core::Machine) on each of them.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]
#![warn(clippy::std_instead_of_alloc, clippy::std_instead_of_core)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod ballot;
pub mod log;
pub mod register;
pub mod single;

pub use ballot::Ballot;
