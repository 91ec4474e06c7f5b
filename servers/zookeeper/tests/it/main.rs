//! All integration tests of the public interface: one crate, one module per feature.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail like tests")]

#[path = "../shared/client.rs"]
mod client;
mod files;
mod server;
mod sim;
mod tree;
mod wire;
