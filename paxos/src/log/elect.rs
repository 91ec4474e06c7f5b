//! Ballot leader election, as in Omni-Paxos (Ng, Haridi, Carbone, *Omni-Paxos: Breaking the Barriers of Partial
//! Connectivity*, EuroSys 2023, §5.2).
//!
//! In each election round, a voter asks all others. A voter that answers within the round is connected in both
//! directions. A voter is *content* if it hears its leader and that leader is content. A leader is content if enough
//! voters follow it. A voter that is not content takes over if it hears a quorum of phase 1, and no content voter. So a
//! node with a quorum replaces a leader without one, and a node that merely does not hear a leader with a quorum leaves
//! that leader alone. Logs are not compared: phase 1 fetches what the new leader lacks.
//!
//! Unlike in the paper, one round of silence deposes no leader: a process may only have stalled, or
//! a proxy may have closed its links. A leadership bears [`GRACE`] such rounds, unless the leader
//! refuses new links.
//!
//! An answer that takes more than a third of a round counts in the round in which it arrives, and
//! in [`GRACE`] further ones. On such a link, a single lost packet can cause a round of silence.
//!
//! On a slow link, questions and answers wait for a long message. So a voter that receives one
//! answers its sender in each round without a question, and goes on counting the sender's latest
//! answer. Both hold for [`GRACE`] rounds after the last bytes, because a lost packet holds up all
//! later ones.
//!
//! A candidate answers while it writes its promise. Each voter waits for its request only as long as
//! the voter's own disk would take, so a slow candidate does not hold up a fast quorum.
//!
//! A leader may hear of a voter that has promised a higher ballot and hears no leader of that
//! ballot. Then the leader prepares a still higher ballot itself. Otherwise that voter's vote would
//! be missing until the next election. The same holds for a learner that has made such a promise as
//! a voter: it would refuse all entries.
//!
//! A node raises the ballot that it follows only by what other nodes say of themselves, not by what they say of third
//! nodes. Otherwise ballots could outbid each other forever.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use synod_core::machine::mix;
use synod_core::replication::{Identified as _, Round};
use synod_core::{Instant, NodeId};
use synod_quorum::{NodeSet, Quorum};

use super::message::Content;
use super::node::Node;
use crate::Ballot;

/// The rounds of silence after which a leadership ends.
pub(super) const GRACE: u8 = 3;

/// The round of an answer to no question. The first round is 1, so this answer is always late.
const UNASKED: Round = Round(0);

/// The rounds that a candidate has for its disk, beside the time of slow syncs.
pub(super) const DISK_ROUNDS: u32 = 16;

/// The election as one node sees it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Election {
    round: Round,
    /// When the round has begun.
    began: Instant,
    /// When the round ends.
    pub(crate) ends: Instant,
    /// The answers of this round.
    answers: Vec<Answer>,
    /// The latest answer of each voter.
    latest: BTreeMap<NodeId, Answer>,
    /// Voters that are alive, but whose answers are delayed, each with the number of rounds after
    /// this one in which its latest answer still counts.
    delayed: BTreeMap<NodeId, u8>,
    /// The voters that have got an answer without a question in this round.
    reassured: Vec<NodeId>,
    /// The last ballot of this node; its round is 0 if there is none.
    ballot: Ballot,
    /// The ballot whose proposer this node takes for the leader.
    pub(crate) follows: Ballot,
    pub(crate) content: bool,
    /// The rounds of silence that the present leadership still bears.
    grace: u8,
    /// Whether `follows` has changed in this round. Its proposer has the rest of the round to show that it is alive.
    fresh: bool,
    /// Whether the leader has refused a new link, so that this round does not wait for it.
    is_leader_gone: bool,
    /// Whether a voter's link has changed in this round, and may have lost questions or answers.
    pub(crate) has_relinked: bool,
    /// The rounds in which the proposer of `follows` has answered, and has not asked for a promise.
    unasked: u32,
    /// The highest ballot that others have reported. The next ballot of this node is above it.
    floor: Ballot,
    /// The first round in which a learner has refused this node's ballot.
    refused_by_learner: Option<Round>,
    /// Whether this node has let voters of higher priority take over first in the last round.
    yielded: bool,
    /// For how many rounds in a row this leader could have handed over to a voter of higher priority.
    ready_rounds: u32,
    /// How often this node has handed over because of priorities.
    handovers: u32,
}

