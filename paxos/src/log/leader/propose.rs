//! New proposals of a leader: commands, blanks and configurations.

use alloc::vec::Vec;

use bytes::Bytes;
use synod_core::machine::Ticket;
use synod_core::replicated_log::{Entries, Entry, EntryKind};
use synod_core::replication::{
    ForwardOutcome, ForwardRefusal, LocalLog as _, ServingNode as _, spend_forwarded,
};
use synod_core::{Change, LogIndex, NodeId, Refusal};

use super::Leader;
use crate::log::Membership;
use crate::log::fast::window_end;
use crate::log::membership::stops;
use crate::log::message::Content;
use crate::log::node::Node;
use crate::log::planted::planted;
use crate::log::proposal::ProposalId;

impl Leader {
    /// Proposes an entry in the next slot.
    #[inline(always)]
    pub(crate) fn propose(
        &mut self,
        node: &mut Node,
        entry: Entry,
    ) -> Result<LogIndex, (Refusal, Entry)> {
        if let Some(stop) = self.stop_sign(node) {
            return Err((Refusal::ChangeUnderWay(stop), entry));
        }
        let weight = entry.weight();
        if let Err(refusal) = node.check_room(self.uncommitted, weight) {
            return Err((refusal, entry));
        }
        self.uncommitted += weight;
        self.due = true;
        Ok(node.replica.log.open(entry))
    }

    /// Returns the stop-sign of this epoch, if it is proposed: no other entry is proposed after it.
    fn stop_sign(&self, node: &Node) -> Option<LogIndex> {
        let stop = self.changes.stop;
        stop.filter(|_| !planted!(node, ProposesBehindStop))
    }

    /// Proposes the commands that a follower has forwarded: all of them or none.
    pub(crate) fn on_propose(
        &mut self,
        node: &mut Node,
        from: NodeId,
        life: u64,
        first: Ticket,
        commands: Vec<Bytes>,
    ) {
        let count = u32::try_from(commands.len()).unwrap_or(u32::MAX);
        let Some(last) = first.0.checked_add(u64::from(count).saturating_sub(1)) else {
            return node.replica.drop_message();
        };
        let seen = self.forwarded.get(&from);
        let outcome = if seen.is_some_and(|(l, seen)| *l == life && *seen >= first) {
            // A repeated message must not become a second entry. The leader cannot tell it from a late one.
            ForwardOutcome::Unknown
        } else {
            self.forwarded.insert(from, (life, Ticket(last)));
            let asked = node.config.thrifty.then_some(node.replica.now);
            let accepted = match self.peers.get_mut(from) {
                Some(_) if node.fast.is_open() => offer_for(node, (life, first), commands),
                Some(peer) => {
                    peer.asked = asked;
                    let accepted = self.propose_all(node, commands);
                    if let (Ok(_), Some(peer)) = (&accepted, self.peers.get_mut(from)) {
                        peer.last_forwarded = Some(node.replica.log.last());
                    }
                    accepted
                }
                None => Err(ForwardRefusal::NotLeader),
            };
            accepted.map_or_else(ForwardOutcome::Refused, ForwardOutcome::Accepted)
        };
        // Safe before any write: the answer names the slot and the ballot of the entry, and promises nothing. The
        // leader sends it before the entry itself, so that it arrives before the news that the entry is chosen.
        node.send_now(
            from,
            Content::ProposeReply {
                life,
                first,
                count,
                outcome,
            },
        );
    }

    fn propose_all(
        &mut self,
        node: &mut Node,
        commands: Vec<Bytes>,
    ) -> Result<LogIndex, ForwardRefusal> {
        if let Some(stop) = self.stop_sign(node) {
            return Err(ForwardRefusal::ChangeUnderWay(stop));
        }
        let weight = node.check_forwarded(self.uncommitted, &commands)?;
        spend_forwarded(&mut node.replica.allowance, &commands)?;
        self.uncommitted += weight;
        self.due = true;
        let index = node.replica.log.last().next();
        for command in commands {
            node.replica.log.open(Entry::command(command));
        }
        Ok(index)
    }

