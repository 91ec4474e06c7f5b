#![doc = include_str!("../README.md")]
//!
//! # Where to start
//!
//! - [`Server`] is the machine of one node, with the settings in a [`Config`].
//! - [`Tree`] has the nodes. It takes writes in a [`Transaction`] of a [`Caller`].
//! - [`wire`] has the messages that clients and servers exchange.
//! - [`files`] reads and writes ZooKeeper's snapshots and logs.
//! - `ZooKeeperLocks` runs `synod-lock` on any ZooKeeper, with the feature `zookeeper-client`.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]
#![warn(clippy::std_instead_of_alloc, clippy::std_instead_of_core)]

extern crate alloc;
#[cfg(feature = "zookeeper-client")]
extern crate std;

// The modules form layers, and imports never point to a later one: planted, wire, acl, tree,
// entry, config, state, files, server. `lock` is a client, and uses none of them.

mod acl;
mod config;
mod entry;
pub mod files;
#[cfg(feature = "zookeeper-client")]
mod lock;
#[cfg_attr(not(feature = "planted"), doc(hidden))]
pub mod planted;
mod server;
mod state;
mod tree;
pub mod wire;

pub use acl::Caller;
pub use config::{Config, ConfigBuilder, ConfigError};
pub use entry::ConnectionId;
#[cfg(feature = "zookeeper-client")]
pub use lock::ZooKeeperLocks;
pub use server::{AcceptError, CloseReason, ConnectionInfo, Output, Server, Statistics, Traffic};
pub use state::{MemberList, Reconfig, SessionInfo, State};
pub use tree::{Change, ExceededQuota, Needs, Transaction, Tree};