/// The phase that this node's own ballot has reached.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Phase {
    /// The node has no ballot, or has given it up.
    None,
    /// The node prepares its ballot.
    One,
    /// The node leads.
    Two,
}

/// An answer of a voter in an election round.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Answer {
    pub(crate) from: NodeId,
    /// The voter's own ballot.
    pub(crate) ballot: Ballot,
    /// The ballot whose proposer the voter takes for the leader.
    pub(crate) follows: Ballot,
    pub(crate) content: bool,
    pub(crate) priority: u32,
}

impl Election {
    /// Returns the state of a node that has just started. The caller begins the first round.
    pub(crate) fn new(node: &Node) -> Self {
        Self {
            round: Round(0),
            began: node.replica.now,
            ends: node.replica.now,
            answers: Vec::new(),
            latest: BTreeMap::new(),
            delayed: BTreeMap::new(),
            reassured: Vec::new(),
            // After a restart, a proposer does not continue with its last ballot.
            ballot: Ballot {
                round: 0,
                proposer: node.id(),
            },
            follows: node.promised,
            content: false,
            grace: 0,
            fresh: false,
            is_leader_gone: false,
            has_relinked: false,
            unasked: 0,
            floor: Ballot::START,
            refused_by_learner: None,
            yielded: false,
            ready_rounds: 0,
            handovers: 0,
        }
    }

    // Questions and answers.

    /// Begins a round, and asks all other voters.
    pub(crate) fn begin_round(&mut self, node: &mut Node) {
        self.begin_round_of(node, node.config.timing.round);
    }

    /// Begins a round that ends with its last answer, because the leader has refused a new link:
    /// its process has probably ended. The last voter to notice hears no content voter, and takes
    /// over. Earlier answers do not count, because their senders may have a link to the leader
    /// again.
    pub(crate) fn on_leader_gone(&mut self, node: &mut Node) {
        self.grace = 0;
        self.content = false;
        self.fresh = false;
        self.delayed.clear();
        self.begin_round_of(node, node.config.timing.round / 4 * 3);
        self.is_leader_gone = true;
        self.end_if_answered(node);
    }

    fn end_if_answered(&mut self, node: &Node) {
        let is_awaited = |voter: &NodeId| {
            node.replica.link_to(*voter).is_some()
                && self.answers.iter().all(|it| it.from != *voter)
        };
        if self.is_leader_gone
            && !self.content
            && !node.membership().voters().iter().any(is_awaited)
        {
            self.ends = self.ends.min(node.replica.now);
        }
    }

    fn begin_round_of(&mut self, node: &mut Node, length: Duration) {
        self.round.0 += 1;
        self.began = node.replica.now;
        self.is_leader_gone = false;
        self.answers.clear();
        self.reassured.clear();
        self.delayed.retain(|_, rounds| *rounds > 0);
        self.delayed.values_mut().for_each(|rounds| *rounds -= 1);
        let spread = u64::try_from(length.as_nanos() / 4).unwrap_or(u64::MAX);
        let draw = mix(node.config.replica.seed, mix(self.round.0, 0x726f_756e));
        let extra = if spread == 0 { 0 } else { draw % spread };
        self.ends = node.replica.now + length + Duration::from_nanos(extra);
        let me = node.id();
        for peer in node.membership().voters().to_vec() {
            if peer != me {
                self.ask(node, peer);
            }
        }
    }

    /// Forgets the answers of the last epoch. A leader of the new one has a round to show that it is alive.
    pub(crate) fn enter_epoch(&mut self, node: &mut Node) {
        let me = node.id();
        let alone = node.membership().voters() == [me];
        self.content = !alone;
        self.fresh = !alone;
        self.grace = 0;
        self.answers.clear();
        self.latest.clear();
        self.ends = node.replica.now;
        if node.is_voter() && !alone {
            self.begin_round(node);
        }
    }

