//! Tests of the server, on single processes and on ensembles.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod admin;
#[path = "../../../zookeeper/tests/shared/client.rs"]
mod client;
mod link;
mod locks;
mod process;
mod program;
mod recipes;
mod released;
mod security;
mod standalone;
mod support;
mod words;
