//! Bugs that the tests of a protocol plant in its pipeline.

use super::ApplyPipeline;
use crate::replication::{ApplyQueue, LocalLog};

/// Lowers the commit index to the start of the log.
pub fn forget_commit(pipeline: &mut ApplyPipeline, log: &impl LocalLog) {
    pipeline.commit = log.compacted();
}

/// Delivers the snapshot of a start, and then also the entries that it covers.
pub fn deliver_twice(pipeline: &mut ApplyPipeline, log: &impl LocalLog) {
    if pipeline.snapshot.is_some() {
        pipeline.queue = ApplyQueue::new(log.compacted());
        pipeline.queue.restore_at_start(log.compacted());
    }
}
