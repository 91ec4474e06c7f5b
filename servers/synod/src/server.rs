//! The server: its settings, its start, and the handle to it.

mod arrival;
mod builder;
mod comparison;
mod directory;
mod duties;
mod event;
mod gossip;
mod identity;
mod inquiries;
mod leadership;
mod links;
mod open;
mod protocol;
mod recovery;
mod repair;
mod restore;
mod running;
mod start;
mod upkeep;

pub use builder::ServerBuilder;
pub use event::Event;
pub use protocol::Protocol;
pub use running::Server;
