//! The requests of a node that lacks chosen entries: several ranges at once, from several peers.
//!
//! A chosen entry is the same on every node that has it. So ranges may come from any node and in any order. The first
//! range comes from the peer that has reported more entries, and shows how many slots fit into one answer. Then this
//! node asks all linked peers for the next ranges. A range that arrives early is kept until the earlier ones have
//! arrived. At most [`MAX_RANGES`] are requested or kept, which bounds the memory. When an answer is late or
//! incomplete, its slots are requested again from another peer.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use synod_core::replicated_log::Entries;
use synod_core::{Instant, LogIndex, NodeId};

use super::PaxosEvent;
use super::catch_up::learn;
use super::fetch::fetch;
use super::message::SlotRange;
use super::node::Node;

/// The most ranges that are requested or kept.
const MAX_RANGES: usize = 8;
/// The most slots in one request.
const MAX_SLOTS: u64 = 1 << 16;
/// The most requests to one peer.
const MAX_PER_PEER: usize = 2;

/// The requests for missing entries, and the answers that arrived early.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Window {
    asked: Vec<Request>,
    /// Ranges that arrived early, by `after`.
    early: BTreeMap<LogIndex, SlotRange>,
    size: RangeSize,
    /// The last slot that a peer has reported as chosen.
    known: LogIndex,
    /// The peers that were late, or did not have the entries.
    passed_over: Vec<NodeId>,
}

/// The number of slots that fit into one answer, measured by the answers so far.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct RangeSize {
    /// The number of slots in a request; 0 before the first answer.
    slots: u64,
    /// Whether an answer had no room for all requested slots. Then requests do not grow any more.
    short: bool,
}

impl RangeSize {
    /// Returns the number of slots in a request; 0 before the first answer.
    pub(crate) const fn slots(self) -> u64 {
        self.slots
    }

    /// Learns from an answer to a request up to `through`. The answer covers the slots up to `there`, and its sender
    /// has entries up to `end`.
    pub(crate) fn measure(
        &mut self,
        node: &Node,
        range: &SlotRange,
        through: LogIndex,
        (there, end): (LogIndex, LogIndex),
    ) {
        let came = there.since(range.after);
        let short = there < through && there < end;
        self.short |= short;
        if short || there > through || self.slots == 0 {
            self.slots = came;
        } else if !self.short && came >= self.slots {
            // The peers' limit may be lower than the limit of this node. So all answers to simultaneous requests make
            // the next requests longer by one step only. Otherwise the next answers would be as short as these, with
            // gaps between them that no request covers.
            let weight: usize = range.runs.iter().map(Entries::weight).sum();
            if weight.saturating_mul(2) <= node.replica.limits.message_bytes {
                self.slots = self.slots.saturating_mul(2).min(MAX_SLOTS);
            }
        }
    }
}

/// A request under way, for the entries in `after < slot <= through`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Request {
    from: NodeId,
    after: LogIndex,
    through: LogIndex,
    until: Instant,
    /// The time at which the request is late even on a busy link.
    latest: Instant,
}

impl Window {
    /// Returns whether no request is under way.
    pub(crate) fn is_idle(&self) -> bool {
        self.asked.is_empty()
    }

    /// Forgets all requests: no entries are missing, or the answers are useless.
    #[inline]
    pub(crate) fn clear(&mut self) {
        // Field by field, because a follower calls this for every message of its leader.
        let Self {
            asked,
            early,
            size,
            known,
            passed_over,
        } = self;
        asked.clear();
        if !early.is_empty() {
            early.clear();
        }
        *size = RangeSize::default();
        *known = LogIndex::START;
        passed_over.clear();
    }

