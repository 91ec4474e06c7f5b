#![doc = include_str!("../README.md")]
//!
//! # Where to start
//!
//! - [`Copies`] has N, W and R, and [`Layout`] says which members store which keys.
//! - [`Versions`] is the answer to a read, and [`Level`] the guarantee of a session.
//! - [`machine`] is a node without I/O. [`register`] and [`committed`] stand alone.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]
#![warn(clippy::std_instead_of_alloc, clippy::std_instead_of_core)]

extern crate alloc;
#[cfg(any(test, feature = "std"))]
extern crate std;

mod codec;
pub mod committed;
mod copies;
mod entry;
mod error;
mod layout;
pub mod machine;
mod partition;
pub mod register;
#[cfg(feature = "tokio")]
mod server;
mod token;
#[cfg(feature = "std")]
mod values;
mod vector;
mod versions;
mod window;

pub use copies::{Copies, CopiesBuilder};
pub use error::{
    CopiesError, Error, Exceeded, Limit, MAX_KEY_BYTES, MAX_SIBLINGS, MAX_VALUE_BYTES, Missing,
};
pub use layout::Layout;
pub use machine::Status;
#[cfg(feature = "tokio")]
pub use server::{Members, Server, ServerBuilder, ServerError};
pub use synod_core::NodeId;
pub use token::{Level, Token};
#[cfg(feature = "std")]
pub use values::{Session, Values};
pub use versions::{Seen, Versions};