    /// Asks one voter in this round.
    pub(crate) fn ask(&self, node: &mut Node, peer: NodeId) {
        // Safe before any write: a question promises nothing.
        node.send_now(peer, Content::HeartbeatRequest { round: self.round });
    }

    /// Answers a question.
    pub(crate) fn on_ask(&self, node: &mut Node, from: NodeId, round: Round) {
        let beat = Content::HeartbeatReply {
            round,
            stands: self.ballot,
            follows: self.follows,
            content: self.content,
            priority: node.config.priority,
        };
        if node.membership().is_voter(from) {
            // Safe before any write: the answer affects only which node prepares next.
            node.send_now(from, beat);
        } else {
            // This answer waits until it is durable that this epoch has begun, because a former voter stops asking
            // when it receives the answer. (One voter replaces another, while the disk of the first one fails.
            // Back in the last epoch, the first one would wait forever.)
            node.send(from, beat);
        }
    }

    /// Notes that a long message of `peer` is arriving, which holds up its questions and answers.
    pub(crate) fn on_receiving(&mut self, node: &mut Node, peer: NodeId) {
        self.delay(peer);
        let between_voters = node.is_voter() && node.membership().is_voter(peer);
        if between_voters && !self.reassured.contains(&peer) {
            self.reassured.push(peer);
            self.on_ask(node, peer, UNASKED);
        }
    }

    /// Counts the first answer of a voter in this round.
    pub(crate) fn on_answer(&mut self, node: &mut Node, round: Round, answer: Answer) {
        let from = answer.from;
        let again = self.answers.iter().any(|answer| answer.from == from);
        let sound = answer.ballot.proposer == from && node.membership().is_voter(from);
        let length = node.config.timing.round;
        // In explorations time stands still, so no answer is delayed.
        let is_late = round < self.round && !self.is_leader_gone && !length.is_zero();
        if !sound || !is_late && (round != self.round || again) {
            return node.replica.drop_message();
        }
        // The leader's answer on a new link ends the doubt, before another voter acts on it.
        let is_leader = node.replica.leader == Some(from) && answer.ballot == self.follows;
        self.content |= is_leader && answer.content;
        if !length.is_zero() {
            self.latest.insert(from, answer.clone());
        }
        if is_late || node.replica.now.since(self.began) > length / 3 {
            self.delay(from);
        }
        if !is_late {
            self.answers.push(answer);
        }
        self.end_if_answered(node);

        // Likewise, a leader's doubt ends as soon as its followers have woken up.
        if let Some(phases) = node.membership().phases()
            && !self.content
            && self.grace > 0
            && self.follows == self.ballot
        {
            let late = self.delayed.keys().filter_map(|it| self.latest.get(it));
            let followers = late
                .chain(&self.answers)
                .filter(|it| it.follows <= self.ballot);
            let followers = followers.map(|it| it.from).chain([node.id()]);
            self.content = phases.phase2().is_quorum(phases.phase2().set(followers));
        }
    }

    /// Marks a voter that is alive, but whose answers are delayed. Its latest answer replaces a
    /// missing one in this round, and in [`GRACE`] further ones.
    pub(crate) fn delay(&mut self, peer: NodeId) {
        self.delayed.insert(peer, GRACE);
    }

    // Ballots.

    /// Follows the ballot of a request. The request also updates its proposer's latest answer,
    /// because the next one may wait for a long message.
    pub(crate) fn on_higher_ballot(&mut self, ballot: Ballot) {
        if let Some(answer) = self.latest.get_mut(&ballot.proposer)
            && answer.ballot < ballot
        {
            answer.ballot = ballot;
            answer.follows = ballot;
            answer.content = true;
        }
        self.promised(ballot);
    }

    /// Follows a ballot that this node has promised.
    fn promised(&mut self, ballot: Ballot) {
        if ballot > self.follows {
            self.follows = ballot;
            self.content = true;
            self.fresh = true;
        }
    }

    /// Notes that a candidate has asked for a promise which a lease forbids. Its disk is not slow.
    pub(crate) const fn on_excluded_prepare(&mut self) {
        self.unasked = 0;
    }

    /// Notes that a peer has promised a ballot above this node's.
    pub(crate) fn outbid(&mut self, by: Ballot) {
        self.floor = self.floor.max(by);
    }

