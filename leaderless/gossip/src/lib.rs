#![doc = include_str!("../README.md")]
//!
//! # Where to start
//!
//! - [`Gossip`] runs a node, and reports each [`Change`] of its [`Member`]s.
//! - [`Keys`] authenticate packets, and [`Network`] replaces UDP.
//! - [`machine`] has the protocol without I/O, and [`detector`] has failure detectors as values.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]
#![warn(clippy::std_instead_of_alloc, clippy::std_instead_of_core)]

extern crate alloc;
#[cfg(any(test, feature = "std"))]
extern crate std;

mod codec;
pub mod detector;
mod error;
mod event;
#[cfg(feature = "std")]
mod handle;
mod keys;
pub mod machine;
mod member;
mod message;

pub use error::Error;
pub use event::{Change, DropCause, Status};
#[cfg(feature = "std")]
pub use handle::{Changes, Gossip, GossipBuilder, JoinError, Network, StartError};
pub use keys::Keys;
pub use member::Member;
pub use message::Life;
