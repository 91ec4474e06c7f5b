//! Whole clusters and the conformance suites, which wait for real disks, connections and elections.
//! `cargo test -p synod-node --test processes` runs them.
#![allow(clippy::print_stdout, clippy::unwrap_used, reason = "these are tests")]

mod backup;
mod backup_support;
#[path = "../cluster/mod.rs"]
mod cluster;
mod driver_idle;
mod driver_slow_apply;
#[path = "../it/driver_support.rs"]
mod driver_support;
mod driver_whole;
mod large;
mod multiplex_tcp;
mod raft_cluster;
mod stream_conform;
#[allow(dead_code, reason = "modules of `it` use the rest")]
#[path = "../it/stream_pipe.rs"]
mod stream_pipe;
mod wal_conform;
#[allow(dead_code, reason = "modules of `it` use the rest")]
#[path = "../it/wal_support.rs"]
mod wal_support;
