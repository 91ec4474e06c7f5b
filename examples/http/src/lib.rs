#![doc = include_str!("../README.md")]

mod api;
mod demo;
mod monitor;
mod page;
mod serve;
#[path = "../../signals.rs"]
mod signals;
mod stock;

pub use demo::{LocalCluster, demo};
pub use serve::{Settings, serve};

/// An error that ends the program.
pub type Error = Box<dyn std::error::Error>;
