//! Servers and clients in one process, on real directories and loopback TCP.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod admin;
mod balancer;
mod behind;
mod check;
mod clients;
mod discovery;
mod durable;
mod effects;
mod evolution;
mod fake;
mod faults;
mod full_disk;
mod in_memory;
mod journal;
mod limit_service;
mod lock_register;
mod lock_service;
mod memory;
mod messages;
mod named;
mod pods;
mod released;
mod start;
mod store;
mod support;
mod tls;
mod upgrades;
mod verification;
