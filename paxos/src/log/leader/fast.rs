//! The coordinator of fast rounds: the leader opens slots, decides those that collide or are late, and ends fast
//! rounds that are not useful. `fast.rs` explains the rounds.

use alloc::vec::Vec;

use synod_core::replicated_log::{Entries, Entry};
use synod_core::{Instant, LogIndex, NodeId};
use synod_quorum::NodeSet;

use super::peers::Peers;
use crate::log::PaxosEvent;
use crate::log::fast::{Best, best, own_vote, runs, window_end};
use crate::log::message::Content;
use crate::log::node::Node;
use crate::log::prepare::picking_rule;
use crate::log::proposal::ProposalId;
use crate::log::voter::{is_fast_quorum, offer, on_offer};

mod watch;

use watch::Watch;

/// The leader's state for fast rounds.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Coordinator {
    /// The voters that have answered in this leadership.
    answered: Vec<NodeId>,
    watch: Watch,
    /// The last chosen slot, and for how many heartbeats it has been the same while later slots were open.
    stuck: (LogIndex, u32),
    /// The slots up to here are counted below.
    counted: LogIndex,
    /// How many slots were chosen since the counts began.
    decided: u64,
    /// How many the leader has decided because of a collision, and because votes were late.
    recovered: u64,
    late: u64,
}

/// The slots in which the leader has just proposed a value in its classic ballot, for the leader to send.
#[derive(Default)]
pub(super) struct Recovered {
    pub(super) first: Option<LogIndex>,
    pub(super) bytes: usize,
}

impl Coordinator {
    /// Collisions are cheap while they are rare. Fast rounds are not useful if so many of so many slots collide.
    const SAMPLE: u64 = 64;
    const MAX_COLLISIONS: u64 = 16;
    /// After so many heartbeats, an undecided slot is left to phase 1, which fetches missing values.
    const STUCK_HEARTBEATS: u32 = 12;
    /// The most slots that are decided at one time-out.
    const BATCH: u64 = 256;

    // Opening.

    /// Notes that a voter has answered in this ballot; returns whether that was new.
    pub(super) fn on_answer(&mut self, node: &Node, from: NodeId) -> bool {
        let new = node.config.fast && !self.answered.contains(&from);
        if new {
            self.answered.push(from);
        }
        new
    }

    /// Returns whether the leader may open slots as far as fast rounds are concerned: they are configured, not
    /// paused, and a fast quorum has answered.
    pub(super) fn may_open(&self, node: &Node) -> bool {
        if !node.config.fast || node.fast.is_open() || node.fast.pause.is_active(node.replica.now) {
            return false;
        }
        let answered = self.answered.iter().copied().chain([node.id()]);
        is_fast_quorum(node, node.membership().voter_set(answered))
    }

    /// Counts slots from `first` on, which is the first open one.
    pub(super) const fn begin(&mut self, first: LogIndex) {
        self.counted = first.previous();
    }

    // Votes and offers.

    /// Decides the slots of new votes in which the fast ballot can choose nothing any more.
    pub(super) fn on_votes(&mut self, node: &mut Node, slots: &[LogIndex]) -> Recovered {
        let mut recovered = Recovered::default();
        for at in slots {
            self.watch.begin_sample(*at, node.replica.now);
            if is_hopeless(node, *at) {
                self.recover(node, *at, &mut recovered);
            }
        }
        recovered
    }

    /// Votes for offered values. Then decides the slots that collide and were waiting for these values: a vote may
    /// arrive earlier than its value.
    pub(super) fn on_offer(
        &mut self,
        node: &mut Node,
        from: NodeId,
        entries: &Entries,
    ) -> Recovered {
        on_offer(node, from, entries);
        let mut recovered = Recovered::default();
        let last = entries.last().min(window_end(node.chosen()));
        let mut at = entries.first().max(node.chosen().next());
        while at <= last {
            if node.fast.has_votes(at) && is_hopeless(node, at) {
                self.recover(node, at, &mut recovered);
            }
            at = at.next();
        }
        recovered
    }

