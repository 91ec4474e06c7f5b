//! The server: its settings, its start, and the handle to it.

mod background;
mod builder;
mod comparison;
mod compatibility;
mod directory;
mod event;
mod in_use;
mod leadership;
mod lifecycle_driver;
mod links;
mod peer_client;
mod peer_request;
mod protocol;
mod recovery;
mod repair;
mod restore;
mod running;
mod settings_check;
mod start;

pub use builder::ServerBuilder;
pub use event::Event;
pub use protocol::Protocol;
pub use running::Server;
