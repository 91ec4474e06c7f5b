//! A small party that needs no database.

mod branch;
mod shared;
mod state;
mod store;

pub use branch::KeyValueBranch;
pub use store::KeyValue;
