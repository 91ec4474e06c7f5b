//! The server: its settings, its start, and the handle to it.

mod builder;
mod comparison;
mod directory;
mod driver;
mod duties;
mod event;
mod inquiries;
mod leadership;
mod links;
mod open;
mod protocol;
mod readings;
mod recovery;
mod repair;
mod restore;
mod running;
mod setup;
mod start;

pub use builder::ServerBuilder;
pub use event::Event;
pub use protocol::Protocol;
pub use running::Server;
