//! A leader that returns on a copy of its volume.

use std::fs;
use std::time::Duration;

use synod_core::NodeId;

use super::super::oversight::Oversight as _;
use super::super::run::Result;
use super::Hosts;
use crate::trial;

/// The greatest ages of a copy, in ms: within a heartbeat interval, a start marker, and a snapshot.
const AGES: [u64; 3] = [40, 1_000, 20_000];

impl Hosts<'_> {
    /// Copies the log of the leader, and stops a follower. After more writes, the leader returns to
    /// the copy, and starts together with that follower.
    pub(super) async fn put_leader_on_copy(&mut self) -> Result {
        let (true, Some(NodeId(leader))) = (self.has_files, self.leader().await) else {
            return Ok(());
        };
        // The threads of the log wait while this task runs, so the copy is that of one moment.
        let (log, copy) = (self.path(leader, "log"), trial::directory("copy"));
        for file in fs::read_dir(&log)?.flatten() {
            fs::copy(file.path(), copy.path().join(file.file_name()))?;
        }
        self.crash(1 + (leader + self.run.below(2)) % 3);
        let most = AGES[usize::try_from(self.run.below(AGES.len() as u64))?];
        let age = Duration::from_millis(1 + self.run.below(most));
        self.wait(age).await?;

        // A database would be ahead of the copy.
        self.lose_database(leader).await;
        fs::remove_dir_all(&log)?;
        fs::create_dir(&log)?;
        for file in fs::read_dir(copy.path())?.flatten() {
            fs::copy(file.path(), log.join(file.file_name()))?;
        }
        Ok(())
    }
}
