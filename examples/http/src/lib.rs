//! A web service on synod and axum. `examples/README.md` says how to run it.

mod api;
mod demo;
mod ids;
mod job;
mod monitor;
mod orders;
mod page;
mod serve;
mod shop;
#[path = "../../signals.rs"]
mod signals;
mod stock;

pub use demo::{LocalCluster, demo};
pub use serve::{Node, Settings, serve};

/// An error that ends the program.
pub type Error = Box<dyn std::error::Error>;
