//! The peers of a leader, and what a quorum of them has reached.

use alloc::vec::Vec;

use synod_core::{LogIndex, NodeId};

use crate::log::node::Node;
use crate::log::peer::Peer;

/// One peer for each other member, and for each removed member until it knows of its removal.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Peers {
    /// In ascending order.
    all: Vec<Peer>,
    /// For each voter, in the order of the quorums, its position in `all`. `None` stands for the leader.
    voters: Vec<Option<usize>>,
    /// The slot that chose the configuration of the peers.
    since: LogIndex,
}

impl Peers {
    /// Returns the peers of the configuration in force, which get all entries from `next` on.
    pub(super) fn new(node: &Node, next: LogIndex) -> Self {
        let mut peers = Self::default();
        peers.follow_membership(node, next);
        peers
    }

    /// Returns whether another configuration is in force now.
    pub(super) fn is_outdated(&self, node: &Node) -> bool {
        node.replica.configs.since() != self.since
    }

    /// Adds the new members, and marks the removed ones.
    pub(super) fn follow_membership(&mut self, node: &Node, next: LogIndex) {
        self.since = node.replica.configs.since();
        let membership = node.membership();
        let others = membership.others(node.id());
        self.all.retain_mut(|peer| {
            let stays = others.binary_search(&peer.id).is_ok();
            let returns = stays && peer.leaving.is_some();
            if !stays {
                // A removed member still receives the log up to the entry that removes it.
                peer.leaving.get_or_insert(self.since);
            }
            // A member that returns may have another disk, so its acknowledgements do not count.
            !returns && !peer.is_gone()
        });
        let delay = node.config.heartbeat_delay();
        for id in others {
            if let Err(position) = self.all.binary_search_by_key(&id, |peer| peer.id) {
                let linked = node.replica.link_to(id).is_some();
                let peer = Peer::new((id, linked), next, node.replica.now, delay);
                self.all.insert(position, peer);
            }
        }
        self.find_voters(node);
    }

    fn find_voters(&mut self, node: &Node) {
        let voters = node.membership().voters().iter();
        self.voters = voters
            .map(|voter| self.all.binary_search_by_key(voter, |peer| peer.id).ok())
            .collect();
    }

    /// Drops the removed members that know of their removal.
    pub(super) fn drop_gone(&mut self, node: &Node) {
        if self.all.iter().any(Peer::is_gone) {
            self.all.retain(|peer| !peer.is_gone());
            self.find_voters(node);
        }
    }

    pub(crate) fn iter(&self) -> core::slice::Iter<'_, Peer> {
        self.all.iter()
    }

    pub(super) fn iter_mut(&mut self) -> core::slice::IterMut<'_, Peer> {
        self.all.iter_mut()
    }

    pub(super) fn at_mut(&mut self, position: usize) -> &mut Peer {
        &mut self.all[position]
    }

    pub(crate) fn get(&self, id: NodeId) -> Option<&Peer> {
        self.all.iter().find(|peer| peer.id == id)
    }

    pub(super) fn get_mut(&mut self, id: NodeId) -> Option<&mut Peer> {
        self.all.iter_mut().find(|peer| peer.id == id)
    }

    /// Returns the highest value that a quorum of phase 2 has reached. `own` is the leader's value.
    pub(super) fn reached_by_quorum(
        &self,
        node: &Node,
        own: u64,
        value: impl Fn(&Peer) -> u64,
    ) -> u64 {
        let Some(phases) = node.membership().phases() else {
            return 0;
        };
        phases
            .phase2()
            .highest_by(|voter| match self.voters[voter] {
                Some(position) => value(&self.all[position]),
                None => own,
            })
    }

    /// Returns the last slot that any peer has acknowledged.
    pub(super) fn last_acked(&self) -> LogIndex {
        let acked = self.all.iter().map(|peer| peer.acked.last());
        acked.max().unwrap_or_default()
    }
}
