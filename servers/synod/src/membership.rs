//! The life of a node: founding, joining, replacement, removal, addresses and recovery.
//!
//! [`Life`] decides all of these, without I/O, clock or random source. The other modules are its
//! parts, and `docs/internals/membership.md` has its rules.

mod card;
mod contacts;
mod founding;
mod gossip;
mod identity;
mod interface;
mod life;
mod reports;
mod succession;

pub(crate) use card::{Card, Contact, Release, View};
pub(crate) use contacts::Contacts;
pub(crate) use identity::{Peers, Setup, Volume};
#[cfg(test)]
pub(crate) use interface::Bug;
pub(crate) use interface::{Input, Output, Reply, Report, Step, Stop};
pub(crate) use life::Life;
