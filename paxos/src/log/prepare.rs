//! Phase 1: a candidate asks the voters for promises, and for their votes in lower ballots (Lamport, *Paxos Made
//! Simple*, §2.2 and §3). One ballot covers all slots that are not known to be chosen.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use synod_core::machine::LoadId;
use synod_core::replicated_log::{Entries, Entry, LogLoaded};
// `Identified` provides `linked`. `IdentityRules` provides `can_elect`.
use synod_core::replication::{Identified as _, IdentityRules as _, has_room_to_catch_up};
use synod_core::{LogIndex, NodeId};
use synod_quorum::{NodeSet, Tally, Verdict};

use super::SlotSet;
use super::catch_up::learn;
use super::elect::{DISK_ROUNDS, GRACE};
use super::fast::{Reports, Rule};
use super::fetch::{self, MAX_READS};
use super::message::{Content, SlotRange};
use super::node::Node;
use super::planted::planted;
use super::stop;
use super::window::RangeSize;
use crate::Ballot;

/// Returns the rule for picking a value, which depends on the planted bug.
#[cfg_attr(
    not(feature = "planted"),
    expect(
        clippy::missing_const_for_fn,
        reason = "with planted bugs the rule depends on the node"
    )
)]
pub(crate) fn picking_rule(node: &Node) -> Rule {
    let mut rule = Rule::Exact;
    if planted!(node, LeastThreshold) {
        rule = Rule::LeastThreshold;
    }
    if planted!(node, PlainOrder) {
        rule = Rule::PlainOrder;
    }
    rule
}

/// A node that prepares its ballot.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Candidate {
    pub(crate) ballot: Ballot,
    /// The acceptors that have promised the ballot, and those that have promised a higher one.
    promises: Tally,
    acceptors: Vec<Acceptor>,
    /// The votes in each slot that is not known to be chosen.
    found: BTreeMap<LogIndex, Reports>,
    /// The load of this node's own votes that are not in memory.
    loading: Option<LoadId>,
    /// How many election rounds have ended while this node's disk had not answered.
    waited: u32,
}

/// The answers of one acceptor.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Acceptor {
    id: NodeId,
    /// Whether it has promised the ballot.
    promised: bool,
    /// The slots in which its votes are known. Ranges may arrive in any order: the acceptor votes in no lower ballot
    /// any more, so each range stays correct.
    covered: SlotSet,
    /// The last slot in which it has a vote.
    last: LogIndex,
    /// Whether it has more votes, for which this node asks once the disk has room.
    waits: bool,
    /// The ranges that are requested, each as the slot before the first one, and the last one.
    asked: Vec<(LogIndex, LogIndex)>,
    size: RangeSize,
    /// Whether it has reported anything new since the last election round.
    has_news: bool,
    /// The election rounds in which no request is repeated, because a long message was arriving.
    quiet_rounds: u8,
}

impl Acceptor {
    /// Returns the last slot of those whose votes are known without a gap, given that all slots up to `chosen` are.
    fn known(&self, chosen: LogIndex) -> LogIndex {
        end_of(&self.covered, chosen)
    }

    /// Returns the next range to request, if there may be another request. An acceptor that is silent gets a single
    /// one: if its disk hangs, the answers to all requests would gather there.
    fn next_range(&self, chosen: LogIndex) -> Option<(LogIndex, LogIndex)> {
        let slots = self.size.slots();
        let most = if self.has_news && slots > 0 {
            MAX_READS
        } else {
            1
        };
        if self.asked.len() >= most {
            return None;
        }
        let mut requested = self.covered.clone();
        for (after, through) in &self.asked {
            requested.add(after.next(), *through);
        }
        let after = end_of(&requested, chosen);
        let end = requested.gap_end(after.next()).unwrap_or(self.last);
        let through = after.plus(slots.max(1)).min(end).min(self.last);
        (after < self.last).then_some((after, through))
    }
}

fn end_of(slots: &SlotSet, chosen: LogIndex) -> LogIndex {
    slots.end_of(chosen.next()).unwrap_or(chosen)
}

