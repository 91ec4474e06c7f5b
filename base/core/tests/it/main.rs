//! Tests of the public interface.
#![allow(clippy::unwrap_used, reason = "a panic is how they fail")]

/// Defines the enum `Fault`, and the table `RULES` of the rule that each fault breaks. The variants
/// after the semicolon have no row.
macro_rules! faults {
    ($($fault:ident => $rule:ident),+; $($others:tt)*) => {
        #[derive(Clone, Copy, PartialEq, Debug)]
        enum Fault { $($fault,)+ $($others)* }

        const RULES: &[(Fault, &str)] = &[$((Fault::$fault, rule::$rule)),+];
    };
}

mod apply_queue;
mod broken_storage;
mod broken_transport;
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
