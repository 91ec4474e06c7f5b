//! The quick tests of the server.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod admin;
#[path = "../../../zookeeper/tests/shared/client.rs"]
mod client;
#[allow(dead_code, reason = "the slow tests use the rest")]
mod link;
mod locks;
mod process;
mod program;
mod released;
mod standalone;
mod support;
mod words;
