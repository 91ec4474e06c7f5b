//! The lifecycle of a node: founding, joining, replacement, removal, addresses and recovery.
//!
//! [`Lifecycle`] decides all of these, without I/O, clock or random source. The other modules are
//! its parts, and [the manual](crate::manual::internals::membership) has its rules.

mod announcement;
mod contacts;
mod founding;
mod gossip;
mod identity;
mod interface;
mod lifecycle;
mod lineage;
mod locations;
mod predecessors;
mod relocation;
mod reports;
mod succession;

pub(crate) use announcement::{Announcement, Contact, View};
#[cfg(test)]
pub(crate) use contacts::AHEAD;
pub(crate) use contacts::Contacts;
pub(crate) use contacts::{has_one_version, is_known_without, voter_clocks, without_capability};
pub(crate) use founding::Arrival;
pub(crate) use identity::{STANDALONE, Setup, StorageKind, Volume};
#[cfg(feature = "planted")]
pub(crate) use interface::Bug;
pub(crate) use interface::{Input, Output, Reply, Report, Step, Stop, Weights};
pub(crate) use lifecycle::Lifecycle;
