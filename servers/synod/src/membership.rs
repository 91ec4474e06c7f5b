//! The rules by which nodes find each other, found a cluster and replace a lost volume. No I/O.
//!
//! Names and addresses are not in the log, because a node needs them to receive the log. Nodes exchange them in
//! [`Card`]s instead.

mod card;
mod contacts;
mod founding;
mod succession;

pub(crate) use card::{Card, Contact, Release, View, is_left_out};
pub(crate) use contacts::{Contacts, Source};
pub(crate) use founding::{Arrival, Founding};
pub(crate) use succession::{Succession, emptied_voters, next_succession, running};
