//! The long tests of the simulator: campaigns, and the planted bugs that it must find.
//! `cargo long-tests -p synod-sim` runs them.

#[path = "../it/abd.rs"]
mod abd;
#[path = "../it/cluster.rs"]
mod cluster;
mod planted_logs;
mod planted_registers;
mod planted_state_machines;
#[path = "../it/wal.rs"]
mod wal;
