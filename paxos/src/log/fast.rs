//! The state of fast rounds on one node (Lamport, *Fast Paxos*, 2006), slot by slot.
//!
//! A leadership is a classic ballot that has completed phase 1. Its leader may *open*, once, all slots beyond those
//! in which it has proposed something itself. No value can have been chosen in an open slot, so any value is safe
//! there ("any", *Fast Paxos* §2.2, phase 2a). The roles of the paper are in these files:
//!
//! - Proposer: a voter offers the commands that it receives to all voters (`multi/offers.rs`).
//! - Acceptor: a voter votes for the first value that it receives for a slot, and tells all others when the vote is
//!   durable (`voter.rs`).
//! - Learner: a value is chosen when a fast quorum has voted for it, two message delays after the offer
//!   (`voter/learn.rs`).
//! - Coordinator: the leader opens slots, and decides those that collide or are late (`leader/fast.rs`).
//!
//! **Two ballots of one leadership.** Fast votes carry the odd round that follows the even round of the leadership.
//! In a slot where the fast ballot can choose nothing, or does not choose in time, the leader continues with its
//! classic ballot, which counts as the later one (`Ballot::rank`). A voter that has voted in the fast ballot of a
//! slot votes for no other value there in that ballot. Phase 1 would have it promise just that, so the votes of a
//! phase-1 quorum are phase 1 (§3.2, coordinated recovery). `pick.rs` has the rule for the value that the leader may
//! propose. Phase 1 of a later leadership follows the same rule.
//!
//! **Each value is chosen once.** Proposals are compared by their [`ProposalId`], never by their bytes. The node that
//! offers a value does so in one slot, under every leader, until another value is chosen in that slot. A choice is
//! final, so only then does the node offer the value in the next slot. No other node offers it. So the value is
//! chosen in one slot at most.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use synod_core::machine::{Backoff, Ticket};
use synod_core::replicated_log::Entry;
use synod_core::replication::LocalLog as _;
use synod_core::{Instant, LogIndex, NodeId};

use super::proposal::ProposalId;
use super::slot_set::SlotSet;
use super::slots::Slots;
use crate::Ballot;

mod offers;
mod pick;

pub(crate) use offers::{Offers, runs};
pub(crate) use pick::{Best, Reports, Rule, best};

/// How many slots beyond the last chosen one may be open for offers, votes and counts. This bounds the memory for
/// open slots, whatever peers send.
const WINDOW: u64 = 4096;

/// Returns the last slot in which a node that knows the slots up to `chosen` offers, votes or counts.
pub(crate) fn window_end(chosen: LogIndex) -> LogIndex {
    chosen.plus(WINDOW)
}

/// The state of fast rounds: the open slots of the promised leadership with their votes, and the offers of this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct FastRounds {
    /// The first open slot, once the leader has announced it. It is the same until the leadership ends.
    first_open: Option<LogIndex>,
    /// The durable votes that this node has received, with its own.
    tally: BTreeMap<LogIndex, Vec<(NodeId, ProposalId)>>,
    /// Slots whose value is chosen and stored here. Earlier slots may still be undecided.
    decided: SlotSet,
    /// Slots whose value is chosen, but not stored here.
    missing: BTreeMap<LogIndex, ProposalId>,
    /// Values that were offered and for which this node has not voted. One of them may be chosen.
    spare: BTreeMap<LogIndex, Vec<Entry>>,
    spare_bytes: usize,
    /// The last slot in which a value was offered or voted for.
    last_seen: LogIndex,
    pub(crate) offers: Offers,
    pub(crate) pause: Pause,
}

/// The time between two attempts at fast rounds.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Pause {
    until: Option<Instant>,
    /// How often fast rounds have ended since they last were useful.
    times: u32,
}

impl Pause {
    /// Begins a pause of eight election rounds, and of twice as many each further time.
    pub(crate) fn begin(&mut self, now: Instant, round: Duration) {
        let wait = Backoff::up_to_times(round.saturating_mul(8), 64).ceiling(self.times);
        self.times += 1;
        self.until = Some(now + wait);
    }

    /// Resets the length of the next pause.
    pub(crate) const fn shorten(&mut self) {
        self.times = 0;
    }

    /// Returns whether fast rounds may not begin yet.
    pub(crate) fn is_active(&self, now: Instant) -> bool {
        self.until.is_some_and(|until| until > now)
    }
}

