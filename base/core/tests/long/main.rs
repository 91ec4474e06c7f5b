//! The slower properties of `tests/it` with more cases. `cargo long-tests -p synod-core` runs them.
#![allow(clippy::unwrap_used, reason = "a panic is how they fail")]

#[path = "../it/apply_queue.rs"]
mod apply_queue;
#[path = "../it/client_service.rs"]
mod client_service;
#[path = "../it/memory_log.rs"]
mod memory_log;
#[path = "../it/outbox.rs"]
mod outbox;
#[path = "../it/session.rs"]
mod session;
#[allow(dead_code, reason = "other modules of `it` use the rest")]
#[path = "../it/strategies.rs"]
mod strategies;

const CASES: u32 = 256;
#[path = "../it/mem.rs"]
mod mem;
