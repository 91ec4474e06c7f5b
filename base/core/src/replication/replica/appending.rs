//! The changes of a log in which one leader at a time appends: the same for Raft and ZAB.

use alloc::format;

use super::ReplicaNode;
use crate::codec::Decode;
use crate::machine::LogIndex;
use crate::replicated_log::{
    Entries, Entry, LogDisposition, LogEvent, LogPosition, LogRecord, SnapshotId, SnapshotMeta,
    Stamp,
};
use crate::replication::{ConfigHistory, LeaderLog};

/// A node whose replica has a [`LeaderLog`]. The protocol implements the methods without a body, and calls the others.
#[doc(hidden)]
pub trait LeaderLogNode: ReplicaNode<Log = LeaderLog> {
    /// Adopts the configuration that is now in force, and reports it.
    fn config_changed(&mut self);

    /// The event for dropped entries, from `from` to `through`.
    fn truncated(from: LogIndex, through: LogIndex) -> Self::Event;

    /// The event for a log that was replaced by a snapshot.
    fn installed(id: SnapshotId) -> Self::Event;

    /// Lowers what a note says of the log to `end`. Entries after it were replaced, and a write of the old ones says
    /// nothing of the new ones.
    fn clamp_note(note: &mut Self::Note, end: LogIndex);

    /// Seals the open entries of a leader and writes them. Returns whether there were any.
    #[inline(always)]
    fn write_open(&mut self, stamp: Stamp) -> bool {
        let replica = self.replica_mut();
        let Some(run) = replica.log.seal_in_place(stamp) else {
            return false;
        };
        replica.unnoted = Some(run.last());
        replica.outbox.write_with(|| LogRecord::Put(run.clone()));
        true
    }

    /// Returns the last entry written since the last call: a note about writes is due.
    fn take_written(&mut self) -> Option<LogIndex> {
        self.replica_mut().unnoted.take()
    }

    /// Appends the entries of a leader: to the log, the configurations and the disk.
    #[inline(always)]
    fn append(&mut self, entries: Entries) {
        let configs = LeaderLog::configs(&entries).next().map(|_| entries.clone());
        let replica = self.replica_mut();
        replica.unnoted = Some(entries.last());
        replica
            .outbox
            .write_with(|| LogRecord::Put(entries.clone()));
        replica.log.append(entries);
        let Some(configs) = configs else { return };
        // After the entries: a configuration makes this node forget the storages of removed members, and a crash must not
        // leave them as voters with unknown storages.
        for (index, entry) in LeaderLog::configs(&configs) {
            self.adopt(index, entry);
        }
    }

    /// Adopts a configuration when it is appended. It is then in force (Raft dissertation §4.1); in ZAB the quorums of the
    /// configuration before it decide as well until it is committed.
    #[cold]
    fn adopt(&mut self, index: LogIndex, entry: &Entry) {
        match Self::Config::decode_all(entry.payload.clone()) {
            Ok(config) => {
                self.replica_mut().configs.push(index, config);
                self.config_changed();
            }
            Err(error) => {
                let evidence = format!("the configuration at {index}: {error}");
                let rule = "configurations in the log are readable";
                self.replica_mut().fail_stop(rule, evidence);
            }
        }
    }

    /// Drops the entries from `from` on, which the leader does not have (Raft §5.3).
    fn truncate(&mut self, from: LogIndex) {
        let replica = self.replica_mut();
        let through = replica.log.last();
        replica.log.truncate(from);
        replica.outbox.write(LogRecord::Truncate { from });
        self.clamp_notes(from.previous());
        let replica = self.replica_mut();
        replica.report_event(Self::truncated(from, through));
        if replica.configs.truncate(from) {
            self.config_changed();
        }
    }

    /// Lowers what the notes of all writes under way say of the log to `end`.
    fn clamp_notes(&mut self, end: LogIndex) {
        let replica = self.replica_mut();
        replica.unnoted = replica.unnoted.map(|index| index.min(end));
        for note in replica.outbox.notes_mut() {
            Self::clamp_note(note, end);
        }
    }

    /// Replaces the log by a received snapshot. `note` returns once that is durable, and is to be followed by
    /// [`ApplyPipeline::installed`](crate::replication::ApplyPipeline::installed). Returns `false` if the snapshot's
    /// configuration is not readable; the node has stopped then.
    fn install(&mut self, mut meta: SnapshotMeta, note: Self::Note) -> bool {
        let Some(config) = self.snapshot_config(&mut meta) else {
            return false;
        };
        // One record: no crash leaves the snapshot beside the old log, or a part of one beside a part of the other
        // (ZOOKEEPER-3642).
        self.replica_mut().outbox.write(LogRecord::Activate {
            meta: meta.clone(),
            log: LogDisposition::Replace,
        });
        self.clamp_notes(self.replica().pipeline.commit());
        let (id, index, stamp) = (meta.id, meta.index(), meta.stamp);
        let replica = self.replica_mut();
        replica.log.reset(LogPosition { stamp, index });
        replica.configs = ConfigHistory::new(index, config);
        replica.staged = None;
        replica.pipeline.install(meta, note, &mut replica.outbox);
        self.config_changed();
        let installed = LogEvent::Detail(Self::installed(id));
        self.replica_mut().outbox.event_after(installed);
        true
    }
}
