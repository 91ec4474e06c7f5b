//! The cache as a plain value: no clock, lock or task.

mod cache;
mod dense;
mod lfu;
mod lru;
mod order;
mod queues;
mod s3fifo;
mod schedule;
mod slab;
mod slot;
mod tickets;
mod timers;

pub use cache::{Local, LocalCache};
pub use lru::LruCache;
pub use order::Policy;
pub use tickets::LoadTicket;
#[cfg(feature = "concurrent")]
pub(crate) use {
    queues::{Queue, Queues},
    schedule::Schedule,
    slot::Slot,
    tickets::Tickets,
};
