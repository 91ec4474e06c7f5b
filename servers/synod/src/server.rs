//! The server: its settings, its start, and the handle to it.

mod application_tasks;
mod backup_restore;
mod builder;
mod command_compatibility;
mod directory;
mod event;
mod ignored_settings;
mod leadership;
mod lifecycle_driver;
mod majority_recovery;
mod own_storage;
mod peer_links;
mod peer_request;
mod protocol;
mod replica_comparison;
mod replica_repair;
mod replica_requests;
mod reporter;
mod running;
pub(crate) mod service_tasks;
mod settings;
mod settings_check;
mod shutdown_guard;
mod start;

pub(crate) use builder::on_directory;
pub use builder::{ServerBuilder, advise};
pub use directory::of_directory;
pub use event::Event;
pub use majority_recovery::order_recovery;
pub use protocol::Protocol;
pub use reporter::LogLine;
pub use running::Server;
#[cfg(feature = "lock")]
pub(crate) use start::host;
