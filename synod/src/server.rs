//! The server: its settings, its start, and the handle to it.

mod builder;
mod directory;
mod event;
mod protocol;
mod restore;
mod running;
mod start;

pub use builder::ServerBuilder;
pub use event::Event;
pub use protocol::Protocol;
pub use running::Server;
