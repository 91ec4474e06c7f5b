#![doc = include_str!("../README.md")]
//!
//! # Where to start
//!
//! - [`TestServer`] is a server for your tests.
//! - [`Keeper::start`] runs a server in your program, from a [`Config`].
#![cfg_attr(docsrs, feature(doc_cfg))]

mod admin;
mod config;
mod connection;
mod error;
mod keeper;
mod last_list;
mod list;
mod listener;
mod members;
pub mod migration;
mod proposer;
mod reconfig;
mod renewal;
mod replica;
mod report;
mod setup;
mod shared;
mod small_file;
mod test_server;
mod tls;
mod words;

pub use config::{Config, ConfigError};
pub use error::Error;
pub use keeper::Keeper;
pub use test_server::TestServer;
