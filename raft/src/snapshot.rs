//! Stores the chunks of a snapshot that this node receives, and compacts the log.

use bytes::Bytes;
use synod_core::replicated_log::{LogEvent, LogRecord, SnapshotMeta, SnapshotSource};

use crate::RaftEvent;
use crate::node::Node;

/// The outcome of a received chunk.
pub(crate) enum Staged {
    /// The chunk is repeated or belongs to another transfer. The node needs the one at this offset.
    Expected(u64),
    /// No correct peer sends this chunk.
    Invalid,
    /// The chunk is being written, and ends at this offset.
    Partly(u64),
    /// The last chunk is being written.
    Completely,
}

/// Writes a chunk if it continues the stored ones.
pub(crate) fn stage(node: &mut Node, meta: &SnapshotMeta, offset: u64, chunk: Bytes) -> Staged {
    let staged = node.replica.staged.filter(|(id, _)| *id == meta.id);
    let staged = staged.map_or(0, |(_, bytes)| bytes);
    if offset != staged {
        return Staged::Expected(staged);
    }
    let end = offset + chunk.len() as u64;
    if end > meta.size || (chunk.is_empty() && end < meta.size) {
        return Staged::Invalid;
    }
    node.replica.outbox.write(LogRecord::Stage {
        lane: SnapshotSource::Received,
        id: meta.id,
        offset,
        chunk,
    });
    node.replica.staged = Some((meta.id, end));
    if end < meta.size {
        Staged::Partly(end)
    } else {
        Staged::Completely
    }
}

/// Drops the entries that a durable snapshot covers.
pub(crate) fn compact(node: &mut Node, snapshot: SnapshotMeta) {
    if let Some(through) = node.replica.compact(snapshot) {
        let event = LogEvent::Detail(RaftEvent::Compacted { through });
        node.replica.outbox.event_after(event);
    }
}
