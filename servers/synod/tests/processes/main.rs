//! The tests of clusters that wait for many elections, restarts and time-outs:
//! `cargo test -p synod --test long_processes`.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod admin;
mod balancer;
mod behind;
mod discovery;
#[path = "../it/faults.rs"]
mod faults;
mod full_disk;
mod lock_service;
mod memory;
mod messages;
mod named;
#[path = "../it/pods.rs"]
mod pods;
mod store;
#[path = "../it/support.rs"]
mod support;
