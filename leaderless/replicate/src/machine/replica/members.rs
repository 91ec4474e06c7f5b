//! The inputs that concern the members, and the status.

use alloc::boxed::Box;
use alloc::vec::Vec;

use synod_core::{Instant, NodeId};

use super::Replica;
use crate::machine::command::Status;
use crate::machine::links::Peer;
use crate::machine::list::{List, Report};
use crate::machine::message::Body;
use crate::machine::record::Change;
use crate::machine::{admission, change, filling};

impl Replica {
    /// Returns the state of this node.
    #[must_use]
    pub fn status(&self) -> Status {
        let node = &self.node;
        let (list, id) = (&node.list, node.config.id);
        let count = |holds: &dyn Fn(u8) -> bool| (0..=u8::MAX).filter(|at| holds(*at)).count();
        // A single node founds its cluster at the first request.
        let is_alone = !list.is_founded() && *list.current.layout.listed == [id];
        let (mut awaited, mut filling) = (self.changes.awaited(node), 0);
        for partition in (0..=u8::MAX).filter(|_| !is_alone) {
            let peers = self.repair.awaited(node, partition);
            filling += usize::from(!peers.is_empty());
            // A blank replica names itself while it finds no source.
            let is_blank = node.stored.blank.contains(&partition);
            awaited.extend(peers.into_iter().filter(|peer| *peer != id || !is_blank));
        }

        // A peer sends its list only to the nodes that it admits.
        let is_stranger =
            |peer: &Peer| node.is_foreign(peer) && (list.is_founded() || peer.number > 0);
        let strangers = node.peers.iter().filter(|(_, peer)| is_stranger(peer));
        let handing_over = count(&|at| node.hands_over(at));
        // Members that lose the last list in a crash would need the vote of this node again.
        let is_known = list.is_founded() && change::agree(node, None, |_| true);
        let mut disagreeing = self.repair.disagreeing.clone();
        disagreeing.extend(node.peers.keys().filter(|id| {
            let differs = |report: &Report| report.target != list.target().digest();
            list.lists(**id) && node.report_of(**id).is_some_and(differs)
        }));
        // Empty founders exchange their reports before they open a link.
        let is_founder = |id| node.waits_for_init() && node.report_of(id).is_some();
        let is_present = |id| node.reaches(id) || is_founder(id);
        let unreachable = node.members.iter().filter(|id| !is_present(**id));
        Status {
            list: list.number,
            layout: list.is_founded().then(|| list.target().layout.clone()),
            moving_from: node.is_changing().then(|| list.current.layout.clone()),
            copies: list.target().counts.copies.into(),
            is_asking: (self.changes.wish.as_ref())
                .is_some_and(|wish| list.is_founded() || !list.current.has(wish)),
            refusal: self.changes.refusal,
            waits_for_init: node.waits_for_init(),
            is_listed: list.lists(id) && (list.is_founded() || !node.is_outside()),
            may_stop: is_known && !list.lists(id) && handing_over == 0,
            lost: node.lost.len(),
            strangers: strangers.map(|(id, _)| *id).collect(),
            awaited: awaited.into_iter().collect(),
            keys: (0..=u8::MAX).map(|at| node.partition(at).len()).sum(),
            bytes: node.stored.bytes,
            hint_bytes: node.hint_bytes(),
            handing_over,
            partitions: count(&|at| node.is_replica(at)),
            filling,
            comparisons: self.repair.comparisons(),
            unreachable: unreachable.copied().collect(),
            disagreeing: disagreeing.into_iter().collect(),
            duplicates: self.repair.duplicates.iter().copied().collect(),
            read_repairs: self.coordinator.shared.read_repairs,
            repaired_keys: self.repair.repaired_keys,
            refused_hints: self.refused_hints,
            ignored_requests: self.ignored_requests,
        }
    }

    pub(super) fn follow_members(&mut self, now: Instant) {
        if let Some(list) = self.changes.advance(&mut self.node, now) {
            self.adopt(now, list);
        }
        admission::advance(&mut self.node, &self.identity);
        filling::find_lost(&mut self.node);
    }

    pub(super) fn on_members(&mut self, now: Instant, from: NodeId, list: List, is_related: bool) {
        let node = &mut self.node;
        let is_related = is_related || node.peers.get(&from).is_some_and(|it| it.is_related);
        let is_own = admission::is_own(node, &list, is_related);
        let Some(peer) = node.peers.get_mut(&from) else {
            return;
        };
        (peer.key, peer.number) = (Some(list.key), list.number);
        node.is_stirred = true;
        if !is_own {
            peer.is_shut = peer.is_greeted;
            self.close(now, from);
        } else if list.number > node.list.number {
            self.adopt(now, list);
        } else {
            self.coordinator.on_list_of(node, now, from);
        }
    }

    /// Stores a list that was chosen. It holds whether or not this disk keeps it.
    fn adopt(&mut self, now: Instant, list: List) {
        let is_founder = admission::has_voted_for(&self.node, &list);
        self.changes.on_list(&self.node, &list, is_founder);
        if is_founder {
            filling::store_blank(&mut self.node, |_, _, _| false);
        } else if !self.node.list.is_founded() {
            // A disk from before the lists has not recorded which partitions it has never had. Its
            // data of an unfilled one is a fragment, unless the node has only begun to fill again.
            filling::store_blank(&mut self.node, |node, at, is_blank| {
                let is_empty = node.partition(at).ceiling().is_empty();
                let fills_again = node.stored.vote.is_unsure && !is_empty;
                is_blank || !node.stored.filled.contains(&at) && !fills_again
            });
        }
        let stored = Box::new(list.clone());
        self.node.record(Change::Members { list: stored });
        self.use_list(now, list);
    }

    pub(super) fn use_list(&mut self, now: Instant, list: List) {
        let node = &mut self.node;
        let former = core::mem::replace(&mut node.list, list);
        // The list must precede all that this node sends under it.
        admission::advance(node, &self.identity);
        self.repair.on_list(node, now, &former);
        self.coordinator.on_list(node, now);
    }

    /// Ends the exchange of data with a peer.
    pub(super) fn close(&mut self, now: Instant, peer: NodeId) {
        let node = &mut self.node;
        node.is_stirred = true;
        if node.peers.get(&peer).is_none_or(|it| it.is_shut) {
            node.outbox.purge(peer);
        }
        if node.links.remove(&peer).is_some() {
            self.writer.on_link(peer);
            self.coordinator.on_link_lost(node, peer);
            self.repair.on_link(node, now, peer);
        }
    }

    pub(super) fn accept_loss(&mut self) {
        let node = &mut self.node;
        let (number, partitions) = (node.list.number, node.lost.iter().copied().collect());
        let loss = Body::Loss { number, partitions };
        if node.list.is_founded() {
            for peer in Vec::from_iter(node.links.keys().copied().chain([node.config.id])) {
                node.send(peer, loss.clone());
            }
        }
    }

    pub(super) fn on_loss(&mut self, number: u64, partitions: &[u8]) {
        let node = &mut self.node;
        if number == node.list.number {
            let is_dead = |id: &NodeId| node.is_changing() && !node.reaches(*id);
            node.given_up = node.members.iter().copied().filter(is_dead).collect();
            filling::store_blank(node, |node, at, is_blank| {
                is_blank && !(partitions.contains(&at) && node.is_replica(at))
            });
            self.repair.check_all_filled(node);
        }
    }
}
