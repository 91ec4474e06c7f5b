//! A node that has learned that its storage is an older copy. `replica/standing.rs` has the rules.

use super::{Identity, StorageStart};
use crate::machine::{NodeId, mix};

impl Identity {
    /// Returns whether this node lacks something that it has acknowledged, and has not caught up.
    ///
    /// The node stores this fact as an entry for itself among the starts of its peers, where
    /// earlier releases ignore it.
    pub(crate) fn is_older_copy(&self) -> bool {
        self.stored.peers.iter().any(|(node, _)| *node == self.node)
    }

    /// Marks the storage as an older copy. The node begins a start after `known`, so that its peers
    /// accept it again: from now on the mark keeps it from voting.
    pub(crate) fn become_older_copy(&mut self, known: StorageStart) {
        let starts = &mut self.stored.starts;
        starts.begin_after(known, mix(self.entropy, starts.latest().token));
        self.stored.note_start(self.node, known);
        let witnesses = self.introduced.iter().filter(|one| one.knows_start);
        self.witnesses = witnesses.map(|one| one.node).collect();
    }

    /// Removes the mark, because the node has caught up.
    pub(crate) fn become_whole(&mut self) {
        self.stored.peers.retain(|(node, _)| *node != self.node);
    }

    /// Returns whether `peer` has introduced itself, and this node has accepted it.
    pub(crate) fn has_accepted(&self, peer: NodeId) -> bool {
        self.introduced(peer).is_some_and(|one| !one.refused)
    }
}
