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
    ///
    /// The leader may send the entries at once (dissertation §10.2.1). They count as its own copy
    /// only when the note of this write has raised [`LeaderLog::durable`].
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
    ///
    /// The protocol must leave that note before it returns from its flush. Without a note, the
    /// entries would reach the disk and never count as durable.
    fn take_written(&mut self) -> Option<LogIndex> {
        self.replica_mut().unnoted.take()
    }

    /// Appends the entries of a leader: to the log, the configurations and the disk.
    ///
    /// The caller has checked that the entries continue this log (Raft §5.3). They are not durable
    /// yet, so it acknowledges them through a note.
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
        // leave them as voters with unknown storages
        // (`a_storage_is_forgotten_only_after_the_removal_is_written`).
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
    ///
    /// The caller has checked that none of them is committed. If one is, the cluster has lost data,
    /// and the caller stops this node instead (`a_conflict_with_a_committed_entry_stops_the_node`).
    fn truncate(&mut self, from: LogIndex) {
        let replica = self.replica_mut();
        let through = replica.log.last();
        replica.log.truncate(from);
        replica.outbox.write(LogRecord::Truncate { from });
        self.clamp_notes(from.previous());
        let replica = self.replica_mut();
        replica.report_event(Self::truncated(from, through));
        // A configuration is in force from its append on, so the earlier one returns if the entry
        // is dropped (dissertation §4.1;
        // `a_configuration_is_in_force_when_appended_and_until_truncated`).
        if replica.configs.truncate(from) {
            self.config_changed();
        }
    }

    /// Lowers what the notes of all writes under way say of the log to `end`.
    ///
    /// A note names an index, and another entry may have that index by the time that the write
    /// ends. Without this function:
    ///
    /// 1. The follower begins to write the entries 4 to 6 of term 1.
    /// 2. The leader of term 2 replaces them with its own entries 4 to 6, which wait for the next
    ///    write.
    /// 3. The first write ends, and its note marks the log as durable up to 6.
    /// 4. A quorum of other nodes commits the new entries. The follower delivers them and may evict
    ///    them from memory, while its disk still has the old ones.
    ///
    /// `a_write_of_replaced_entries_does_not_make_the_new_ones_durable` has the first three steps.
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
        // The notes of earlier writes describe the old log. Only its committed entries are known to
        // be in the leader's log, too (`a_write_of_the_old_log_does_not_acknowledge_a_snapshot`).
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
