//! The environment of a driver: a [`Storage`], a [`Transport`] and a [`Clock`].

mod calls;
#[cfg(feature = "std")]
mod journal;
mod journaled;
mod storage;
mod transport;

pub use calls::{Calls, Completion, NoEvent, Ticketed};
#[cfg(feature = "std")]
pub use journal::Journal;
pub use journaled::Journaled;
pub use storage::{LogStorage, Storage, StorageError};
pub use synod_time::Clock;
pub use transport::{Delivery, Transport, TransportError};
