//! The leader: accepts commands, proposes them in phase 2, and counts the durable votes of the followers (Lamport,
//! *Paxos Made Simple*, §3).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use synod_core::machine::Ticket;
use synod_core::replicated_log::{Entries, Entry};
// `ServingNode` provides `refuse_read`. `StandingNode` provides `take_check`.
use synod_core::replication::{
    ForwardRefusal, LocalLog as _, ReadRounds, Round, ServingNode as _, StandingNode as _,
};
use synod_core::{Instant, LogIndex, NodeId};

use super::lease::LeaderLease;
use super::message::Content;
use super::node::Node;
use super::peer::Peer;
use super::planted::planted;
use super::prepare::Found;
use super::voter::{choose_decided, open_slots};
use super::{PaxosEvent, SlotSet};
use crate::Ballot;

mod changes;
mod fast;
mod peers;
mod propose;
mod reads;
mod replicate;
mod thrifty;

use changes::Changes;
use fast::{Coordinator, Recovered};
use peers::Peers;
use thrifty::Thrifty;

/// The leader of one ballot.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Leader {
    pub(crate) ballot: Ballot,
    pub(crate) peers: Peers,
    pub(crate) changes: Changes,
    /// The first slot of this ballot. All earlier slots were chosen when it began.
    opened: LogIndex,
    /// For each node, the last proposals that it has forwarded, and in which start of its machine. An entry stays
    /// when its node is removed: a repeated message may arrive later, or after the node's return.
    forwarded: BTreeMap<NodeId, (u64, Ticket)>,
    reads: ReadRounds,
    thrifty: Thrifty,
    pub(crate) lease: LeaderLease,
    heartbeat_due: Instant,
    /// Whether a heartbeat is due to the peers that have received no message since the last one.
    beat: bool,
    /// When the followers learn what is chosen, if no entries tell them earlier.
    commit_due: Option<Instant>,
    commit_overdue: bool,
    /// Whether there may be something to write or send.
    due: bool,
    /// Whether the followers are to learn at once that slots are open.
    announce: bool,
    fast: Coordinator,
    /// The weight of all proposals that are not chosen, in bytes.
    pub(crate) uncommitted: usize,
}

impl Leader {
    /// Begins phase 2 of a ballot. The leader proposes the value of the highest vote again in each slot in which
    /// phase 1 has found a vote, and a blank in each earlier slot without one (§3, "no-op").
    pub(crate) fn new(node: &mut Node, ballot: Ballot, found: Found) -> Self {
        let opened = node.chosen().next();
        let through = if planted!(node, SuffixNotProposed) {
            node.chosen()
        } else {
            found.through
        };
        let mut leader = Self {
            ballot,
            peers: Peers::default(),
            changes: Changes {
                epoch: node.epoch(),
                recovered: through,
                latest: LogIndex::START,
                stop: found.stop,
            },
            opened,
            forwarded: BTreeMap::new(),
            reads: ReadRounds::default(),
            thrifty: Thrifty::default(),
            lease: LeaderLease::default(),
            heartbeat_due: node.replica.now + node.config.timing.heartbeat,
            beat: true,
            commit_due: None,
            commit_overdue: false,
            due: true,
            announce: false,
            fast: Coordinator::default(),
            uncommitted: 0,
        };
        let blanks = leader.propose_again(node, through, found);
        if let Some(stop) = leader.changes.stop {
            // After the new proposals, so that no crash leaves neither the old votes nor the new ones.
            node.cut(stop);
        }
        let detail = PaxosEvent::Recovered {
            ballot,
            through,
            blanks,
        };
        node.replica.report_event(detail);
        leader.peers = Peers::new(node, leader.pushed(node));
        leader
    }

