//! The interfaces to stores. Implement [`LockStore`], which has two required methods, unless the store can run the rules of a
//! lock itself: then [`LockServer`] saves a round trip.

mod memory;
mod server;
mod store;
pub(crate) mod sync;
mod versioned;
mod wakeups;

pub use memory::MemoryLocks;
pub use server::{Backend, LockServer};
pub use store::{LockStore, Record};
pub use wakeups::Wakeups;