/// The result of phase 1.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Found {
    /// The last slot in which any acceptor has voted.
    pub(crate) through: LogIndex,
    /// The value to propose again in each slot with a vote.
    pub(crate) votes: BTreeMap<LogIndex, (Ballot, Entry)>,
    /// The last of these slots, if it has a stop-sign. The leader proposes nothing after it.
    pub(crate) stop: Option<LogIndex>,
}

impl Candidate {
    /// Asks the acceptors to promise `ballot` (Paxos Made Simple §2.2, phase 1a), which this node has just promised
    /// itself. The requests wait until its own promise is durable. So no two starts of this node use the same ballot.
    pub(crate) fn new(node: &mut Node, ballot: Ballot) -> Option<Self> {
        let phases = node.membership().phases()?;
        let promises = Tally::new(phases.phase1().clone());
        let acceptors = phases.members().iter().map(|id| Acceptor {
            id: *id,
            promised: false,
            covered: SlotSet::default(),
            last: LogIndex::START,
            waits: false,
            asked: Vec::new(),
            size: RangeSize::default(),
            has_news: false,
            quiet_rounds: 0,
        });
        let mut candidate = Self {
            ballot,
            promises,
            acceptors: acceptors.collect(),
            found: BTreeMap::new(),
            loading: None,
            waited: 0,
        };
        candidate.ask_all(node);
        Some(candidate)
    }

    /// Returns whether this node's own disk keeps it from leading: for longer than a working disk takes, it has not
    /// written the promise or read the votes. All other nodes hear this candidate and would leave it alone forever,
    /// though any of them could lead. Called at the end of each election round.
    pub(crate) fn is_stuck(&mut self, node: &Node) -> bool {
        if node.promise_durable && self.loading.is_none() {
            self.waited = 0;
        } else {
            self.waited += 1;
        }

        let waited = node.config.timing.round.saturating_mul(self.waited);
        self.waited > DISK_ROUNDS
            && waited >= node.rounds_with_syncs(DISK_ROUNDS)
            && node.can_elect(&node.linked())
    }

    /// Asks all acceptors that have not answered.
    pub(crate) fn ask_all(&mut self, node: &mut Node) {
        if self.loading.is_none() {
            self.read_own(node);
        }
        for position in 0..self.acceptors.len() {
            let acceptor = &mut self.acceptors[position];
            if acceptor.id == node.id() {
                continue;
            }
            let has_news = core::mem::take(&mut acceptor.has_news);
            if acceptor.quiet_rounds > 0 {
                acceptor.quiet_rounds -= 1;
                continue;
            }
            if !has_news {
                // The requests or their answers were lost.
                acceptor.asked.clear();
            }
            if acceptor.promised {
                self.request_more(node, position);
            } else if self.waited == 0 || node.promise_durable {
                // Otherwise the first request still waits for the disk, and copies would gather.
                let content = Content::Prepare {
                    after: node.chosen(),
                };
                node.send(acceptor.id, content);
            }
        }
    }

    /// Repeats no request to an acceptor whose long message is arriving. That message is probably
    /// the answer, and each request would add a copy of it to the link's queue.
    pub(crate) fn on_receiving(&mut self, peer: NodeId) {
        if let Some(position) = self.position(peer) {
            self.acceptors[position].quiet_rounds = GRACE + 1;
        }
    }

    /// Asks an acceptor whose link has come up.
    pub(crate) fn ask(&mut self, node: &mut Node, peer: NodeId) {
        if let Some(position) = self.position(peer) {
            self.acceptors[position].asked.clear();
            if self.acceptors[position].promised {
                self.request_more(node, position);
            } else {
                node.send(
                    peer,
                    Content::Prepare {
                        after: node.chosen(),
                    },
                );
            }
        }
    }

    fn position(&self, id: NodeId) -> Option<usize> {
        self.acceptors.iter().position(|acceptor| acceptor.id == id)
    }

