//! Witnesses: nodes that vote and store the log, and run no state machine.
//!
//! A witness may be the only survivor of the quorum that committed an entry, so it must be able to bring any other node up
//! to date. It cannot take a snapshot. It therefore stores a copy of the leader's, and compacts only the entries that the
//! copy covers. Its disk then holds the same as that of any voter, and the proof of Raft applies unchanged.
//!
//! A witness drops the entries and chunks for which its disk has no room. To the leader they are lost, so it sends them again.
//! The witness still answers, so the leader keeps its quorum for reads.

use alloc::boxed::Box;

use bytes::Bytes;
use synod_core::replicated_log::{
    Entries, LogDisposition, LogRecord, Retention, SnapshotMeta, StorageLimit,
};
use synod_core::replication::{ReplicaNode as _, StagedChunk, stage_chunk};
use synod_core::{Refusal, Rejected};

use crate::node::{Node, Note};

/// Rejects a request of the application, which only a node with a state machine could answer.
#[cold]
pub(crate) fn reject(node: &Node, command: Option<Bytes>) -> Rejected {
    let leader = node.replica.leader.filter(|id| *id != node.replica.id());
    let refusal = match leader {
        _ if node.replica.stopped => Refusal::Stopped,
        Some(_) => Refusal::NotLeader,
        None => Refusal::NoLeader,
    };
    Rejected {
        command,
        leader,
        refusal,
    }
}

/// Marks the committed entries as applied, so that they are not delivered.
pub(crate) fn skip_committed(node: &mut Node) {
    let replica = &mut node.replica;
    let through = replica.pipeline.commit().min(replica.log.durable());
    let _known_as_committed = replica.pipeline.on_applied(through);
}

/// Takes note of the room on the disk, and adapts the driver's limit to a witness.
pub(crate) fn limit(node: &mut Node, limit: &mut StorageLimit) {
    node.room_bytes = limit.room_bytes;
    // The driver counts the bytes of delivered entries. A witness delivers none, so it would retain
    // entries without a bound on their size.
    limit.needed_after = None;
    // One window of covered entries spares a replica the snapshot after a short absence.
    let snapshot = node.replica.pipeline.snapshot_index();
    let mut retained = 0;
    let dropped = node.stretches.iter().rposition(|(last, bytes)| {
        retained += if *last <= snapshot { *bytes } else { 0 };
        retained > node.replica.limits.in_flight_bytes
    });
    if limit.retention != Retention::Nothing {
        limit.retention = Retention::After(node.stretches[dropped.unwrap_or(0)].0.min(snapshot));
    }
}

/// Counts these entries if they leave room for the next copy, without which the log could never
/// shrink. Returns whether they do.
pub(crate) fn admit_entries(node: &mut Node, entries: &Entries) -> bool {
    let replica = &node.replica;
    if entries.is_empty() || entries.last() <= replica.log.last() {
        return true;
    }

    // The state is taken to grow by no more than the bytes of its commands.
    let own = replica.pipeline.snapshot().map_or(0, |it| it.size);
    let weight = entries.weight();
    let grown = own.saturating_add(uncovered_bytes(node));
    // The spare bytes are for chunks that the measurement lacks.
    let spare = (node.offered_bytes / 8).min(replica.limits.uncommitted_bytes as u64);
    let next = grown.max(node.offered_bytes.saturating_add(spare));
    if !has_room(node, next, weight) {
        return false;
    }

    // Entries that do not continue the log are refused, and sent again.
    if entries.first().previous() <= replica.log.last() {
        let is_short = |it: &mut (_, usize)| it.1 < replica.limits.message_bytes;
        let earlier = node.stretches.pop_if(is_short).map_or(0, |it| it.1);
        node.stretches.push((entries.last(), earlier + weight));
        node.stretches.retain(|it| it.0 >= replica.log.base().index);
    }
    true
}

/// Returns the bytes of the entries that the stored copy does not cover.
pub(crate) fn uncovered_bytes(node: &Node) -> u64 {
    let snapshot = node.replica.pipeline.snapshot_index();
    let uncovered = node.stretches.iter().filter(|(last, _)| *last > snapshot);
    uncovered.map(|(_, bytes)| *bytes as u64).sum()
}

/// Takes note of the size of a snapshot, and returns whether the rest of it has room.
pub(crate) fn admit_chunk(node: &mut Node, meta: &SnapshotMeta) -> bool {
    node.offered_bytes = meta.size;
    has_room(node, meta.size, 0)
}

/// Whether the disk has room for the rest of a snapshot, and for further entries.
fn has_room(node: &Node, snapshot_bytes: u64, entry_bytes: usize) -> bool {
    node.room_bytes.is_none_or(|room| {
        let log = &node.replica.log;
        let unwritten = log.weight(log.durable(), log.last()) + entry_bytes;
        let staged = node.replica.staged.map_or(0, |(_, bytes)| bytes);
        room.checked_sub(unwritten as u64) >= Some(snapshot_bytes.saturating_sub(staged))
    })
}

/// Stores a chunk of a snapshot whose last entry is in this log. Returns the offset to ask for next.
pub(crate) fn on_chunk(
    node: &mut Node,
    mut meta: SnapshotMeta,
    offset: u64,
    chunk: Bytes,
) -> Option<u64> {
    // Until a complete copy is durable, a profile makes the leader start it again.
    let is_copied = |note: &mut Note| matches!(note, Note::Copied(_));
    if meta.index() <= node.replica.pipeline.snapshot_index()
        || node.replica.outbox.notes_mut().any(is_copied)
        || !admit_chunk(node, &meta)
    {
        return None;
    }

    node.replica.pipeline.commit_to(meta.index());
    match stage_chunk(&mut node.replica, &meta, offset, chunk) {
        // An answer to a repeated chunk would double all further ones. The next profile resumes the copy.
        StagedChunk::Expected(_) => {}
        StagedChunk::Invalid => node.replica.drop_message(),
        StagedChunk::Partly(end) => return Some(end),
        StagedChunk::Completely => {
            if node.snapshot_config(&mut meta).is_some() {
                node.replica.staged = None;
                let copied = Note::Copied(Box::new(meta.clone()));
                let log = LogDisposition::Keep;
                node.replica.outbox.write(LogRecord::Activate { meta, log });
                node.replica.outbox.note_after(copied);
            }
        }
    }
    None
}