    /// Proposes a value in an open slot in the classic ballot (*Fast Paxos* §3.2, coordinated recovery). Votes in the
    /// fast ballot are promises, because a voter votes once in a slot of that ballot. So the votes of a phase-1
    /// quorum tell which value may have been chosen.
    fn recover(&mut self, node: &mut Node, at: LogIndex, recovered: &mut Recovered) {
        if is_settled(node, at) || node.fast.first_open().is_none_or(|open| at < open) {
            return;
        }
        let phases = node.membership().phases();
        let (voted, values) = votes_in(node, at);
        if !phases.is_some_and(|phases| phases.phase1().is_quorum(voted)) {
            return;
        }
        let value = |id| node.fast.value(&node.replica.log, at, id);
        let entry = match best(phases, voted, &values, picking_rule(node)) {
            Some(Best::Bound(id)) => value(id),
            Some(Best::Free(id)) => value(id).or_else(|| Some(Entry::blank())),
            None => None,
        };
        // Otherwise the value is not here yet. It comes with the answers to the next offer.
        let Some(entry) = entry else { return };
        if is_hopeless(node, at) {
            self.recovered += 1;
        } else {
            self.late += 1;
        }
        recovered.bytes += entry.weight();
        recovered.first = Some(recovered.first.map_or(at, |first| first.min(at)));
        node.put(Entries::new(at, node.promised.stamp(), [entry]));
        node.replica
            .report_event(PaxosEvent::Collided { index: at });
    }

    // Time.

    /// Begins the time-out of open slots. `acked` is the last slot that a follower has acknowledged.
    #[inline(never)]
    pub(super) fn watch(&mut self, node: &Node, acked: LogIndex) {
        if !node.fast.is_open() {
            return;
        }
        if let Some(at) = self.watch.sample()
            && (at <= node.chosen() || node.fast.is_decided(at))
        {
            let recovered = node.replica.log.ballot_at(at) == Some(node.promised);
            self.watch.end_sample(node.replica.now, recovered);
        }
        let last = last_open(node, acked);
        let heartbeat = node.config.timing.heartbeat;
        self.watch
            .begin(last, node.chosen(), node.replica.now, heartbeat);
    }

    /// Returns when the time-out of open slots ends.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.watch.deadline()
    }

    /// Decides the open slots whose time-out has ended, or asks for what it takes to decide them.
    pub(super) fn tick(&mut self, node: &mut Node, acked: LogIndex) -> Recovered {
        let mut recovered = Recovered::default();
        let Some(last) = self.watch.late(node.replica.now) else {
            return recovered;
        };
        if !node.fast.is_open() {
            // The epoch in which they were open has ended.
            self.watch.stop();
            return recovered;
        }
        let attempt = self.watch.count_attempt(node.chosen());
        let end = last.min(node.chosen().plus(Self::BATCH));
        self.decide_late(node, end, attempt, &mut recovered);
        let heartbeat = node.config.timing.heartbeat;
        self.watch
            .retry(last_open(node, acked), node.replica.now, heartbeat);
        recovered
    }

    /// Decides each open slot up to `last` in which the votes of a phase-1 quorum are known. This is never too early:
    /// these votes are promises, and the leader proposes the value that a fast quorum may still vote for. In the
    /// other slots the leader offers a value. Voters that have not voted then do so, and the others repeat their
    /// vote.
    fn decide_late(
        &mut self,
        node: &mut Node,
        last: LogIndex,
        attempt: u32,
        recovered: &mut Recovered,
    ) {
        let mut open = Vec::new();
        let mut at = node
            .chosen()
            .next()
            .max(node.fast.first_open().unwrap_or_default());
        while at <= last {
            self.recover(node, at, recovered);
            let missing = node.fast.is_missing(at);
            if missing || !is_settled(node, at) {
                let own = own_vote(&node.replica.log, node.promised, at);
                let (_, values) = votes_in(node, at);
                let ids = own.into_iter().chain(values.iter().map(|(id, _)| *id));
                let entry = ids
                    .filter_map(|id| node.fast.value(&node.replica.log, at, id))
                    .next();
                let entry = entry.or_else(|| node.fast.any_spare(at).cloned());
                match entry.filter(|_| !missing) {
                    Some(entry) if attempt % 2 == 1 => open.push((at, entry)),
                    // The value may be on its way: a blank would take its slot.
                    None if attempt == 1 => ask_voters(node, at),
                    // A voter with another value answers a blank with that value.
                    Some(_) | None => open.push((at, Entry::blank())),
                }
            }
            at = at.next();
        }
        let stamp = node.promised.as_fast().stamp();
        for entries in runs(stamp, open, node.replica.limits.message_bytes) {
            offer(node, &entries);
        }
    }

    /// Returns why the leader should return to classic rounds, if it should. Called with each heartbeat.
    pub(super) fn reason_to_end(&mut self, node: &mut Node, peers: &Peers) -> Option<&'static str> {
        node.fast.first_open()?;
        let timeout = node.config.timing.round.saturating_mul(2);
        let near = peers
            .iter()
            .filter(|peer| peer.linked && node.replica.now.since(peer.heard) <= timeout);
        let near = near.map(|peer| peer.id).chain([node.id()]);
        if !is_fast_quorum(node, node.membership().voter_set(near)) {
            return Some("fewer than a fast quorum answer");
        }
        self.decided += node.chosen().since(self.counted);
        self.counted = self.counted.max(node.chosen());
        if self.decided >= Self::SAMPLE {
            // A late vote costs about half as much as a collision.
            if self.recovered + self.late / 2 >= Self::MAX_COLLISIONS {
                return Some("too many collisions");
            }
            (self.decided, self.recovered, self.late) = (0, 0, 0);
            node.fast.pause.shorten();
        }
        // A proposal of the leader itself waits for disks and messages, and another phase 1 would wait, too.
        let own = node.replica.log.ballot_at(node.chosen().next()) == Some(node.promised);
        if node.chosen() >= last_open(node, peers.last_acked())
            || self.stuck.0 != node.chosen()
            || own
        {
            self.stuck = (node.chosen(), 0);
            return None;
        }
        self.stuck.1 += 1;
        let heartbeat = node.config.timing.heartbeat;
        let waited = heartbeat.saturating_mul(self.stuck.1);
        let is_late = waited >= node.replica.disk.allow(heartbeat);
        (self.stuck.1 > Self::STUCK_HEARTBEATS && is_late).then_some("a slot is stuck")
    }
}

