//! Explorations, campaigns and planted bugs. `cargo long-tests -p synod-commit` runs them.
#![allow(clippy::print_stdout, reason = "a search says what it has seen")]
#![allow(
    clippy::std_instead_of_alloc,
    clippy::std_instead_of_core,
    clippy::unwrap_used,
    reason = "tests have std, and may panic"
)]

mod protocol;
mod saga;
mod xa;