    /// Proposes the values that phase 1 has found; returns how many slots were empty.
    fn propose_again(&mut self, node: &mut Node, through: LogIndex, found: Found) -> u64 {
        let mut votes = found.votes;
        let (mut blanks, mut index) = (0, self.opened);
        while index <= through {
            let (first, mut weight, mut entries) = (index, 0, Vec::new());
            while index <= through && weight < node.replica.limits.message_bytes {
                let entry = match votes.remove(&index) {
                    Some((_, entry)) => entry,
                    None if planted!(node, GapNotFilled) && entries.is_empty() => break,
                    None => {
                        blanks += 1;
                        Entry::blank()
                    }
                };
                weight += entry.weight();
                entries.push(entry);
                index = index.next();
            }
            if entries.is_empty() {
                index = index.next();
                continue;
            }
            // The leader must accept the values of earlier leaders, whatever the limits are.
            self.uncommitted += weight;
            node.put(Entries::new(first, self.ballot.stamp(), entries));
        }
        blanks
    }

    // Counting votes.

    /// Chooses the entries that a quorum holds durably in this ballot (Paxos Made Simple §2.2: a value is chosen once
    /// a quorum has accepted it in one ballot). Slots may reach a quorum in any order. A gap delays the later ones,
    /// and when it closes they are chosen at once.
    ///
    /// A peer also counts for slots that it knows to be chosen, whatever their ballot is there: the value was chosen
    /// in a lower ballot, so this ballot proposes the same one (Paxos Made Simple, P2c).
    pub(crate) fn advance(&mut self, node: &mut Node) {
        let before = node.chosen();
        loop {
            // This check comes first: the last chosen entry may be a configuration, and its voters count for the
            // slots after it. (Test `a_configuration_of_other_voters_breaks_no_leader`.)
            if node.epoch() != self.changes.epoch {
                // The stop-sign is chosen, and the ballot has ended. Its voters confirm no more reads, because they
                // may not know that other voters have replaced them.
                return;
            }
            if self.peers.is_outdated(node) {
                self.peers.follow_membership(node, self.pushed(node));
                self.due = true;
            }
            // Slots with the votes of a fast quorum need no other votes.
            if choose_decided(node) {
                continue;
            }
            let at = node.chosen().next();
            if at > node.held.through() {
                break;
            }
            let end = |slots: &SlotSet| slots.end_of(at).map_or(0, |end| end.0);
            let own = if planted!(node, CountUnwritten) {
                end(&node.held)
            } else {
                end(&node.replica.log.durable)
            };
            let reached = self
                .peers
                .reached_by_quorum(node, own, |peer| end(&peer.acked));
            let mut index = LogIndex(reached);
            if planted!(node, MajorityMinusOne) {
                let peers = self.peers.iter().map(|peer| end(&peer.acked));
                index = LogIndex(peers.fold(own, u64::max));
            }
            if planted!(node, NextOnAccepted)
                && let Some(stop) = self.changes.stop.filter(|_| index < at)
            {
                index = stop;
            }
            if index < at {
                break;
            }
            let index = index.min(node.held.through());
            let weight = node.replica.log.weight(at, index);
            self.uncommitted -= weight.min(self.uncommitted);
            node.choose(index);
        }
        if node.chosen() > before {
            let latest = node.replica.now + node.config.timing.commit_delay;
            self.commit_due.get_or_insert(latest);
            // A caller waits for a forwarded command, so that news does not wait for `commit_delay`.
            self.due |= self.peers.iter().any(|peer| peer.last_forwarded.is_some());
        }
        reads::confirm(&mut self.reads, node, &self.peers);
    }

    /// Chooses the slots for which a fast quorum has voted.
    pub(crate) fn advance_decided(&mut self, node: &mut Node) {
        if node.fast.is_open() && node.fast.decided_end(node.chosen().next()).is_some() {
            self.advance(node);
        }
    }

