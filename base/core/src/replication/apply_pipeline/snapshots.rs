//! The snapshots of this node: that of its start, its own ones, and those that it receives.

use bytes::BytesMut;

use super::{ApplyPipeline, LogOutbox};
use crate::codec::Encode;
use crate::machine::{LogIndex, StorageId};
use crate::replicated_log::{LogEvent, LogRecord, SnapshotId, SnapshotMeta};
use crate::replication::{ConfigHistory, LocalLog};

impl ApplyPipeline {
    /// Records that the storage has this snapshot at the start, so the entries that it covers are
    /// committed. The snapshot is delivered first, and no entry up to `from` is delivered again.
    pub fn restore_at_start(&mut self, snapshot: SnapshotMeta, from: LogIndex) {
        self.commit = self.commit.max(snapshot.index());
        self.queue.restore_at_start(from);
        self.snapshot = Some(snapshot);
    }

    /// Returns the description of a snapshot that covers every entry up to `applied`, or `None` if
    /// the log does not have that entry or it is not committed. See
    /// [`ReplicatedLog::describe`](crate::replicated_log::ReplicatedLog::describe).
    #[must_use]
    pub fn describe_snapshot<C: Encode>(
        &self,
        log: &impl LocalLog,
        history: &ConfigHistory<C>,
        origin: StorageId,
        applied: LogIndex,
    ) -> Option<SnapshotMeta> {
        if applied > self.commit || applied == LogIndex::START {
            return None;
        }
        let stamp = log.stamp_at(applied)?;
        let mut config = BytesMut::new();
        history.at(applied).encode(&mut config);
        let id = SnapshotId {
            origin,
            index: applied,
        };
        Some(SnapshotMeta {
            id,
            stamp,
            config: config.freeze(),
            size: 0,
        })
    }

    /// Records that a snapshot of this node's state machine is durable and current, and compacts
    /// the log. The last `retained` entries before the snapshot stay in the log, and so do entries
    /// that the state machine still needs. Returns the last compacted entry, or `None` if nothing
    /// was compacted.
    pub fn compact_log<C, M, D, N>(
        &mut self,
        log: &mut impl LocalLog,
        history: &mut ConfigHistory<C>,
        snapshot: SnapshotMeta,
        retained: u64,
        outbox: &mut LogOutbox<M, D, N>,
    ) -> Option<LogIndex> {
        let covered = snapshot.index();
        if covered <= self.snapshot_index() || covered > self.commit {
            return None;
        }
        self.snapshot = Some(snapshot);
        // The retained entries let a follower that lags a little catch up without the snapshot.
        let through = LogIndex(covered.0.saturating_sub(retained)).min(self.queue.delivered());
        let stamp = log.stamp_at(through)?;
        if through <= log.compacted() {
            return None;
        }
        log.compact(through, stamp);
        history.compact(through);
        outbox.write(LogRecord::Compact { through, stamp });
        Some(through)
    }

    /// Replaces the log with a snapshot. Once the snapshot is durable, the state machine is
    /// restored from it, and `note` becomes available; the machine then calls
    /// [`installed`](Self::installed).
    pub fn install<M, D, N>(
        &mut self,
        meta: SnapshotMeta,
        note: N,
        outbox: &mut LogOutbox<M, D, N>,
    ) {
        let (index, stamp) = (meta.index(), meta.stamp);
        self.commit_to(index);
        self.queue.install(index);
        // A snapshot does not show which entries it covers, so a proposal among them may or may not
        // be committed (`a_proposal_below_a_snapshot_becomes_unknown`). A proposal of an earlier
        // term beyond the snapshot is displaced, if terms never decrease along the log
        // (`proposals_after_a_snapshot_of_a_later_term_are_displaced`).
        self.proposals
            .forget_through(index, |ticket| outbox.event_now(LogEvent::Unknown(ticket)));
        self.displace_older(index, stamp, outbox);
        outbox.note_after(note);
        if self.restores_snapshots {
            // The application reads the snapshot from the disk, so it must be current there first.
            outbox.event_after(LogEvent::Restore(meta.clone()));
        }
        self.snapshot = Some(meta);
    }

    /// Records that the snapshot up to `index` is durable and current.
    pub fn installed(&mut self, index: LogIndex) {
        self.queue.installed(index);
        self.has_work = true;
    }
}