impl FastRounds {
    // The leadership.

    /// Forgets the fast ballot of the last leadership, after another ballot is promised. The offers of this node
    /// stay.
    pub(crate) fn begin_leadership(&mut self, chosen: LogIndex) {
        let offers = core::mem::take(&mut self.offers);
        let pause = core::mem::take(&mut self.pause);
        *self = Self {
            decided: SlotSet::up_to(chosen),
            offers,
            pause,
            ..Self::default()
        };
    }

    /// Opens all slots from `first` on; returns `false` if they are open already.
    pub(crate) fn open(&mut self, first: LogIndex) -> bool {
        let opens = self.first_open.is_none();
        self.first_open.get_or_insert(first);
        opens
    }

    /// Returns the first open slot.
    pub(crate) const fn first_open(&self) -> Option<LogIndex> {
        self.first_open
    }

    /// Returns whether the leadership has open slots.
    pub(crate) const fn is_open(&self) -> bool {
        self.first_open.is_some()
    }

    // Votes.

    /// Notes that a value was offered or voted for in the slot `last`.
    pub(crate) fn saw(&mut self, last: LogIndex) {
        self.last_seen = self.last_seen.max(last);
    }

    /// Returns the last slot in which a value was offered or voted for.
    pub(crate) const fn last_seen(&self) -> LogIndex {
        self.last_seen
    }

    /// Records a durable vote. Returns the voters for the same proposal, unless this vote was known or the slot is
    /// decided. A voter has one vote in a slot; with `repeats` it has more, which is a planted bug.
    pub(crate) fn record_vote(
        &mut self,
        voter: NodeId,
        at: LogIndex,
        id: ProposalId,
        repeats: bool,
    ) -> Option<Vec<NodeId>> {
        self.saw(at);
        let row = self.tally.entry(at).or_default();
        if row.iter().any(|(other, _)| *other == voter) && !repeats {
            return None;
        }
        row.push((voter, id));
        if self.is_decided(at) {
            return None;
        }
        let same = self.votes(at).filter(|(_, other)| *other == id);
        Some(same.map(|(voter, _)| voter).collect())
    }

