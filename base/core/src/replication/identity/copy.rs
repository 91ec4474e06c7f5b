//! A node that has learned that its storage is an older copy. `replica/standing.rs` has the rules.

use super::{Identity, StorageStart};
use crate::machine::{NodeId, mix};

impl Identity {
    /// Returns whether this node lacks something that it has acknowledged, and has not caught up.
    pub(crate) const fn is_older_copy(&self) -> bool {
        self.stored.is_older_copy
    }

    /// Marks the storage as an older copy. The node begins a start after `known`, so that its peers
    /// accept it again: from now on the mark keeps it from voting.
    pub(crate) fn become_older_copy(&mut self, known: StorageStart) {
        let starts = &mut self.stored.starts;
        starts.begin_after(known, mix(self.entropy, starts.latest().token));
        self.stored.is_older_copy = true;
        let witnesses = self.introduced.iter().filter(|one| one.knows_start);
        self.witnesses = witnesses.map(|one| one.node).collect();
    }

    /// Removes the mark, because the node has caught up.
    pub(crate) fn become_whole(&mut self) {
        self.stored.is_older_copy = false;
    }

    /// Returns whether `peer` has introduced itself, and this node has accepted it.
    pub(crate) fn has_accepted(&self, peer: NodeId) -> bool {
        self.introduced(peer).is_some_and(|one| !one.refused)
    }
}
