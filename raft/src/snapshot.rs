//! Compacts the log.

use synod_core::replicated_log::{LogEvent, SnapshotMeta};

use crate::RaftEvent;
use crate::node::Node;

/// Drops the entries that a durable snapshot covers.
pub(crate) fn compact(node: &mut Node, snapshot: SnapshotMeta) {
    if let Some(through) = node.replica.compact(snapshot) {
        let event = LogEvent::Detail(RaftEvent::Compacted { through });
        node.replica.outbox.event_after(event);
    }
}
