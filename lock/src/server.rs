//! The rules of a lock, as plain values. They run in a replicated log, in memory, or between a read and a conditional write.

mod index;
pub(crate) mod lease;
mod leases;
mod state;
mod table;
#[cfg(test)]
mod tests;

pub use state::{Applied, LockState};
pub use table::LockTable;
