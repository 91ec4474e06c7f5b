//! Tests of Raft on a small cluster whose network, disks and clock each test controls.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::print_stdout, reason = "a test says how to repeat it")]

mod bounded_reads;
mod bounds;
mod chaos;
mod cluster;
mod codec;
mod drain;
mod durability;
mod elections;
mod exchanges;
mod extensions;
mod golden;
mod guards;
mod held_joint;
mod identity;
mod invalid_messages;
mod late_messages;
mod leases;
mod limits;
mod membership;
mod outputs;
mod pitfalls;
mod priorities;
mod quiescence;
mod random_exchanges;
mod reads;
mod replication;
mod sim;
mod snapshot_flow;
mod snapshots;
mod solo;
mod subject;
#[path = "../../../dev/testkit/log_suite/mod.rs"]
mod suite;
mod tickets;
mod timeouts;
mod transfer;
mod voters;
mod witnesses;