    /// Proposes blanks in the free slots up to `through`. A node has voted there in a lower ballot, without a quorum
    /// of phase 1 that has heard of it, and readers wait until these slots are decided.
    pub(crate) fn fill(&mut self, node: &mut Node, through: LogIndex) {
        /// The most blanks for one message: readers repeat their request.
        const MAX_BLANKS: u64 = 1_000;
        if node.fast.is_open() {
            return node.fast.saw(through.min(window_end(node.chosen())));
        }
        let end = through.min(node.replica.log.last().plus(MAX_BLANKS));
        while node.replica.log.last() < end && self.propose(node, Entry::blank()).is_ok() {}
    }

    /// Votes for offered values, or proposes them in their slots if none is open.
    pub(crate) fn on_offer(&mut self, node: &mut Node, from: NodeId, entries: &Entries) {
        if node.fast.is_open() {
            let recovered = self.fast.on_offer(node, from, entries);
            return self.send_recovered(&recovered);
        }
        for (at, entry) in entries.iter() {
            self.fill_with(node, at, entry);
        }
    }

    /// Proposes an offered value in its slot in a classic leadership, if the slot is free, and blanks in the slots up
    /// to there. No other node offers the value in another slot, so only this leader decides about the slot.
    pub(crate) fn fill_with(&mut self, node: &mut Node, at: LogIndex, entry: &Entry) {
        let limit = node.replica.limits.uncommitted_bytes;
        let shut = self.changes.stop.is_some() || self.uncommitted >= limit;
        if at <= node.replica.log.last() || at > window_end(node.chosen()) || shut {
            return;
        }
        while node.replica.log.last().next() < at {
            self.uncommitted += Entry::OVERHEAD;
            node.replica.log.open(Entry::blank());
        }
        self.uncommitted += entry.weight();
        node.replica.log.open(entry.clone());
        self.due = true;
    }

    // Configurations.

    /// Returns the configuration after `change`, if the leader may propose it now.
    pub(crate) fn next_after(&self, node: &Node, change: &Change) -> Result<Membership, Refusal> {
        self.changes.next(node, &self.peers, change)
    }

    /// Proposes a configuration under this ticket. It comes into force when it is chosen. If it is a stop-sign, the
    /// leader proposes nothing after it.
    pub(crate) fn propose_change(
        &mut self,
        node: &mut Node,
        change: &Change,
        ticket: Ticket,
    ) -> Result<(), Refusal> {
        let entry = Entry {
            kind: EntryKind::Config,
            payload: self.next_after(node, change)?.to_bytes(),
        };
        self.uncommitted += entry.weight();
        self.due = true;
        let index = node.replica.log.open(entry.clone());
        self.changes.latest = index;
        if stops(&entry, self.changes.epoch) {
            self.changes.stop = Some(index);
        }
        node.open_configs.insert(index, entry);
        node.replica
            .pipeline
            .track_proposal(index, node.promised.stamp(), ticket);
        Ok(())
    }
}

/// Offers commands of a follower in open slots, under the identities that the follower gives them. So the follower
/// recognises them when they are chosen.
fn offer_for(
    node: &mut Node,
    (life, first): (u64, Ticket),
    commands: Vec<Bytes>,
) -> Result<LogIndex, ForwardRefusal> {
    let weight = node.weigh_forwarded(&commands)?;
    let limit = node.replica.limits.uncommitted_bytes;
    let known = life != node.life && first.0 > 0;
    if !known || !node.fast.offers.fits(weight, limit) {
        return Err(ForwardRefusal::busy(limit));
    }
    spend_forwarded(&mut node.replica.allowance, &commands)?;
    for (number, command) in (first.0..).zip(commands) {
        node.fast.offers.add(ProposalId { life, number }, &command);
    }
    Ok(LogIndex::START)
}
