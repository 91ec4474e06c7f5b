//! # Where to start
//!
//! - [`Server`] is the logic of one server, with the settings in a [`Config`].
//! - [`Tree`] holds the znodes. Each write has a [`Transaction`], which names its [`Caller`].
//! - [`wire`] has the messages that clients and servers exchange.
//! - [`files`] reads and writes ZooKeeper's snapshots and logs.
//! - `ZooKeeperLocks` runs `synod-lock` on any ZooKeeper, with the feature `zookeeper-client`.
//!
#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]
#![warn(clippy::std_instead_of_alloc, clippy::std_instead_of_core)]

extern crate alloc;
#[cfg(feature = "zookeeper-client")]
extern crate std;

// `state` has all that is replicated, and `server` all that is local. ZooKeeper's leader decides a
// request on a speculative state and logs the result. Here a node logs the request as it came, and
// every replica decides it. So any log will do, and a zxid has no epoch. A write takes these steps:
// 1. `server/connection.rs` appends it to the next batch. Later reads wait in the connection.
// 2. `server/proposer.rs` numbers the batch within its origin, which is one start of one node, and
//    proposes it until it is applied.
// 3. `state` executes only the next batch of an origin, and only requests of the connection that
//    owns their session. So a lost, repeated or reordered proposal leaves no hole, and a client
//    does not notice an election.
// 4. After each transaction, `server/effects.rs` queues the events, then the reply, and then
//    executes the reads that waited.
//
// `server/lease.rs` has the argument for the expiry of sessions. The read-only mode resumes no real
// session, because its client may believe in a lock. The driver polls for the requests of
// `server/reconfig.rs`, so it keeps no state of its own.
//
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
#[doc(hidden)]
pub use tree::BuildOn;
pub use tree::{Change, ExceededQuota, Needs, Transaction, Tree};
