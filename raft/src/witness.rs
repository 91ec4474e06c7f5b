//! Witnesses: nodes that vote and store the log, and run no state machine.
//!
//! A witness may be the only survivor of the quorum that committed an entry, so it must be able to bring any other node up
//! to date. It cannot take a snapshot. It therefore stores a copy of the leader's, and compacts only the entries that the
//! copy covers. Its disk then holds the same as that of any voter, and the proof of Raft applies unchanged.

use alloc::boxed::Box;

use bytes::Bytes;
use synod_core::replicated_log::{LogDisposition, LogRecord, SnapshotMeta};
use synod_core::replication::ReplicaNode as _;
use synod_core::{Refusal, Rejected};

use crate::node::{Node, Note};
use crate::snapshot::{self, Staged};

/// Rejects a request of the application, which only a node with a state machine could answer.
#[cold]
pub(crate) fn reject(node: &Node, command: Option<Bytes>) -> Rejected {
    let leader = node.replica.leader.filter(|id| *id != node.config.id);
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

/// Stores a chunk of a snapshot whose last entry is in this log.
pub(crate) fn on_chunk(node: &mut Node, mut meta: SnapshotMeta, offset: u64, chunk: Bytes) {
    if meta.index() <= node.replica.pipeline.snapshot_index() {
        return;
    }
    node.replica.pipeline.commit_to(meta.index());
    match snapshot::stage(node, &meta, offset, chunk) {
        // An answer to a repeated chunk would double all further ones. The next profile resumes the copy.
        Staged::Expected(_) => {}
        Staged::Invalid => node.replica.drop_message(),
        Staged::Partly(_) => node.replica.outbox.note_after(Note::ChunkCopied),
        Staged::Completely => {
            if node.snapshot_config(&mut meta).is_some() {
                node.replica.staged = None;
                let copied = Note::Copied(Box::new(meta.clone()));
                let log = LogDisposition::Keep;
                node.replica.outbox.write(LogRecord::Activate { meta, log });
                node.replica.outbox.note_after(copied);
            }
        }
    }
}
