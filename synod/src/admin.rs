//! The client of an operator. `handle` has its calls, which reach the `nodes` directly or through the `leader`.

mod backup;
mod error;
mod handle;
mod leader;
mod nodes;

pub use error::AdminError;
pub use handle::{Admin, Uninformed};
