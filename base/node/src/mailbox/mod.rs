//! The way of a request from a handle to its driver, and of the answer back: a bounded queue, and a
//! promise for each request in it. The driver announces its status and its end in a watch channel.

mod inbox;
mod promise;
mod status_watch;

pub(crate) use inbox::{Cost, Full, Inbox, InboxLimits, Permit};
pub(crate) use promise::{Answer, Promise};
pub(crate) use status_watch::StatusWatch;
