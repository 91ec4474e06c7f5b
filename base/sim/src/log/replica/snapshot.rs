//! Snapshots of state machines, which are taken while the log continues.

use bytes::Bytes;
use synod_core::ReplicatedLog;
use synod_core::replicated_log::{LogDisposition, LogRecord, SnapshotMeta, SnapshotSource};

use super::{Item, Replica, SimContext};
use crate::application::Application;
use crate::check::InvariantViolation;
use crate::subject::LogUnderTest;
use crate::trace::{What, Who, note};

/// A snapshot that is being written.
#[derive(Debug)]
pub(super) struct Staging {
    meta: SnapshotMeta,
    contents: Bytes,
    offset: usize,
}

impl<A: Application> Replica<'_, A> {
    /// Takes a snapshot of the state machine: its chunks are staged first, then the snapshot is
    /// activated.
    pub(super) fn snapshot(&mut self, stage: &mut SimContext<'_, impl LogUnderTest>) {
        let Some(log) = stage.machine(self.node) else {
            return;
        };
        let Some(mut meta) = log.describe(self.applied) else {
            return;
        };
        let contents = match self.machine.snapshot() {
            Ok(contents) => contents,
            Err(error) => {
                let evidence = format!("{}: {error}", stage.id(self.node));
                let rule = "the state machine can be snapshot";
                return stage.fail(InvariantViolation::new(rule, evidence));
            }
        };
        self.snapshot = meta.index();
        meta.size = contents.len() as u64;
        self.staging = Some(Staging {
            meta: meta.clone(),
            contents,
            offset: 0,
        });
        let who = Who::Node(self.node);
        note!(stage, who, What::Disk, "takes a snapshot {}", meta.id);
        stage.mark("snapshots taken");
        self.stage_next(stage);
    }

    /// Writes the next chunk of a snapshot. Only one chunk at a time waits for the disk, so that
    /// the log's writes can continue between them.
    pub(in crate::log) fn stage_next(&mut self, stage: &mut SimContext<'_, impl LogUnderTest>) {
        let most = stage.plan().machine.chunk;
        let Some(staging) = &mut self.staging else {
            return;
        };
        let (meta, offset) = (&staging.meta, staging.offset);
        let end = (offset + most).min(staging.contents.len());
        let mut records = vec![LogRecord::Stage {
            lane: SnapshotSource::Taken,
            id: meta.id,
            offset: offset as u64,
            chunk: staging.contents.slice(offset..end),
        }];
        staging.offset = end;
        if end < staging.contents.len() {
            return stage.store(self.node, records, Item::Piece(self.node));
        }
        let meta = meta.clone();
        records.push(LogRecord::Activate {
            meta: meta.clone(),
            log: LogDisposition::Keep,
        });
        stage.store(self.node, records, Item::Snapshot(self.node, meta));
    }

    /// Informs the log that a snapshot is durable, so that the log may remove the entries it
    /// covers.
    pub(in crate::log) fn snapshot_taken(
        &mut self,
        stage: &mut SimContext<'_, impl LogUnderTest>,
        meta: SnapshotMeta,
    ) {
        self.staging = None;
        let now = stage.local(self.node);
        if let Some(log) = stage.machine_mut(self.node) {
            log.compact(now, meta);
            stage.stir(self.node);
        }
    }
}
