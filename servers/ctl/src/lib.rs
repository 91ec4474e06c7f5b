#![doc = include_str!("../README.md")]
//!
//! # Where to start
//!
//! - [`Program`] runs the commands as a part of your own program.
//! - [`synod::Admin`] has the same operations as calls.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod args;
mod backup;
mod check;
mod connection;
#[cfg(feature = "databases")]
mod databases;
mod directory;
mod dump;
mod errors;
mod health;
mod json;
mod members;
mod names;
mod output;
mod poll;
mod program;
mod report;
mod signals;
mod status;
mod text;
mod top;

pub use directory::protocol_of;
pub use dump::Describe;
pub use program::Program;
