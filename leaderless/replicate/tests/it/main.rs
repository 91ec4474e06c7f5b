//! The quick tests of `synod-replicate`.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod campaign;
mod committed;
mod exposure;
mod init;
mod register;
mod released;
mod relocation;
mod schedules;
mod server;
mod simulation;
#[path = "../../../../dev/testkit/voter_suite.rs"]
mod voter_suite;
