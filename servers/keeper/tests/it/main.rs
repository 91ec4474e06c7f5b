//! The quick tests of the server.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod admin;
#[path = "../../../zookeeper/tests/shared/client.rs"]
mod client;
mod ensemble;
mod founding;
mod link;
mod locks;
mod migration;
mod process;
mod program;
mod recipes;
mod reconfig;
mod security;
mod standalone;
mod support;
mod words;
