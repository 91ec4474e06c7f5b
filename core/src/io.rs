//! The environment of a driver: a [`Storage`], a [`Transport`] and a [`Clock`].

mod calls;
mod clock;
mod storage;
mod transport;

pub use calls::{Calls, Completion, NoEvent, Ticketed};
pub use clock::Clock;
pub use storage::{LogStorage, Storage, StorageError};
pub use transport::{Delivery, Transport, TransportError};