    /// Counts the slots that a peer holds durably in this ballot (phase 2b). Returns whether the peer is receiving so
    /// much that its other answers may be late.
    pub(crate) fn on_accepted(
        &mut self,
        node: &mut Node,
        from: NodeId,
        held: &SlotSet,
        round: Round,
    ) -> bool {
        let (last, sealed) = (held.last(), node.replica.log.sealed());
        // The peer may know open slots that this leader does not know, without a limit.
        let plausible = last <= sealed || node.fast.is_open();
        if !plausible && node.replica.identity.cluster().is_some() {
            // The peer takes slots for chosen that phase 1 has not found, so a voter has lost them. Nodes compare only
            // chosen entries, and an idle cluster would never notice.
            self.fill(node, held.through());
        }
        let peer = self.peers.get_mut(from);
        let Some(peer) = peer.filter(|peer| round <= peer.round_sent && plausible) else {
            node.replica.drop_message();
            return self.peers.get(from).is_some_and(Peer::is_busy);
        };
        peer.heard = node.replica.now;
        peer.window.answered(node.replica.now, round);
        peer.window.stored(node.replica.now, held.through());
        peer.round_acked = peer.round_acked.max(round);
        // This bounds the memory for open slots.
        let known = sealed.max(super::fast::window_end(node.chosen()));
        let part = (last > known).then(|| {
            let mut part = held.clone();
            part.clamp(known);
            part
        });
        let news = peer.acknowledged(part.as_ref().unwrap_or(held), node.replica.now);
        self.due |= self.fast.on_answer(node, from);
        // In classic rounds, the answer of a member that was sent every entry causes no message.
        let is_served = peer.next > sealed && peer.leaving.is_none();
        self.due |= news && (!is_served || node.config.fast || node.config.thrifty);
        if news {
            self.advance(node);
        } else {
            reads::confirm(&mut self.reads, node, &self.peers);
        }
        self.peers.get(from).is_some_and(Peer::is_busy)
    }

    // Reads.

    /// Accepts a linearizable read of this node.
    pub(crate) fn read(&mut self, node: &Node, ticket: Ticket) {
        self.reads.add(ticket, self.read_index(node));
        self.due = true;
    }

    /// Begins the check of this ballot for which an older copy of a storage waits, if there is one.
    #[inline]
    pub(crate) fn check_ballot(&mut self, node: &mut Node) {
        if let Some(check) = node.take_check() {
            self.reads.add_check(node, check, self.read_index(node));
            self.due = true;
        }
    }

    /// Accepts a linearizable read that a follower has forwarded.
    pub(crate) fn on_read(&mut self, node: &mut Node, from: NodeId, life: u64, ticket: Ticket) {
        if node.fast.is_open() {
            // Other nodes may know more slots to be chosen than the leader. The follower learns at once that slots
            // are open, and then asks the voters.
            return node.refuse_read(from, life, ticket, ForwardRefusal::NotLeader);
        }
        if let Some(peer) = self.peers.get_mut(from) {
            peer.asked = node.config.thrifty.then_some(node.replica.now);
        }
        let index = self.read_index(node);
        self.due |= self.reads.add_forwarded(node, (from, life, ticket), index);
    }

    /// Returns whether this node knows by itself everything that is chosen: it holds a lease, the slots of earlier
    /// ballots are chosen, and no change of the voters is under way.
    pub(crate) fn knows_all(&self, node: &Node) -> bool {
        self.changes.under_way(node.chosen()).is_none() && self.lease.is_held(node)
    }

    /// Returns the index of a read that begins now. It covers the slots of earlier ballots: before they are chosen,
    /// the leader does not know which entries are.
    fn read_index(&self, node: &Node) -> LogIndex {
        if planted!(node, ReadBeforeRecovery) {
            return node.chosen();
        }
        node.chosen().max(self.changes.recovered)
    }

    /// Refuses all reads at the end of the leadership.
    pub(crate) fn end_reads(&mut self, node: &mut Node) {
        self.reads.refuse_all(node);
    }

    // Fast rounds.

