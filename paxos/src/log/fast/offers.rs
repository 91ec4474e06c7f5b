//! The commands that a node offers in open slots, until each is chosen.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use synod_core::machine::{Ticket, TicketRange};
use synod_core::replicated_log::{Entries, Entry, Stamp};
use synod_core::replication::LocalLog as _;
use synod_core::{Instant, LogIndex};

use crate::log::proposal::ProposalId;
use crate::log::slots::Slots;

/// The offers of a node, each for one value.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Offers {
    /// Offers without a slot: new ones, and those that have lost their slot to another value.
    waiting: VecDeque<Offer>,
    /// Offers in their slots, of which some earlier slot or the slot itself is undecided.
    placed: BTreeMap<LogIndex, Placed>,
    /// The numbers of this node's commands that are chosen and not yet delivered, with their slots.
    won: BTreeMap<u64, LogIndex>,
    /// The numbers of this node's commands that the leader offers, and when this node gives them up.
    delegated: BTreeMap<u64, Instant>,
    /// The weight of all waiting and placed offers.
    bytes: usize,
    /// When placed offers are due to be repeated.
    resend: Option<Instant>,
}

/// One value that a node offers.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Offer {
    id: ProposalId,
    pub(crate) entry: Entry,
    /// How many slots it has lost to other values.
    pub(crate) losses: u32,
}

impl Offer {
    /// Returns the ticket, if this start of the machine has proposed the command itself.
    fn ticket(&self, life: u64) -> Option<Ticket> {
        (self.id.life == life).then_some(Ticket(self.id.number))
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Placed {
    offer: Offer,
    sent: Instant,
}

impl Offers {
    // From a command to a slot.

    /// Adds a value, which waits for a slot.
    pub(crate) fn add(&mut self, id: ProposalId, command: &bytes::Bytes) {
        let entry = id.command(command);
        self.bytes += entry.weight();
        self.waiting.push_back(Offer {
            id,
            entry,
            losses: 0,
        });
    }

    /// Returns whether `bytes` more stay within `limit`. A first value always does.
    pub(crate) const fn fits(&self, bytes: usize, limit: usize) -> bool {
        self.bytes == 0 || self.bytes + bytes <= limit
    }

    /// Returns the weight of all offers.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether any offer is unsettled.
    pub(crate) fn any(&self) -> bool {
        !self.waiting.is_empty() || !self.placed.is_empty()
    }

    /// Returns the next offer without a slot.
    pub(crate) fn first_waiting(&self) -> Option<&Offer> {
        self.waiting.front()
    }

    /// Takes the next offer without a slot, for the caller to [`place`](Self::place).
    pub(crate) fn take_waiting(&mut self) -> Option<Offer> {
        self.waiting.pop_front()
    }

    /// Returns an offer that could not be placed to the front of the queue.
    pub(crate) fn put_back(&mut self, offer: Offer) {
        self.waiting.push_front(offer);
    }

    /// Places an offer in the slot `at`. It is due to be repeated after `round`.
    pub(crate) fn place(&mut self, at: LogIndex, offer: Offer, now: Instant, round: Duration) {
        let before = self.placed.insert(at, Placed { offer, sent: now });
        assert!(before.is_none(), "one value is offered in a slot");
        let again = now + round;
        self.resend = Some(self.resend.map_or(again, |at| at.min(again)));
    }

    /// Returns the first slot with an offer.
    fn first(&self) -> Option<LogIndex> {
        self.placed.first_key_value().map(|(at, _)| *at)
    }

    /// Returns the last slot with an offer.
    pub(crate) fn last(&self) -> LogIndex {
        self.placed
            .last_key_value()
            .map_or(LogIndex::START, |(at, _)| *at)
    }

    /// Returns the values that are placed beyond the slot `last`.
    pub(crate) fn placed_after(&self, last: LogIndex) -> Vec<(LogIndex, Entry)> {
        if self.last() <= last {
            return Vec::new();
        }
        let after = self.placed.range(last.next()..);
        after
            .map(|(at, placed)| (*at, placed.offer.entry.clone()))
            .collect()
    }

    /// Makes all placed offers due now, for the voters of another leader.
    pub(crate) fn resend_now(&mut self, now: Instant) {
        for placed in self.placed.values_mut() {
            placed.sent = Instant::START;
        }
        if !self.placed.is_empty() {
            self.resend = Some(now);
        }
    }

    /// Returns the placed offers up to `end` that are due to be repeated and whose slot is not decided.
    pub(super) fn take_late(
        &mut self,
        now: Instant,
        round: Duration,
        end: LogIndex,
        is_decided: impl Fn(LogIndex) -> bool,
    ) -> Vec<(LogIndex, Entry)> {
        let mut late = Vec::new();
        if self.resend.is_none_or(|at| at > now) {
            return late;
        }
        self.resend = (!self.placed.is_empty()).then(|| now + round);
        for (at, placed) in self.placed.range_mut(..=end) {
            if !is_decided(*at) && now.since(placed.sent) >= round / 2 {
                placed.sent = now;
                late.push((*at, placed.offer.entry.clone()));
            }
        }
        late
    }

    // From a slot to an outcome.

    /// Notes that a value is chosen in a slot. If another one was offered there, that offer has lost and waits for
    /// another slot.
    pub(super) fn decided(&mut self, at: LogIndex, id: ProposalId) {
        if self
            .placed
            .get(&at)
            .is_some_and(|placed| placed.offer.id != id)
            && let Some(placed) = self.placed.remove(&at)
        {
            self.lose(placed.offer);
        }
    }

    /// Settles the offers up to `chosen`: each has won or lost its slot. Returns the tickets of those whose slot is
    /// not in memory any more, so that the outcome is unknown.
    #[inline(never)]
    pub(super) fn settle(&mut self, chosen: LogIndex, slots: &Slots, life: u64) -> Vec<Ticket> {
        let mut unknown = Vec::new();
        while let Some(at) = self.first().filter(|at| *at <= chosen) {
            let chunk = slots.chunk_from(at);
            match chunk.as_ref().and_then(|chunk| chunk.get(at)) {
                Some(entry) => self.settle_slot(at, ProposalId::of(entry), life),
                None => unknown.extend(self.abandon_slot(at, life)),
            }
        }
        unknown
    }

    fn settle_slot(&mut self, at: LogIndex, chosen: Option<ProposalId>, life: u64) {
        let Some(Placed { offer, .. }) = self.placed.remove(&at) else {
            return;
        };
        if chosen == Some(offer.id) {
            self.bytes -= offer.entry.weight();
            // A leader also offers commands of other nodes. Their tickets resolve there.
            if let Some(ticket) = offer.ticket(life) {
                self.won.insert(ticket.0, at);
            }
        } else {
            self.lose(offer);
        }
    }

    /// Puts an offer that has lost its slot ahead of the new ones, in the order of identities.
    fn lose(&mut self, offer: Offer) {
        let losses = offer.losses + 1;
        let before = |other: &Offer| other.losses > 0 && other.id < offer.id;
        let position = self.waiting.partition_point(before);
        self.waiting.insert(position, Offer { losses, ..offer });
    }

    /// Takes all placed offers for lost: a planted bug.
    pub(crate) fn lose_all(&mut self) {
        while let Some((_, placed)) = self.placed.pop_first() {
            self.lose(placed.offer);
        }
    }

    /// Notes that a command of this machine is delivered; returns whether its ticket is unresolved.
    pub(crate) fn delivered(&mut self, number: u64) -> bool {
        let delegated = self.delegated.remove(&number).is_some();
        self.won.remove(&number).is_some() || delegated
    }

    /// Notes that the leader offers these commands for this node, which gives them up at `until`.
    pub(crate) fn delegate(&mut self, tickets: TicketRange, until: Instant) {
        self.delegated
            .extend(tickets.iter().map(|ticket| (ticket.0, until)));
    }

    // Giving up. Each method returns tickets to resolve.

    fn abandon_slot(&mut self, at: LogIndex, life: u64) -> Option<Ticket> {
        let Placed { offer, .. } = self.placed.remove(&at)?;
        self.bytes -= offer.entry.weight();
        offer.ticket(life)
    }

    fn abandon_placed(&mut self, through: LogIndex, life: u64) -> Vec<Ticket> {
        let mut unknown = Vec::new();
        while let Some(at) = self.first().filter(|at| *at <= through) {
            unknown.extend(self.abandon_slot(at, life));
        }
        unknown
    }

    /// Gives up everything up to `index`, which a snapshot covers. The outcome of these proposals is unknown.
    pub(crate) fn abandon_through(&mut self, index: LogIndex, life: u64) -> Vec<Ticket> {
        let mut unknown = self.abandon_placed(index, life);
        let covered = self.won.extract_if(.., |_, at| *at <= index);
        unknown.extend(covered.map(|(number, _)| Ticket(number)));
        unknown
    }

    /// Gives up all offers. The outcome of the first tickets is unknown: their values may be chosen in their slots.
    /// The values of the second ones were in no slot and will not be chosen.
    pub(crate) fn abandon_all(&mut self, life: u64) -> (Vec<Ticket>, Vec<Ticket>) {
        let unknown = self.abandon_placed(LogIndex(u64::MAX), life);
        let mut refused = Vec::new();
        for offer in core::mem::take(&mut self.waiting) {
            self.bytes -= offer.entry.weight();
            refused.extend(offer.ticket(life));
        }
        (unknown, refused)
    }

    /// Gives up the commands that a leader has offered for this node and that were not delivered in time.
    pub(crate) fn expire_delegated(&mut self, now: Instant) -> Vec<Ticket> {
        let late = self.delegated.extract_if(.., |_, until| *until <= now);
        late.map(|(number, _)| Ticket(number)).collect()
    }

    /// Returns when offers are due to be repeated or given up.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let delegated = self.delegated.values().min().copied();
        match (self.resend, delegated) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (a, b) => a.or(b),
        }
    }

