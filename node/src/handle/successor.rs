//! The choice of the next leader, for a leader that steps down or stops.

use synod_core::{NodeId, Status};

/// Returns the linked voter with the most entries; `None` on a node that does not lead. Among equal
/// voters it returns the one that answered last, because a hung node keeps its link.
pub(crate) fn successor(status: &Status) -> Option<NodeId> {
    let voters = status.peers.iter().filter(|peer| peer.voter && peer.linked);
    let best = voters.max_by_key(|peer| (peer.matched, peer.heard));
    best.map(|peer| peer.node)
}

/// Returns the leader, if it is another node.
pub(crate) fn other_leader(status: &Status) -> Option<NodeId> {
    status.leader.filter(|leader| *leader != status.node)
}
