//! What each kind of replication loses in a fault: one script of crashes and partitions, run in
//! the simulator over primary-backup, N/W/R and Raft. `examples/cap/docs/cap.md` discusses the result.

pub mod judge;
pub mod operation;
pub mod primary_backup;
pub mod report;
pub mod script;
pub mod systems;
