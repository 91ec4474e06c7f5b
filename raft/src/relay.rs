//! Sends single chunks of this node's snapshot, in any role. The leader or a witness keeps the state of the transfer, and
//! repeats a request that stays unanswered.

use synod_core::NodeId;
use synod_core::machine::LoadId;
use synod_core::replicated_log::{LogLoad, LogLoaded, SnapshotId};

use crate::Extension;
use crate::node::Node;

/// Loads a chunk for the node `to`. At most one load is under way for each linked node.
pub(crate) fn send_chunk(
    node: &mut Node,
    to: NodeId,
    (id, offset): (SnapshotId, u64),
    max_bytes: usize,
) {
    let replica = &mut node.replica;
    let current = replica.pipeline.snapshot();
    let exists = current.is_some_and(|current| current.id == id && offset <= current.size);
    let is_loading = node.relays.iter().any(|(_, receiver)| *receiver == to);
    if exists && !is_loading && replica.link_to(to).is_some() {
        let max_bytes = max_bytes.clamp(1, replica.limits.snapshot_chunk_bytes);
        let load = replica.outbox.load(LogLoad::Snapshot {
            id,
            offset,
            max_bytes,
        });
        node.relays.push((load, to));
        node.relayed_at = Some(replica.now);
    }
}

/// Ends a load of [`send_chunk`], and returns its receiver. Returns `None` for any other load.
pub(crate) fn take_receiver(node: &mut Node, load: LoadId) -> Option<NodeId> {
    let slot = node.relays.iter().position(|(id, _)| *id == load)?;
    Some(node.relays.remove(slot).1)
}

/// Sends a loaded chunk.
pub(crate) fn on_loaded(node: &mut Node, to: NodeId, answer: Option<LogLoaded>) {
    if let Some(LogLoaded::Snapshot {
        meta,
        offset,
        chunk,
    }) = answer
    {
        // Safe before any write: a snapshot holds only entries that are committed and durable.
        node.send_now(
            to,
            Extension::Chunk {
                meta,
                offset,
                chunk,
            }
            .into(),
        );
    }
}

/// Whether a chunk was requested so recently that more requests may follow.
pub(crate) fn is_active(node: &Node) -> bool {
    // The leader repeats a lost request after two election time-outs.
    let timeout = node.config.timing.election_max.saturating_mul(3);
    node.relayed_at
        .is_some_and(|at| node.replica.now.since(at) <= timeout)
}
