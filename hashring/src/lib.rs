//! # Where to start
//!
//! - [`NamedRing`] finds the node of a key among nodes with names.
//! - [`Ring`] is its rule, and [`Placement`] the trait of all rules. They locate a [`KeyHash`].
//! - [`Plan::between`] lists the moves after a change of the nodes, and [`migration`] carries them
//!   out.
//! - [`partition`] divides keys by ranges or lists, and [`balance`] chooses a node for each
//!   request.
//!
#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]
#![warn(clippy::std_instead_of_alloc, clippy::std_instead_of_core)]

extern crate alloc;

// Each rule implements `placement` with two answers: the node of a key, and the key's order of the
// other nodes. `routing` and `guard` are the client's and the server's side of an epoch. Only the
// feature `migration` needs another crate of the family.
//
// The files form layers, and imports never point to a later one:
//
// 1. basic types: hash, logarithm, epoch, limits, error
// 2. nodes and replicas: availability, node, load_limit, replicas, choice, placement
// 3. ranges of keys: span, layout, plan, routing
// 4. rules: best, rendezvous, rehash, buckets, and all types that implement or wrap `Placement`
// 5. uses of placements: named, partition, balance, diagram
// 6. changes of a running cluster: codec, migration, metadata, guard

mod anchor;
mod availability;
#[cfg(feature = "balance")]
pub mod balance;
mod best;
mod bounded;
mod buckets;
mod capped;
mod choice;
#[cfg(feature = "migration")]
mod codec;
#[cfg(feature = "diagram")]
mod diagram;
#[cfg(any(feature = "migration", feature = "partition"))]
mod epoch;
mod error;
#[cfg(any(feature = "migration", feature = "partition"))]
mod guard;
mod hash;
mod jump;
#[cfg(feature = "ketama")]
mod ketama;
mod layout;
mod limits;
mod load_limit;
mod logarithm;
mod maglev;
mod memento;
#[cfg(feature = "migration")]
pub mod metadata;
#[cfg(feature = "migration")]
pub mod migration;
mod modulo;
mod multi_probe;
mod named;
mod node;
#[cfg(feature = "partition")]
pub mod partition;
mod placement;
mod plan;
mod rehash;
mod rendezvous;
mod replicas;
mod ring;
#[cfg(any(feature = "migration", feature = "partition"))]
mod routing;
mod slots;
mod span;

pub use anchor::Anchor;
pub use availability::Availability;
pub use bounded::Bounded;
pub use capped::Capped;
pub use choice::Choice;
#[cfg(feature = "diagram")]
pub use diagram::Diagram;
#[cfg(any(feature = "migration", feature = "partition"))]
pub use epoch::Epoch;
pub use error::PlacementError;
#[cfg(any(feature = "migration", feature = "partition"))]
pub use guard::{OwnershipGuard, Reason, Refusal};
pub use hash::{KeyHash, tag};
pub use jump::Jump;
#[cfg(feature = "ketama")]
pub use ketama::{Ketama, KetamaFlavor};
pub use layout::Layout;
pub use limits::{MAX_NODES, MAX_REPLICAS, MAX_WEIGHT};
pub use maglev::Maglev;
pub use memento::Memento;
pub use modulo::Modulo;
pub use multi_probe::MultiProbe;
pub use named::{Named, NamedRing};
pub use node::{Node, Nodes};
pub use placement::Placement;
pub use plan::{Move, Plan, Traffic};
pub use rendezvous::Rendezvous;
pub use replicas::Replicas;
pub use ring::Ring;
#[cfg(any(feature = "migration", feature = "partition"))]
pub use routing::{Route, Routes};
pub use slots::{Slot, Slots};
pub use span::{HashRange, Span};
/// A physical node. Its id decides which keys the node stores, so it must not change while the node
/// has its data. A machine that takes over the id of another machine also takes over its keys.
///
/// If nodes have names, use a [`NamedRing`]. For another rule, take
/// `NodeId(KeyHash::of(name.as_bytes()).0)` as that ring does, so that all processes agree on the ids.
///
pub use synod_time::NodeId;