    /// Requests the next ranges of an acceptor's votes, if there are more.
    fn request_more(&mut self, node: &mut Node, position: usize) {
        let room = has_room_to_catch_up(&node.replica);
        let acceptor = &mut self.acceptors[position];
        // Like a follower, a candidate requests no more than its disk can take.
        acceptor.waits = !room && acceptor.known(node.chosen()) < acceptor.last;
        while room && let Some((after, through)) = acceptor.next_range(node.chosen()) {
            // The first request has no end: the answer may be as long as a message, or a snapshot.
            let end = (!acceptor.asked.is_empty()).then_some(through);
            acceptor.asked.push((after, through));
            fetch::fetch_votes(node, acceptor.id, after, end);
        }
    }

    /// Continues the requests that waited for room on the disk.
    pub(crate) fn on_room(&mut self, node: &mut Node) {
        for position in 0..self.acceptors.len() {
            if self.acceptors[position].waits {
                self.request_more(node, position);
            }
        }
    }

    /// Counts this node's own promise, which is durable now.
    pub(crate) fn own_promise(&mut self, node: &Node) {
        self.promises.record(node.id(), true);
        if let Some(position) = self.position(node.id()) {
            self.acceptors[position].promised = true;
        }
    }

    /// Adds this node's own votes, from disk if they are not in memory.
    fn read_own(&mut self, node: &mut Node) {
        let Some(position) = self.position(node.id()) else {
            return;
        };
        self.acceptors[position].last = node.replica.log.sealed();
        loop {
            let known = self.acceptors[position].known(node.chosen());
            if known >= self.acceptors[position].last {
                return;
            }
            match fetch::range(node, (known, None), true) {
                Ok(range) => self.add_votes(node, position, &range),
                Err(load) => {
                    self.loading = Some(node.replica.outbox.load(load));
                    return;
                }
            }
        }
    }

    /// Adds this node's own votes that were read from disk; returns `false` if the load was another one.
    pub(crate) fn loaded(
        &mut self,
        node: &mut Node,
        load: LoadId,
        answer: &Option<LogLoaded>,
    ) -> bool {
        if self.loading != Some(load) {
            return false;
        }
        self.loading = None;
        if let (Some(LogLoaded::Entries { runs, .. }), Some(position)) =
            (answer, self.position(node.id()))
        {
            let known = self.acceptors[position].known(node.chosen());
            let through = runs.last().map_or(known, Entries::last);
            let range = fetch::answer(node, known, through, runs.clone());
            self.add_votes(node, position, &range);
            self.read_own(node);
        }
        // Otherwise the storage lacks votes that it should have. The next election round reads again.
        true
    }

    /// Counts a promise, with the first range of the acceptor's votes.
    pub(crate) fn on_promise(&mut self, node: &mut Node, from: NodeId, range: &SlotRange) {
        let Some(position) = self.position(from) else {
            return node.replica.drop_message();
        };
        self.promises.record(from, true);
        let first = !core::mem::replace(&mut self.acceptors[position].promised, true);
        if self.add_range(node, position, range) || first {
            self.request_more(node, position);
        }
    }

    /// Adds a range of an acceptor's votes.
    pub(crate) fn on_range(&mut self, node: &mut Node, from: NodeId, range: &SlotRange) {
        let Some(position) = self
            .position(from)
            .filter(|position| self.acceptors[*position].promised)
        else {
            return node.replica.drop_message();
        };
        // A range without new votes causes no further request. Two election rounds may have sent the same request,
        // and both series of requests would continue side by side.
        if self.add_range(node, position, range) {
            self.request_more(node, position);
        }
    }