    /// Returns the votes that are known in a slot.
    pub(crate) fn votes(&self, at: LogIndex) -> impl Iterator<Item = (NodeId, ProposalId)> + '_ {
        self.tally.get(&at).into_iter().flatten().copied()
    }

    /// Returns whether a vote of `voter` in a slot is counted.
    pub(crate) fn has_voted(&self, voter: NodeId, at: LogIndex) -> bool {
        self.votes(at).any(|(other, _)| other == voter)
    }

    /// Returns whether any vote in a slot is known.
    pub(crate) fn has_votes(&self, at: LogIndex) -> bool {
        self.tally.contains_key(&at)
    }

    // Values.

    /// Keeps a value for which this node does not vote, within `limit` bytes. Returns its identity if it is the
    /// missing value of a slot that is decided.
    pub(crate) fn keep_spare(
        &mut self,
        at: LogIndex,
        entry: &Entry,
        limit: usize,
    ) -> Option<ProposalId> {
        let id = ProposalId::of(entry);
        if id == Some(ProposalId::BLANK) || self.spare_bytes + entry.weight() > limit {
            return None;
        }
        let row = self.spare.entry(at).or_default();
        if row.iter().all(|other| ProposalId::of(other) != id) {
            self.spare_bytes += entry.weight();
            row.push(entry.clone());
        }
        let missing = self.missing.get(&at).copied();
        let missing = missing.filter(|missing| Some(*missing) == id)?;
        self.missing.remove(&at);
        Some(missing)
    }

    /// Returns the value of a proposal that this node has not voted for, if it was offered in this slot.
    pub(crate) fn spare(&self, at: LogIndex, id: ProposalId) -> Option<&Entry> {
        let mut row = self.spare.get(&at)?.iter();
        row.find(|entry| ProposalId::of(entry) == Some(id))
    }

    /// Returns the first value in a slot that this node has not voted for.
    pub(crate) fn any_spare(&self, at: LogIndex) -> Option<&Entry> {
        self.spare.get(&at)?.first()
    }

    /// Returns the value of a proposal in a slot, if this node has it.
    pub(crate) fn value(&self, slots: &Slots, at: LogIndex, id: ProposalId) -> Option<Entry> {
        if id == ProposalId::BLANK {
            return Some(Entry::blank());
        }
        let voted = slots.chunk_from(at);
        let voted = voted.as_ref().and_then(|chunk| chunk.get(at));
        let voted = voted.filter(|entry| ProposalId::of(entry) == Some(id));
        voted.or_else(|| self.spare(at, id)).cloned()
    }

    // Decisions.

    /// Notes that the value of a slot is chosen and stored here.
    pub(crate) fn decide(&mut self, at: LogIndex, id: ProposalId) {
        self.decided.add(at, at);
        self.offers.decided(at, id);
    }

    /// Notes that the value of a slot is chosen, but missing here.
    pub(crate) fn decide_without_value(&mut self, at: LogIndex, id: ProposalId) {
        self.missing.insert(at, id);
    }

    /// Returns whether the value of a slot is known to be chosen.
    pub(crate) fn is_decided(&self, at: LogIndex) -> bool {
        self.decided.contains(at) || self.is_missing(at)
    }

    /// Returns whether the value of a slot is chosen, but missing here.
    pub(crate) fn is_missing(&self, at: LogIndex) -> bool {
        self.missing.contains_key(&at)
    }

    /// Returns the last slot of those that are decided and stored from `at` on without a gap.
    pub(crate) fn decided_end(&self, at: LogIndex) -> Option<LogIndex> {
        self.decided.end_of(at)
    }

    /// Settles all slots up to `chosen`, which are chosen and in `slots`. Returns the tickets of this machine's
    /// proposals whose outcome cannot be known any more.
    #[inline(always)]
    pub(crate) fn settle(&mut self, chosen: LogIndex, slots: &Slots, life: u64) -> Vec<Ticket> {
        self.decided.raise(chosen);
        if self.is_open() || !self.tally.is_empty() {
            self.forget_through(chosen);
        }
        if !self.offers.any() {
            return Vec::new();
        }
        self.offers.settle(chosen, slots, life)
    }

    /// Drops the votes and the spare values of chosen slots.
    #[inline(never)]
    fn forget_through(&mut self, chosen: LogIndex) {
        let next = chosen.next();
        self.tally = self.tally.split_off(&next);
        self.missing = self.missing.split_off(&next);
        let spare = self.spare.split_off(&next);
        let gone = core::mem::replace(&mut self.spare, spare);
        let gone = gone.values().flatten().map(Entry::weight);
        self.spare_bytes -= gone.sum::<usize>();
    }

    /// Returns the first slot beyond `chosen` and `last` of which nothing is known.
    pub(crate) fn next_free(&self, last: LogIndex, chosen: LogIndex) -> LogIndex {
        let open = self.first_open.map_or(LogIndex::START, LogIndex::previous);
        let last = last.max(self.last_seen).max(open);
        last.max(self.offers.last()).max(chosen).next()
    }

    /// Returns the offers of this node that are due to be repeated, each in its slot.
    pub(crate) fn take_late_offers(
        &mut self,
        now: Instant,
        round: Duration,
        chosen: LogIndex,
    ) -> Vec<(LogIndex, Entry)> {
        let (decided, missing) = (&self.decided, &self.missing);
        let is_decided = |at| decided.contains(at) || missing.contains_key(&at);
        self.offers
            .take_late(now, round, window_end(chosen), is_decided)
    }

    /// Checks the invariants of this state. `held` are the slots that the node holds.
    pub(crate) fn check(&self, held: &SlotSet) {
        self.offers.check();
        for (first, last) in self.decided.beyond() {
            assert!(
                held.end_of(*first) >= Some(*last),
                "a decided slot is held: {first} to {last} of {held:?}"
            );
        }
        let spare = self.spare.values().flatten().map(Entry::weight);
        assert_eq!(
            self.spare_bytes,
            spare.sum::<usize>(),
            "the weight of spare values"
        );
    }
}

/// Returns the proposal that a node has voted for in the fast ballot of the leadership `promised`, if the vote is in
/// memory.
pub(crate) fn own_vote(slots: &Slots, promised: Ballot, at: LogIndex) -> Option<ProposalId> {
    let chunk = slots.chunk_from(at)?;
    let fast = Ballot::from(chunk.stamp()) == promised.as_fast();
    chunk.get(at).filter(|_| fast).and_then(ProposalId::of)
}