/// Returns the last slot in which any node is known to have voted or offered a value.
fn last_open(node: &Node, acked: LogIndex) -> LogIndex {
    node.fast
        .last_seen()
        .max(node.replica.log.sealed())
        .max(acked)
}

/// Returns the voters whose vote in a slot is known, and the voters of each proposal.
fn votes_in(node: &Node, at: LogIndex) -> (NodeSet, Vec<(ProposalId, NodeSet)>) {
    let mut values: Vec<(ProposalId, NodeSet)> = Vec::new();
    let mut all = NodeSet::EMPTY;
    for (voter, id) in node.fast.votes(at) {
        let voter = node.membership().voter_set([voter]);
        all = all | voter;
        match values.iter_mut().find(|(other, _)| *other == id) {
            Some((_, voters)) => *voters = *voters | voter,
            None => values.push((id, voter)),
        }
    }
    values.sort_by_key(|(id, _)| *id);
    (all, values)
}

/// Returns whether the fast ballot can choose no value in a slot any more, whatever the remaining voters do.
fn is_hopeless(node: &Node, at: LogIndex) -> bool {
    let Some(phases) = node.membership().phases() else {
        return false;
    };
    let (voted, values) = votes_in(node, at);
    let silent = phases.phase1().all() - voted;
    !is_fast_quorum(node, silent)
        && !values
            .iter()
            .any(|(_, voters)| is_fast_quorum(node, *voters | silent))
}

/// Returns whether the leader has proposed a value in a slot itself, or knows which one is chosen there.
fn is_settled(node: &Node, at: LogIndex) -> bool {
    at <= node.chosen()
        || node.fast.is_decided(at)
        || node.replica.log.ballot_at(at) == Some(node.promised)
}

/// Asks the voters that have voted in a slot for their value, by a blank for which they do not vote.
fn ask_voters(node: &mut Node, at: LogIndex) {
    let me = node.id();
    let voters = node.fast.votes(at).map(|(voter, _)| voter);
    let voters: Vec<_> = voters.filter(|voter| *voter != me).collect();
    let blank = Entries::new(at, node.promised.as_fast().stamp(), [Entry::blank()]);
    for voter in voters {
        // Safe before any write: an offer is not a vote.
        node.send_now(voter, Content::Offer(blank.clone()));
    }
}