    /// Notes that a learner has promised a ballot above this node's.
    pub(crate) fn on_learner_nack(&mut self) {
        self.refused_by_learner.get_or_insert(self.round);
    }

    /// Returns a ballot of this node above all that it knows, and follows it.
    pub(crate) fn next_ballot(&mut self, node: &Node) -> Ballot {
        let highest = self.follows.max(self.ballot).max(self.floor);
        self.ballot = highest.max(node.promised).next_classic(node.id());
        self.follows = self.ballot;
        self.content = true;
        self.fresh = true;
        // Earlier answers say nothing about this ballot.
        self.delayed.clear();
        self.refused_by_learner = None;
        self.ready_rounds = 0;
        self.ballot
    }

    // The end of a round.

    /// Ends a round; returns whether this node should take over.
    pub(crate) fn end_round(&mut self, node: &Node, phase: Phase) -> bool {
        let Some(phases) = node.membership().phases() else {
            return false;
        };
        for answer in self.delayed.keys().filter_map(|it| self.latest.get(it)) {
            if self.answers.iter().all(|known| known.from != answer.from) {
                self.answers.push(answer.clone());
            }
        }
        let ballots = self.answers.iter().map(|answer| answer.ballot);
        // A node without a ballot is not a leader.
        if let Some(highest) = ballots.filter(|ballot| ballot.round > 0).max() {
            self.promised(highest);
        }
        self.doubt_slow_candidate(node);
        let with_me = |nodes: &mut dyn Iterator<Item = NodeId>| -> NodeSet {
            phases.phase1().set(nodes.chain([node.id()]))
        };
        let is_confirmed = if core::mem::take(&mut self.fresh) {
            true
        } else if self.follows == self.ballot && phase == Phase::None {
            false
        } else if self.follows == self.ballot {
            let followers = self
                .answers
                .iter()
                .filter(|answer| answer.follows <= self.ballot);
            let followers = with_me(&mut followers.map(|answer| answer.from));
            let needed = if phase == Phase::Two {
                phases.phase2()
            } else {
                phases.phase1()
            };
            // A candidate leaves a higher ballot alone if a voter is content with it. A leader in the same position
            // does not lead any more: it has lost its quorum. If it never hears of the new leader itself, it would
            // keep requests without an answer forever. (Links M - V - L: L leads, V begins to follow M, and M and L
            // do not hear each other.) V is content, so L does not take over either.
            needed.is_quorum(followers)
                || (phase != Phase::Two
                    && self
                        .answers
                        .iter()
                        .any(|answer| answer.follows > self.ballot && answer.content))
        } else {
            self.answers
                .iter()
                .any(|answer| answer.ballot == self.follows && answer.content)
        };
        let connected = with_me(&mut self.answers.iter().map(|answer| answer.from));
        let leader = node
            .replica
            .leader
            .filter(|it| *it == self.follows.proposer);
        // A node that has stalled itself may not have read the answers yet.
        let has_stalled = node.replica.now.since(self.ends) > node.config.timing.round / 10;
        // A live peer may lose its link, too. No doubt is admitted meanwhile, because all links may
        // return together, and the first answers on them would show no content voter.
        let has_relinked = core::mem::take(&mut self.has_relinked);
        let confirm = |peers: Vec<NodeId>| {
            leader.is_some_and(|leader| could_confirm(node, leader, phases.phase2(), peers))
        };
        let is_silence = !confirm(self.answers.iter().map(|it| it.from).collect());
        let is_excused = has_stalled || is_silence && (has_relinked || !confirm(node.linked()));
        self.grace = match leader {
            // In explorations time stands still, so no process stalls.
            Some(_) if is_confirmed && !node.config.timing.round.is_zero() => GRACE,
            Some(_) if has_stalled || is_silence => self.grace.saturating_sub(1),
            Some(_) | None => 0,
        };
        // Any other doubt is admitted at once, so that a node with a quorum need not wait for the
        // grace.
        self.content = is_confirmed || is_excused && self.content && self.grace > 0;

        // A leader that reaches no quorum of phase 2 could choose nothing, and would keep others from leading that
        // can.
        let able = phases.phase1().is_quorum(connected) && phases.phase2().is_quorum(connected);
        // Without a quorum of phase 1, a leader that gave up its ballot would get no other one.
        if self.content && phase == Phase::Two && able {
            // A voter that has promised a ballot without a leader takes part in no lower ballot. To have its vote
            // again, the leader must prepare a ballot above that one.
            let stranded = self.answers.iter().filter(|answer| !answer.content);
            let promises = stranded.map(|answer| answer.follows);
            let above = promises.filter(|it| it.round < Ballot::LAST_ROUND).max();
            if let Some(above) = above.filter(|above| *above > self.ballot) {
                self.outbid(above);
                return true;
            }
            // A learner may follow a later leader. It does not if a quorum has followed this node
            // after its refusal.
            let was_refused = self
                .refused_by_learner
                .is_some_and(|round| round < self.round);
            if was_refused && self.follows == self.ballot {
                return true;
            }
        }
        let alone = self.answers.iter().all(|answer| !answer.content);
        self.has_given_up() && alone && able
    }

