//! The server's end of the client protocol, for clients in this process and in others.

mod answered;
mod backup;
mod budget;
mod build;
mod builtin;
mod connections;
mod doors;
mod gate;
mod init;
mod joined;
mod listener;
mod memory;
mod open_calls;
mod operations;
mod reachability;
mod readiness;
mod service;
mod watches;

pub(crate) use answered::Part;
pub(crate) use builtin::{loaded_status, open, propose};
pub(crate) use doors::Doors;
pub(crate) use gate::{Gate, Question, Rules};
pub(crate) use init::InitPort;
pub(crate) use listener::accept;
pub(crate) use operations::Operations;
pub(crate) use reachability::{Reachability, advice};
pub(crate) use readiness::{Readiness, Unready};
pub(crate) use service::Endpoint;
pub(crate) use watches::evaluate_watches;
