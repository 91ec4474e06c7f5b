//! The sets of items on each kind of replication.

mod leaderless;
mod primary_backup;
mod raft;

pub use leaderless::{Conflicts, OnLeaderless};
pub use primary_backup::OnPrimaryBackup;
pub use raft::OnRaft;
