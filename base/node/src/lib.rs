//! # Where to start
//!
//! - [`Node::from_config`] starts a log with your [`StateMachine`] in an [`Environment`], and
//!   returns the [`Handle`] for proposals and reads. [`Driver`] runs any other machine.
//! - [`wal`] is the storage, [`stream`] the transport, and [`clock`] has the clocks.
//! - [`datagram`] runs a node on plain messages, such as those of UDP.
//! - [`key_value`] keeps the log in a database of your choice.
//! - [`client`] reaches a cluster from outside, and [`backup`] saves and restores one.
//!
#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]

// Each module imports only from those listed before it.
// - `debug` has a macro for `Debug`, and `copy` copies bytes out of a larger buffer.
// - `sync` has locks and wake-ups, and `mailbox` the bounded queue from handles to a driver.
// - `driver` is the event loop of any `Machine`, with the interface `App` to the layer above.
// - `error` and `handle` are the application's access, and `apply` runs its state machine.
// - `service` has `Node`, a log and a state machine as an `App`. `client` drives the client.
// - `wal` is the write-ahead log, and `backup` has backups, restores and recovery.
// - `key_value` is a log on the application's key-value store.
// - `stream`, `tls` and `multiplex` are the transports, and `clock` has the clocks of runtimes.
// - `datagram` makes streams and links of plain messages.
// - `init` and `relocation` have rules that the servers of `synod` and `synod-replicate` share.
//
// `driver`, `handle`, `service`, `stream` and `multiplex` depend on no runtime. After each write,
// `service/budget.rs` compares the free space with the next snapshot's need. It gives the log an
// allowance of bytes, because forwarded commands never pass the driver.

extern crate alloc;

mod apply;
pub mod backup;
pub mod client;
pub mod clock;
mod copy;
pub mod datagram;
mod debug;
pub mod driver;
mod error;
pub mod handle;
#[doc(hidden)]
pub mod init;
pub mod key_value;
mod mailbox;
pub mod multiplex;
#[doc(hidden)]
pub mod relocation;
mod service;
pub mod stream;
mod sync;
mod thread;
#[cfg(feature = "tls")]
pub mod tls;
pub mod wal;

pub use apply::ApplyOn;
pub use driver::{Driver, Environment, Limits, MachineHandle, NodeError};
pub use handle::{
    CommittedError, EventOrGap, Events, Handle, MembershipError, Metrics, NodeEvent, NodeReport,
    ProposeError, ProposeResponse, ReadError, ReadResponse, SnapshotError, Stopped, TransferError,
    WaitError,
};
#[doc(hidden)]
pub use handle::{apply_at_once, compact_retained, set_superseded};
pub use service::{Config, ConfigBuilder, ConfigError, Node, OpenError};
#[doc(hidden)]
pub use service::{Database, DatabaseFiles, Shortage};
#[doc(hidden)]
pub use thread::spawn_thread;
// The types in this crate's signatures. Less common ones are in `synod_core`.
pub use bytes::Bytes;
pub use synod_core::io::StorageError;
pub use synod_core::{
    self, Change, Chunks, Clock, ClusterId, GroupId, LogIndex, LogStorage, NodeId, ReadLevel,
    Rejected, Role, SessionLimits, SessionToken, Sessions, StateMachine, StateMachineError, Status,
    Storage, Transport,
};

/// The target of the `tracing` events and spans of a node.
#[cfg(feature = "tracing")]
const TRACE_TARGET: &str = "synod::node";