    /// Takes over the chosen entries of a range, and adds its votes; returns whether the range was new.
    fn add_range(&mut self, node: &mut Node, position: usize, range: &SlotRange) -> bool {
        let chosen = node.chosen();
        learn(node, range);
        let acceptor = &mut self.acceptors[position];
        acceptor.last = range.last;
        let asked = |(after, _): &(LogIndex, LogIndex)| *after == range.after;
        let asked = acceptor.asked.iter().position(asked);
        // The first range comes with the promise, and is as long as a message.
        let through = match asked {
            Some(position) => acceptor.asked.swap_remove(position).1,
            None => range.after.next(),
        };
        if range.through > range.after && (asked.is_some() || acceptor.size.slots() == 0) {
            let ends = (range.through, range.last);
            acceptor.size.measure(node, range, through, ends);
        }
        let before = acceptor.covered.clone();
        self.add_votes(node, position, range);
        let acceptor = &mut self.acceptors[position];
        let news = acceptor.covered != before || node.chosen() > chosen;
        acceptor.has_news |= news;
        news
    }

    /// Adds votes of an acceptor. For each slot the vote of the highest ballot counts (Paxos Made Simple §2.2, P2c):
    /// a lower one could undo a value that a quorum has chosen later.
    ///
    /// Votes of acceptors outside the final quorum count, too: each vote is for a value that is safe in its ballot,
    /// so the highest of more votes is as good. This does not hold for fast ballots. Their votes are kept with their
    /// voters, and only those of the quorum count in the end. A range that was requested before the promise contains
    /// only chosen entries, but it also ends with them, so it hides no vote.
    fn add_votes(&mut self, node: &Node, position: usize, range: &SlotRange) {
        let acceptor = &mut self.acceptors[position];
        let from = acceptor.id;
        acceptor.covered.add(range.after.next(), range.through);
        for run in &range.runs {
            let part = run.after(node.chosen());
            let ballot = Ballot::from(part.stamp());
            for (index, entry) in part.iter() {
                let first = planted!(node, FirstVoteWins);
                let known = self.found.entry(index).or_default();
                known.add(from, ballot, entry, first);
            }
        }
    }

    /// Counts the refusal of an acceptor that has promised a higher ballot; returns whether this ballot has lost.
    pub(crate) fn on_nack(&mut self, from: NodeId) -> bool {
        self.promises.record(from, false) == Verdict::Lost
    }

    /// Returns whether the acceptor `id` has not promised yet.
    pub(crate) fn awaits(&self, id: NodeId) -> bool {
        self.position(id)
            .is_some_and(|position| !self.acceptors[position].promised)
    }

    /// Returns whether phase 2 may begin: a quorum has promised, and all its votes are known (§2.2, phase 2a). This
    /// quorum need only intersect those of phase 2 (Howard et al., *Flexible Paxos*, 2016).
    pub(crate) fn is_done(&self, node: &Node) -> bool {
        let (quorum, complete) = (self.promises.quorum(), self.complete(node));
        // The own votes must be among them. Without them, the candidate would take slots with votes for free ones.
        let own = quorum.set([node.id()]);
        if complete & own != own {
            return false;
        }
        if planted!(node, MajorityMinusOne) {
            return complete.len() * 2 + 2 > quorum.members().len();
        }
        quorum.is_quorum(complete)
    }

    /// Returns the acceptors that have promised, and whose votes are all known.
    fn complete(&self, node: &Node) -> NodeSet {
        let complete = self
            .acceptors
            .iter()
            .filter(|acceptor| acceptor.promised && acceptor.known(node.chosen()) >= acceptor.last);
        let quorum = self.promises.quorum();
        quorum.set(complete.map(|acceptor| acceptor.id))
    }

    /// Returns the result of phase 1. The candidate keeps nothing of it.
    pub(crate) fn finish(&mut self, node: &Node) -> Found {
        let replied = self.complete(node);
        let phases = node.membership().phases();
        let rule = picking_rule(node);
        let reports = self.found.split_off(&node.chosen().next());
        let picked = reports.into_iter().filter_map(|(index, reports)| {
            let vote = reports.pick(phases, replied, rule)?;
            Some((index, vote))
        });
        let mut votes = picked.collect();
        let void_counts = planted!(node, VoidStopCounts);
        let stop = stop::end_of(&mut votes, node.epoch(), void_counts);
        let through = votes
            .last_key_value()
            .map_or_else(|| node.chosen(), |(index, _)| *index);
        Found {
            through,
            votes,
            stop,
        }
    }
}