    /// Checks that no value is offered twice, and the weight.
    pub(super) fn check(&self) {
        let placed = self.placed.values().map(|placed| &placed.offer);
        let all = || self.waiting.iter().chain(placed.clone());
        let weight: usize = all().map(|offer| offer.entry.weight()).sum();
        assert_eq!(self.bytes, weight, "the weight of all offers");
        let mut ids: Vec<ProposalId> = all().map(|offer| offer.id).collect();
        ids.sort_unstable();
        assert!(
            ids.is_sorted_by(|a, b| a < b),
            "each value is offered in one slot"
        );
    }
}

/// Joins values in consecutive slots to runs of about `limit` bytes each.
pub(crate) fn runs(stamp: Stamp, slots: Vec<(LogIndex, Entry)>, limit: usize) -> Vec<Entries> {
    let (mut all, mut run): (Vec<Entries>, Vec<Entry>) = (Vec::new(), Vec::new());
    let (mut first, mut weight) = (LogIndex::START, 0);
    for (at, entry) in slots {
        if !run.is_empty() && (first.plus(run.len() as u64) != at || weight >= limit) {
            all.push(Entries::new(first, stamp, run.drain(..)));
        }
        if run.is_empty() {
            (first, weight) = (at, 0);
        }
        weight += entry.weight();
        run.push(entry);
    }
    if !run.is_empty() {
        all.push(Entries::new(first, stamp, run));
    }
    all
}
