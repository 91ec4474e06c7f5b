//! Explorations, campaigns and planted bugs. `cargo long-tests -p synod-commit` runs them.
#![allow(clippy::print_stdout, reason = "a search says what it has seen")]
#![allow(clippy::unwrap_used, reason = "may panic")]

mod protocol;
mod saga;
mod xa;
