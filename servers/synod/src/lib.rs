//! # Where to start
//!
//! - The module [`manual`] leads to the guide and all other pages of the manual.
//! - Implement [`Replicated`] for your state. [`encoding`] says how its types may change.
//! - [`tables`] is for a state that is larger than memory, and [`durable`] for a database of your own.
//! - [`test`](mod@test) has clusters for tests.
//! - [`Server::named`] starts a node, and [`ClientBuilder`] connects a [`Client`] to a cluster.
//! - [`Host`] runs many clusters behind the same two ports.
//! - [`Admin`] changes the members and takes backups.
//! - [`ServerBuilder::service`] adds [`lock`]s, [`limit`]s and a [`store`] for ids to the same cluster.
//!
// The first definition of a link wins, so these replace the web addresses in the README.
//! [glossary]: crate::manual::glossary
//! [guarantees]: crate::manual::guarantees
//! [guide]: crate::manual::using::guide
//! [installing]: crate::manual#installing
//! [manual]: crate::manual
//! [services]: crate::manual::using::services
//! [tls]: crate::manual::operating::tls
//!
#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(doc, allow(unexpected_cfgs, reason = "see manual.rs"))]

// Only this crate knows all protocols. Each module imports only from those listed before it.
// - `failure` has the kinds of errors, and `cause` the conditions whose text has names and advice.
// - `addresses`, `error`, `cluster` and `tls` are checked settings.
// - `status` is the state of a node, as operators receive it.
// - `membership` is the machine that decides founding, replacement and addresses, without I/O.
// - `encoding` has the bytes and digests of values. Serde shows a set as a sequence, so an order
//   counts only where type and address prove a stored list.
// - `api`, `durable` and `replicated` are the traits of an application. `runtime` is tokio or smol.
// - `builtin` has the states of the services that run beside an application.
// - `engine` is the state machine of a server, and `feed` reads its applied commands.
// - `files`, `address_book` and `recovery_order` store addresses and orders beside the log.
// - `wire` is the protocol of clients. The listener checks `rights` before the endpoint.
// - `shared_port` passes each connection of a host to the group that it names.
// - `endpoint` checks commands against the members' versions, evaluates watches, and limits memory.
// - `client` has sessions over a route. Its `directory` derives the cluster and the routes from the
//   last answer of each address; only given addresses can move it to another key.
// - `admin` repeats changes, transfers and backups at each new leader.
// - `server` has the builder, the phases of the start, the driver of that machine, the requests
//   between peers, the recovery and the tasks.
// - `test` and `tables` are built on the server, and so are the clusters of one service in `limit`
//   and `lock`.

#[cfg(not(any(feature = "tokio", feature = "smol")))]
compile_error!("synod needs a runtime: enable its feature `tokio` or `smol`");

mod address_book;
mod addresses;
mod admin;
mod api;
mod builtin;
mod cause;
mod client;
mod cluster;
#[cfg(feature = "test")]
mod crash;
pub mod durable;
pub mod encoding;
mod endpoint;
mod engine;
mod error;
mod failure;
mod feed;
mod files;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
#[cfg(feature = "limit")]
pub mod limit;
#[cfg(feature = "lock")]
pub mod lock;
mod membership;
#[cfg(feature = "planted")]
#[doc(hidden)]
pub mod planted;
#[cfg(not(feature = "planted"))]
mod planted;
mod recovery_order;
mod release;
mod replicated;
mod rights;
mod runtime;
mod secret;
mod server;
mod shared_port;
#[cfg(feature = "planted")]
#[cfg(test)]
mod simulation;
mod status;
mod stderr;
#[cfg(feature = "store")]
pub mod store;
mod system;
#[cfg(feature = "tables")]
pub mod tables;
mod tagged_fields;
#[cfg(feature = "test")]
pub mod test;
#[cfg(feature = "tls")]
mod tls;
mod verification;
pub mod watch;
mod wire;

// No program can name the manual. The blocks of Rust in it are not doctests, because they quote
// files that are compiled.
#[cfg(all(doc, not(doctest)))]
pub mod manual;

pub use addresses::AddressError;
#[doc(hidden)]
pub use addresses::parse_address;
pub use admin::{Admin, AdminError, Uninformed};
pub use api::{Api, Context};
pub use builtin::BuiltIn;
pub use client::{Client, ClientBuilder, RawClient};
pub use cluster::Cluster;
pub use error::{RequestError, StartError};
pub use failure::FailureKind;
pub use feed::{Applied, FeedError};
pub use replicated::{Replicated, Typed};
pub use server::{Event, Host, LogLine, Protocol, Server, ServerBuilder};
#[doc(hidden)]
pub use server::{check_ports, order_recovery};
pub use status::{NodeDetails, NodeStatus, PeerDetails, Roster, RosterEntry};
pub use synod_core::{LogIndex, NodeId, ReadLevel, Role, SessionToken};
#[cfg(feature = "id")]
pub use synod_id as id;
pub use synod_node::NodeError;
pub use verification::{Divergence, Verification};
/// The parts with which the programs of this family word their messages. It is not a stable
/// interface.
#[doc(hidden)]
pub mod wording {
    pub use synod_core::machine::labels::Labels;

    pub use crate::cause::{Advise, Cause, Wording};
    pub use crate::failure::{name_nodes, printable};
    pub use crate::server::{advise, of_directory};
    pub use crate::status::names;
}
// The lower layers, in the versions that this crate uses.
#[cfg(feature = "paxos")]
pub use synod_paxos as paxos;
#[cfg(feature = "zab")]
pub use synod_zab as zab;
pub use {bytes, futures, synod_core as core, synod_node as node, synod_raft as raft};
