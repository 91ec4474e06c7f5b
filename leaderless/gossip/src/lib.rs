//! # Where to start
//!
//! - [`Gossip`] runs a node, and reports each [`Change`] of its [`Member`]s.
//! - [`Keys`] authenticate packets, and [`Network`] replaces UDP.
//! - [`machine`] has the protocol without I/O, and [`detector`] has failure detectors as values.
//!
#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]
#![warn(clippy::std_instead_of_alloc, clippy::std_instead_of_core)]

// `machine` is SWIM with Lifeguard. The socket is its only link and each packet carries the address
// of its peer, so `Driver` runs it unchanged. One kind of probe serves detection, admission, the
// end of a suspicion and the contest for a name. `handle` has the socket, the seeds and the log of
// changes. `detector` stands alone. The docs of `machine` list the differences from the papers.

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
