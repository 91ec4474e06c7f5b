//! Servers and clients in one process, on real directories and loopback TCP.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod check;
mod clients;
mod durable;
mod effects;
mod evolution;
mod fake;
mod faults;
mod in_memory;
mod journal;
mod limit_service;
mod lock_register;
mod pods;
mod released;
mod start;
mod support;
mod tls;
mod upgrades;
mod verification;