    /// Returns when the first answer is late.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.asked.iter().map(|asked| asked.until).min()
    }

    /// Waits longer for the answers, because a long message is arriving. On a slow link, each
    /// repeated request would add a copy to the queue, and make the next answer later still.
    pub(crate) fn on_receiving(&mut self, node: &Node) {
        let until = node.replica.now + node.config.timing.round.saturating_mul(2);
        for asked in &mut self.asked {
            asked.until = until.min(asked.latest);
        }
    }

    /// Gives up late requests.
    pub(crate) fn expire(&mut self, now: Instant) {
        let late = self.asked.extract_if(.., |asked| asked.until <= now);
        self.passed_over.extend(late.map(|asked| asked.from));
    }

    /// Forgets the requests to a peer whose link has changed: no answer will arrive.
    pub(crate) fn forget(&mut self, peer: NodeId) {
        self.asked.retain(|asked| asked.from != peer);
    }

    /// Takes over the chosen entries of a range, as soon as they follow those that are here.
    pub(crate) fn take(&mut self, node: &mut Node, from: NodeId, range: &SlotRange) {
        let here = |asked: &Request| asked.from == from && asked.after == range.after;
        let asked = self.asked.iter().position(here);
        let asked = asked.map(|position| self.asked.swap_remove(position));
        self.known = self.known.max(range.chosen);
        let there = range.through.min(range.chosen);
        if let Some(asked) = &asked
            && there > range.after
        {
            let ends = (there, range.chosen);
            self.size.measure(node, range, asked.through, ends);
        }
        if range.after <= node.chosen() {
            learn(node, range);
        } else if asked.is_some() && there > range.after {
            self.early.insert(range.after, range.clone());
        } else if asked.is_some() {
            // The peer has none of these entries.
            self.passed_over.push(from);
        }
        self.absorb(node);
    }

    /// Takes over ranges that arrived early and fit now. The earlier entries may have arrived by other ways.
    #[inline]
    pub(crate) fn absorb(&mut self, node: &mut Node) {
        if !self.early.is_empty() {
            self.learn_early(node);
        }
    }

    #[cold]
    fn learn_early(&mut self, node: &mut Node) {
        while let Some(next) = self.early.first_entry()
            && *next.key() <= node.chosen()
        {
            learn(node, &next.remove());
        }
    }

    /// Asks `peer` for the next entries, and all peers for the later ones, up to `end`.
    pub(crate) fn ask(&mut self, node: &mut Node, peer: NodeId, end: LogIndex) {
        if self.gap(node.chosen()).0 == node.chosen() {
            if self.asked.is_empty() && self.size.slots == 0 {
                let after = node.chosen();
                node.replica
                    .report_event(PaxosEvent::Fetching { after, from: peer });
            }
            let through = node.chosen().plus(self.size.slots.max(1));
            self.note(node, peer, node.chosen(), through);
            fetch(node, peer, node.chosen(), None);
        }
        if self.size.slots == 0 {
            return;
        }
        let end = end.min(self.known);
        for source in self.sources(node, peer) {
            for _ in 0..MAX_PER_PEER {
                let (after, next) = self.gap(node.chosen());
                let under_way = self.asked.iter().filter(|asked| asked.from == source);
                let full = self.asked.len() + self.early.len() >= MAX_RANGES;
                if after >= end || full || under_way.count() >= MAX_PER_PEER {
                    break;
                }
                let through = after
                    .plus(self.size.slots)
                    .min(end)
                    .min(next.unwrap_or(end));
                self.note(node, source, after, through);
                fetch(node, source, after, Some(through));
            }
        }
        // A slow peer must not delay all later entries. A peer that has answered and has no other request is asked
        // for the same range.
        let idle = !self.asked.iter().any(|asked| asked.from == peer);
        let first = self.asked.iter_mut().min_by_key(|asked| asked.after);
        if let Some(first) = first.filter(|_| idle) {
            first.from = peer;
            let range = (first.after, first.through);
            fetch(node, peer, range.0, Some(range.1));
        }
    }

    fn note(&mut self, node: &Node, from: NodeId, after: LogIndex, through: LogIndex) {
        let timeout = node.config.timing.round.saturating_mul(2);
        self.asked.push(Request {
            from,
            after,
            through,
            until: node.replica.now + timeout,
            latest: node.replica.now + timeout.saturating_mul(16),
        });
    }

    /// Returns the linked peers, with `first` at the front, without those that were passed over. They need not be
    /// members: a node that joins with an empty disk does not know the members before it has the log, and a node that
    /// was down while the voters changed knows only the old ones. A peer of any epoch is right about what is chosen,
    /// and a peer without the entries says so.
    fn sources(&self, node: &Node, first: NodeId) -> Vec<NodeId> {
        let others = node.replica.links().iter().map(|(other, _)| *other);
        let others = others.filter(|other| *other != first);
        let all = core::iter::once(first).chain(others);
        all.filter(|node| !self.passed_over.contains(node))
            .collect()
    }

    /// Returns the first gap after `chosen` that no request or early range covers, as `after` and, if it ends,
    /// `through`.
    fn gap(&self, chosen: LogIndex) -> (LogIndex, Option<LogIndex>) {
        let asked = self.asked.iter().map(|asked| (asked.after, asked.through));
        let early = self
            .early
            .values()
            .map(|range| (range.after, range.through));
        let mut covered: Vec<(LogIndex, LogIndex)> = asked.chain(early).collect();
        covered.sort_unstable();
        let mut at = chosen;
        for (after, through) in covered {
            if after > at {
                return (at, Some(after));
            }
            at = at.max(through);
        }
        (at, None)
    }
}
