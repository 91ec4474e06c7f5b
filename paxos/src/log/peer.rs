//! The leader's view of one peer: its acknowledgements, and the messages under way to it.

use core::time::Duration;

use synod_core::machine::{Backoff, ShortQueue};
use synod_core::replication::{LinkWindow, Round};
use synod_core::{Instant, LogIndex, NodeId};

use super::{Config, SlotSet};

/// With so many bytes under way, a link may be busy for longer than two election rounds.
pub(crate) const LARGE: usize = 16 << 10;

/// One peer of a leader.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Peer {
    pub(crate) id: NodeId,
    pub(crate) linked: bool,
    /// The slots that the peer holds durably in this ballot, or knows to be chosen. Only grows, unless the peer
    /// has lost them.
    pub(crate) acked: SlotSet,
    /// Whether the peer has not answered on its present link yet.
    is_relinked: bool,
    /// The next slot to send.
    pub(crate) next: LogIndex,
    /// The messages under way, in the order in which they were sent.
    in_flight: ShortQueue<Flight>,
    in_flight_bytes: usize,
    /// The number of bytes that may be under way, measured on the link.
    pub(crate) window: LinkWindow,
    /// When the peer last acknowledged anything new, or was sent entries while none were under way.
    moved: Instant,
    /// How often in a row messages were taken for lost. Each time doubles the next time-out.
    timeouts: u32,
    /// The latest round that was sent, and the latest one that was answered.
    pub(crate) round_sent: Round,
    pub(crate) round_acked: Round,
    /// The last chosen slot of which the peer was told.
    pub(crate) chosen_sent: LogIndex,
    /// The last slot that the peer has forwarded, until it is told that the slot is chosen.
    pub(crate) last_forwarded: Option<LogIndex>,
    /// When the peer last answered. The start of the leadership counts as an answer.
    pub(crate) heard: Instant,
    /// When the peer was last sent a message.
    pub(crate) sent_at: Instant,
    /// When the peer last forwarded a request.
    pub(crate) asked: Option<Instant>,
    /// The slot of the entry that removes the peer, which still receives the log up to there.
    pub(crate) leaving: Option<LogIndex>,
}

/// A message under way.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Flight {
    first: LogIndex,
    last: LogIndex,
    bytes: usize,
    sent: Instant,
    /// The leader's round when it was sent.
    round: Round,
}

impl Flight {
    /// Returns whether all slots of the message are acknowledged, not only the last one. The last one may have
    /// arrived with an earlier message, and if this message is lost, the others must be sent again.
    fn has_come(&self, acked: &SlotSet) -> bool {
        acked.end_of(self.first) >= Some(self.last)
    }
}

impl Peer {
    /// Returns a peer at the start of a leadership, which gets all entries from `next` on.
    pub(crate) fn new(
        (id, linked): (NodeId, bool),
        next: LogIndex,
        now: Instant,
        heartbeat_delay: Duration,
    ) -> Self {
        Self {
            id,
            linked,
            acked: SlotSet::default(),
            is_relinked: false,
            next,
            in_flight: ShortQueue::new(),
            in_flight_bytes: 0,
            window: LinkWindow::new(heartbeat_delay),
            moved: now,
            timeouts: 0,
            round_sent: Round(0),
            round_acked: Round(0),
            chosen_sent: LogIndex::START,
            last_forwarded: None,
            heard: now,
            sent_at: Instant::START,
            asked: None,
            leaving: None,
        }
    }

    /// Follows a link that has a new incarnation or is down: all messages under way are lost.
    pub(crate) fn relink(&mut self, linked: bool, now: Instant) {
        // A removed peer is not told over a new link, because it may have another disk now.
        self.linked = linked && self.leaving.is_none();
        self.round_sent = self.round_acked;
        self.is_relinked = true;
        self.window.restart();
        self.chosen_sent = LogIndex::START;
        self.rewind(now);
        self.timeouts = 0;
    }

    /// Sends again everything that was not acknowledged.
    fn rewind(&mut self, now: Instant) {
        self.in_flight.clear();
        self.in_flight_bytes = 0;
        self.next = self.acked.through().next();
        self.moved = now;
    }

    /// Returns whether so many bytes are under way that other messages to the peer are late.
    pub(crate) const fn is_busy(&self) -> bool {
        self.in_flight_bytes > LARGE
    }

    /// Takes messages for lost after a time-out: two election rounds at first, and longer each time, because more
    /// messages would not make a slow disk faster. Gives up a removed peer that has not answered for as long.
    pub(crate) fn retry(&mut self, now: Instant, round: Duration) {
        let timeout = Backoff::up_to_times(round.saturating_mul(2), 16).ceiling(self.timeouts);
        self.linked &= self.leaving.is_none() || now.since(self.heard) < timeout;
        let Some(oldest) = self.in_flight.front() else {
            return;
        };
        let waits_in_line = self.is_busy()
            && self.round_acked <= oldest.round
            && now.since(oldest.sent) < timeout.saturating_mul(16);
        if waits_in_line && !round.is_zero() {
            // No later message has arrived. So the bytes may still be on their way, and a copy would delay them
            // further.
            self.moved = now;
            return;
        }
        // A later message has arrived. Without this check, a lost message would not be noticed while new ones are
        // acknowledged.
        let overtaken =
            oldest.last < self.acked.last() && now.since(oldest.sent) >= round.saturating_mul(2);
        let still = now.since(self.moved) >= timeout;
        if still {
            self.timeouts += 1;
        }
        if still || overtaken {
            self.rewind(now);
        }
    }

