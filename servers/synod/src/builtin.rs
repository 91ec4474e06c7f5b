//! The services that a server carries beside the state of its application: their names, the bytes
//! that address them, and their replicated state.

mod control;
pub(crate) mod in_order;
#[cfg(feature = "limit")]
pub(crate) mod limits;
#[cfg(feature = "lock")]
mod locks;
mod past;
mod request;
mod service;
mod services;
mod stopwatch;
#[cfg(feature = "store")]
pub(crate) mod store;

pub(crate) use control::ServiceControl;
#[cfg(feature = "lock")]
pub(crate) use locks::lock_changes;
pub(crate) use past::{Restore, starting_time};
pub use request::BuiltIn;
pub(crate) use request::{Addressed, FENCED};
pub(crate) use services::Services;
pub(crate) use stopwatch::Stopwatch;