    /// Takes no voter for content with a candidate whose disk is much slower than that of this node.
    fn doubt_slow_candidate(&mut self, node: &Node) {
        let round = node.config.timing.round;
        // In explorations time stands still, so no disk is slow.
        if self.fresh || self.follows <= node.promised || round.is_zero() {
            self.unasked = 0;
            return;
        }
        let is_alive = self.answers.iter().any(|it| it.ballot == self.follows);
        self.unasked = self.unasked.saturating_add(is_alive.into());

        let is_late = round.saturating_mul(self.unasked) > node.rounds_with_syncs(DISK_ROUNDS);
        if is_alive && is_late && !node.replica.is_hanging(round) {
            for answer in &mut self.answers {
                answer.content &= answer.follows != self.follows;
            }
        }
    }

    /// Returns whether this node no longer relies on the leader that it follows, or on itself.
    pub(crate) const fn has_given_up(&self) -> bool {
        !self.content && self.grace == 0
    }

    /// Returns whether this node, which may take over, lets voters of higher priority do so first. It does for one
    /// round only, because they may hear fewer nodes.
    pub(crate) fn yields(&mut self, node: &Node, phase: Phase) -> bool {
        let priority = node.config.priority;
        let higher = self.answers.iter().any(|other| other.priority > priority);
        self.yielded = higher && phase == Phase::None && !self.yielded;
        self.yielded
    }

    /// Notes a round in which this node should not take over.
    pub(crate) const fn stop_yielding(&mut self) {
        self.yielded = false;
    }

    /// Returns the voter to which this leader should hand over: the one with the highest priority above its own that
    /// follows it and `is_ready`. There must have been one for eight rounds. Each handover doubles that number, up to
    /// 256. So priorities change the leader no more often than that, even if the new leader cannot keep the
    /// leadership because it hears too few nodes.
    pub(crate) fn preferred_leader(
        &mut self,
        node: &Node,
        phase: Phase,
        is_ready: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        const READY_ROUNDS: u32 = 8;
        let priority = node.config.priority;
        let higher = self.answers.iter().filter(|answer| {
            let follows = answer.follows == self.ballot && answer.content;
            answer.priority > priority && follows && is_ready(answer.from)
        });
        let preferred = higher.max_by_key(|answer| (answer.priority, answer.from));
        let Some(preferred) = preferred.filter(|_| phase == Phase::Two && self.content) else {
            self.ready_rounds = 0;
            return None;
        };
        self.ready_rounds = self.ready_rounds.saturating_add(1);
        if self.ready_rounds < READY_ROUNDS << self.handovers.min(5) {
            return None;
        }
        (self.ready_rounds, self.handovers) = (0, self.handovers.saturating_add(1));
        Some(preferred.from)
    }
}

/// Returns whether the answers of `peers` would be enough to confirm `leader` for this node.
fn could_confirm(node: &Node, leader: NodeId, quorum: &Quorum, peers: Vec<NodeId>) -> bool {
    if leader == node.id() {
        quorum.is_quorum(quorum.set(peers.into_iter().chain([leader])))
    } else {
        peers.contains(&leader)
    }
}
