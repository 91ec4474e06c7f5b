//! Tests of the public interface.
#![allow(clippy::unwrap_used, reason = "a panic is how they fail")]

mod apply_queue;
mod client;
mod client_reads;
mod client_service;
mod codec;
mod entries;
mod forwarding;
mod golden;
mod golden_client;
mod journal;
mod mem;
mod memory_log;
mod outbox;
mod read_index;
mod replay;
mod serde;
mod session;
mod session_limits;
mod session_order;
mod strategies;

/// The number of cases of the slower properties. The program `long` runs more.
const CASES: u32 = 48;
