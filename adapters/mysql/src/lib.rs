#![doc = include_str!("../README.md")]
//!
//! # Where to start
//!
//! - [`MariaDbXa`] is the resource manager for [`synod_commit::xa`].
//! - A transaction sends its statements through a [`MariaDbBranch`].
#![cfg_attr(docsrs, feature(doc_cfg))]

#[cfg(feature = "mysql_async")]
extern crate alloc;

#[cfg(all(feature = "test-util", unix))]
mod test_server;
#[cfg(feature = "mysql_async")]
mod xa;

#[cfg(all(feature = "test-util", unix))]
pub use test_server::TestServer;
#[cfg(feature = "mysql_async")]
pub use xa::{MariaDbBranch, MariaDbXa, StatementError};
