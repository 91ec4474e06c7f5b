//! The way of a request from a handle to its driver, and of the answer back: a bounded queue, and a
//! promise for each request in it.

mod inbox;
mod promise;

pub(crate) use inbox::{Cost, Full, Inbox, InboxLimits, Permit};
pub(crate) use promise::{Answer, Promise};
