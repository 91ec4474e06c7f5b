//! The next leader, as seen by a leader that steps down or stops.

use synod_core::{NodeId, Status};

/// Returns the leader, if it is another node.
pub(crate) fn other_leader(status: &Status) -> Option<NodeId> {
    status.leader.filter(|leader| *leader != status.node)
}