    /// Returns whether entries are under way, and the peer has acknowledged nothing new for `timeout`.
    pub(crate) fn is_late(&self, now: Instant, timeout: Duration) -> bool {
        !self.in_flight.is_empty() && now.since(self.moved) >= timeout
    }

    /// Sends the slot `at`, which was passed over, next.
    pub(crate) fn go_back(&mut self, at: LogIndex) {
        self.next = self.next.min(at).max(self.acked.through().next());
    }

    /// Returns the last slot of the message under way that contains the slot `at`.
    pub(crate) fn flies_to(&self, at: LogIndex) -> Option<LogIndex> {
        let mut flights = self.in_flight.iter();
        let flight = flights.find(|flight| (flight.first..=flight.last).contains(&at));
        flight.map(|flight| flight.last)
    }

    /// Returns whether a heartbeat must precede entries of `bytes`, as the first message on a link.
    /// Only a short message measures the latency. Without it, the window would take the round trip
    /// of a long link for a queue, and shrink to one entry for good.
    pub(crate) fn needs_probe(&self, bytes: usize, config: &Config) -> bool {
        bytes > 4 << 10
            && self.window.wants_round(bytes)
            && self.window == LinkWindow::new(config.heartbeat_delay())
    }

    /// Notes that entries in these slots were sent.
    pub(crate) fn sent(&mut self, (first, last): (LogIndex, LogIndex), bytes: usize, now: Instant) {
        self.next = last.next();
        if self.in_flight.is_empty() {
            self.moved = now;
        }
        self.in_flight.push_back(Flight {
            first,
            last,
            bytes,
            sent: now,
            round: self.round_sent,
        });
        self.in_flight_bytes += bytes;
    }

    /// Counts an acknowledgement; returns whether it was new.
    pub(crate) fn acknowledged(&mut self, held: &SlotSet, now: Instant) -> bool {
        let before = (self.acked.through(), self.acked.last());
        if core::mem::take(&mut self.is_relinked) && self.has_lost_slots(held) {
            // A restored peer may not know that it is one. It would never ask for the slots,
            // because the leader sends these by itself.
            core::hint::cold_path();
            self.acked = held.clone();
            self.rewind(now);
        }
        let gaps = !self.acked.beyond().is_empty() || !held.beyond().is_empty();
        self.acked.raise(held.through());
        for (first, last) in held.beyond() {
            self.acked.add(*first, *last);
        }
        let news = gaps || before != (self.acked.through(), self.acked.last());
        let (acked, mut gone) = (&self.acked, 0);
        while let Some(flight) = self.in_flight.front()
            && flight.has_come(acked)
        {
            gone += flight.bytes;
            self.in_flight.pop_front();
        }
        if !acked.beyond().is_empty() {
            core::hint::cold_path();
            self.in_flight.retain(|flight| {
                let there = flight.has_come(acked);
                gone += if there { flight.bytes } else { 0 };
                !there
            });
        }
        if gone > 0 {
            self.in_flight_bytes -= gone;
            self.moved = now;
            self.timeouts = 0;
        }
        self.next = self.next.max(self.acked.through().next());
        news
    }

    /// Returns whether the peer has acknowledged a slot that it does not hold now.
    fn has_lost_slots(&self, held: &SlotSet) -> bool {
        let mut beyond = self.acked.beyond().iter();
        held.through() < self.acked.through()
            || beyond.any(|(first, last)| held.end_of(*first) < Some(*last))
    }

    /// Returns the last slot up to `end` that the peer is to receive: a removed peer receives nothing after its
    /// removal.
    pub(crate) fn end(&self, end: LogIndex) -> LogIndex {
        self.leaving.map_or(end, |last| end.min(last))
    }

    /// Returns whether more entries may be sent now.
    pub(crate) fn may_send(&self, messages: usize, bytes: usize) -> bool {
        self.linked && self.in_flight.len() < messages && self.in_flight_bytes < bytes
    }

    /// Returns whether a removed peer needs no more messages: it has the entry that removes it and knows that it is
    /// chosen, or its link is down.
    pub(crate) fn is_gone(&self) -> bool {
        let told = |index| index <= self.acked.through().min(self.chosen_sent);
        self.leaving
            .is_some_and(|index| !self.linked || told(index))
    }

    pub(crate) const fn in_flight_bytes(&self) -> usize {
        self.in_flight_bytes
    }

    /// Checks the peer's own invariants.
    pub(crate) fn check(&self) {
        assert!(
            self.next > self.acked.through(),
            "{} is sent what it has",
            self.id
        );
        assert!(
            self.round_acked <= self.round_sent,
            "{} answers what was asked",
            self.id
        );
        let bytes: usize = self.in_flight.iter().map(|flight| flight.bytes).sum();
        assert_eq!(
            bytes, self.in_flight_bytes,
            "{} has what is in flight",
            self.id
        );
    }
}