    /// Opens the slots beyond the leader's own proposals, when the slots of earlier ballots are chosen and a fast
    /// quorum has answered. This needs no other phase 1: that of this ballot covers these slots, too.
    fn open_fast(&mut self, node: &mut Node) {
        let known = self.changes.under_way(node.chosen()).is_none() && self.changes.stop.is_none();
        if !known || !self.fast.may_open(node) {
            return;
        }
        node.seal(self.ballot);
        let first = node.replica.log.last().next();
        open_slots(node, first);
        self.announce = true;
        self.fast.begin(first);
        node.replica.report_event(PaxosEvent::FastOpened { first });
    }

    /// Decides slots after new votes, where the fast ballot can choose nothing any more.
    pub(crate) fn on_votes(&mut self, node: &mut Node, slots: &[LogIndex]) {
        let recovered = self.fast.on_votes(node, slots);
        self.send_recovered(&recovered);
    }

    /// Begins the time-out of the slots that are open and undecided.
    pub(crate) fn watch_open(&mut self, node: &Node) {
        if node.fast.is_open() {
            self.fast.watch(node, self.peers.last_acked());
        }
    }

    /// Decides the open slots whose time-out has ended.
    pub(crate) fn decide_late(&mut self, node: &mut Node) {
        let recovered = self.fast.tick(node, self.peers.last_acked());
        self.send_recovered(&recovered);
    }

    /// Returns why the leader should return to classic rounds, if it should. Called with each heartbeat.
    pub(crate) fn reason_to_end_fast(&mut self, node: &mut Node) -> Option<&'static str> {
        self.fast.reason_to_end(node, &self.peers)
    }

    /// Sends the proposals of recovered slots, which were passed over until now.
    fn send_recovered(&mut self, recovered: &Recovered) {
        let Some(first) = recovered.first else { return };
        self.uncommitted += recovered.bytes;
        for peer in self.peers.iter_mut() {
            peer.go_back(first);
        }
        self.due = true;
    }

    // The end of a leadership.

    /// Asks another voter to take over. That voter prepares a higher ballot, and this node follows it like any other.
    /// The voter need not hold the whole log: phase 1 fetches missing entries.
    pub(crate) fn hand_over(&mut self, node: &mut Node, to: NodeId) {
        self.lease.give_up(node);
        node.has_handed_over = true;
        // Safe before any write: the successor asks for durable promises.
        node.send_now(to, Content::TakeOver);
    }

    // Time.

    /// Returns when [`tick`](Self::tick) has something to do.
    pub(crate) fn deadline(&self) -> Instant {
        let first = self.commit_due.into_iter().chain(self.fast.deadline());
        first.fold(self.heartbeat_due, Instant::min)
    }

    /// Fires the timers that are due; returns whether the heartbeat was among them.
    pub(crate) fn tick(&mut self, node: &Node) -> bool {
        let beats = node.replica.now >= self.heartbeat_due;
        if beats {
            self.heartbeat_due = node.replica.now + node.config.timing.heartbeat;
            self.beat = true;
            self.due = true;
            for peer in self.peers.iter_mut() {
                peer.retry(node.replica.now, node.config.timing.round);
            }
        }
        if self.commit_due.is_some_and(|due| node.replica.now >= due) {
            self.commit_due = None;
            self.commit_overdue = true;
            self.due = true;
        }
        beats
    }

    /// Checks the leader's own invariants.
    pub(crate) fn check(&self, node: &Node) {
        self.peers.iter().for_each(Peer::check);
        assert_eq!(self.ballot, node.promised, "a leader's ballot is promised");
        let open = node.fast.first_open();
        let end = open.map_or_else(|| node.replica.log.sealed(), LogIndex::previous);
        let all = planted!(node, GapNotFilled) || node.held.through() >= end;
        assert!(
            all,
            "a leader holds everything up to its end, or up to what is open"
        );
        let ahead = |peer: &Peer| open.is_none() && peer.acked.last() > node.replica.log.sealed();
        assert!(!self.peers.iter().any(ahead), "nobody has more");
    }
}
