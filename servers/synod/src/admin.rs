//! The client of an operator. `handle` and `roster` have its calls, which reach the `nodes` directly or
//! through the `leader`.

mod backup;
mod error;
mod handle;
mod leader;
mod nodes;
mod roster;
mod verify;

pub use error::AdminError;
pub use handle::{Admin, Uninformed};
