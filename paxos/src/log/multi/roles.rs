//! The transitions between roles, one method each, and what leads to them: timers, elections and epochs.

use alloc::boxed::Box;

use synod_core::replicated_log::Entry;
// `Identified` provides `abstains` and `agree_on_cluster`. `ReplicaNode` provides `is_outpaced`.
// `StandingNode` provides `review_standing`.
use synod_core::replication::{
    Identified as _, LocalLog as _, ReplicaNode as _, RoleDemand, StandingNode as _,
};
use synod_core::{NodeId, ReplicatedLog as _, Role as Part};

use super::{MultiPaxos, Role, offers};
use crate::Ballot;
use crate::log::elect::Phase;
use crate::log::follower::Follower;
use crate::log::leader::Leader;
use crate::log::message::Content;
use crate::log::node::Node;
use crate::log::prepare::Candidate;
use crate::log::removal::Removal;
use crate::log::{Epoch, PaxosEvent, delivery};

impl MultiPaxos {
    /// Ends a leadership, if there is one. This comes before the promise of another ballot, because the leader's open
    /// proposals belong to its own.
    fn step_down(&mut self) {
        if let Role::Leader(leader) = &mut self.role {
            let node = &mut self.node;
            // The open proposals are written like all others. After a crash at this point the log would be the same.
            node.seal(leader.ballot);
            leader.end_reads(node);
            node.replica.pipeline.leader_contact(node.replica.now);
        }
    }

    /// Follows the proposer of the promised ballot. `leader` is known once that node leads.
    pub(super) fn become_follower(&mut self, leader: Option<NodeId>, why: &'static str) {
        self.step_down();
        let node = &mut self.node;
        if leader != node.replica.leader {
            node.replica.abandon_forwards();
        }
        node.replica.leader = leader;
        if let Some(leader) = leader {
            node.agree_on_cluster();
            delivery::limit_pending(node);
            let through = node.replica.log.last();
            if core::mem::take(&mut node.has_handed_over)
                && node.replica.pipeline.proposals.any_pending()
            {
                // Phase 1 may have missed these proposals, and an idle leader would leave their slots undecided.
                // Safe before any write: a request promises nothing.
                node.send_now(leader, Content::Fill { through });
            }
        }
        let before = match &self.role {
            Role::Follower(follower) => Some(follower),
            Role::Candidate(_) | Role::Leader(_) => None,
        };
        self.role = Role::Follower(Follower::after(before));
        let part = if node.is_voter() {
            Part::Follower
        } else {
            Part::Learner
        };
        node.report_role(part, why);
    }

    /// Promises a higher ballot of another node.
    pub(super) fn follow(&mut self, ballot: Ballot, why: &'static str) {
        self.step_down();
        self.node.promise(ballot);
        self.election.on_higher_ballot(ballot);
        self.become_follower(None, why);
    }

    /// Prepares a ballot of this node (phase 1).
    fn become_candidate(&mut self, why: &'static str) {
        let ballot = self.election.next_ballot(&self.node);
        self.step_down();
        let node = &mut self.node;
        if ballot.round > Ballot::LAST_ROUND {
            // A promise of this ballot would make the storage unreadable.
            let evidence =
                alloc::format!("{ballot} is beyond the last round, which a peer has named");
            return node.replica.fail_stop("a round is at most 2^62", evidence);
        }
        node.replica.abandon_forwards();
        node.replica.leader = None;
        node.promise(ballot);
        let after = node.chosen();
        node.replica
            .report_event(PaxosEvent::Preparing { ballot, after });
        if let Some(candidate) = Candidate::new(node, ballot) {
            self.role = Role::Candidate(candidate);
            node.report_role(Part::Candidate, why);
        }
        self.drain_notes();
    }

    /// Leads, if phase 1 is complete.
    pub(super) fn lead_if_done(&mut self) {
        let node = &mut self.node;
        let Role::Candidate(candidate) = &mut self.role else {
            return;
        };
        if self.epoch != node.epoch() || !candidate.is_done(node) {
            // Promises of an epoch that has just ended do not count in the next one.
            return;
        }
        let (ballot, found) = (candidate.ballot, candidate.finish(node));
        node.replica.leader = Some(node.id());
        node.agree_on_cluster();
        delivery::limit_pending(node);
        self.role = Role::Leader(Box::new(Leader::new(node, ballot, found)));
        #[cfg(feature = "planted")]
        if crate::log::planted::planted!(node, ChosenGoesBack) {
            let replica = &mut node.replica;
            synod_core::replication::planted::forget_commit(&mut replica.pipeline, &replica.log);
        }
        node.report_role(Part::Leader, "a quorum has promised its ballot");
        self.node.replica.pipeline.mark_work();
    }

    /// Prepares a ballot, if this node may lead and no lease excludes it.
    pub(crate) fn take_over(&mut self, why: &'static str) {
        let node = &self.node;
        if node.is_voter() && !node.abstains() && !self.leases.exclude(node, node.id()) {
            self.become_candidate(why);
        }
    }

    /// Changes the role, or checks the ballot, if an older copy of a storage requires it.
    #[inline]
    pub(super) fn review_standing(&mut self) {
        let heartbeat = self.node.config.timing.heartbeat;
        match (self.node.review_standing(heartbeat), &mut self.role) {
            (None, Role::Leader(leader)) => leader.check_ballot(&mut self.node),
            (None, _) => {}
            // The copy may have forgotten a promise, so it rejoins only in a higher ballot. Phase 1
            // of that ballot, without the copy, finds every chosen value (Paxos Made Simple §2.2).
            (Some(RoleDemand::Reelect(why)), Role::Leader(_)) => self.take_over(why),
            (Some(RoleDemand::Withdraw(why) | RoleDemand::Reelect(why)), _) => {
                self.become_follower(None, why);
            }
        }
    }

    // Time.

    /// Fires the timers that are due.
    pub(super) fn on_tick(&mut self) {
        let node = &mut self.node;
        delivery::tick(node);
        self.quorum_reads.tick(node);
        self.removal.tick(node);
        if !matches!(self.role, Role::Leader(_)) {
            delivery::expire_orphaned_proposals(node);
        }
        match &mut self.role {
            Role::Leader(leader) => {
                if leader.tick(node)
                    && let Some(why) = leader.reason_to_end_fast(node)
                {
                    // Open slots stay open until the leadership ends, so classic rounds need another ballot.
                    node.fast
                        .pause
                        .begin(node.replica.now, node.config.timing.round);
                    self.take_over(why);
                } else {
                    leader.decide_late(node);
                }
            }
            Role::Follower(follower) => follower.tick(node),
            Role::Candidate(_) => {}
        }

        if let Role::Leader(leader) = &mut self.role
            && is_outpaced(leader, &mut self.node)
            && let Some(to) = self.successor()
        {
            // A refusal changes nothing, and the next heartbeat tries again.
            _ = self.transfer(self.node.replica.now, to);
        }

        offers::resend(&mut self.node, &mut self.role);
        if self.node.is_voter() && self.node.replica.now >= self.election.ends {
            self.node.store_fast_choices();
            self.end_round();
        }
    }

    // Elections.

    /// Ends an election round: this node takes over, stops leading or following, or keeps its role.
    fn end_round(&mut self) {
        let stuck = match &mut self.role {
            Role::Candidate(candidate) => candidate.is_stuck(&self.node),
            Role::Follower(_) | Role::Leader(_) => false,
        };
        let phase = match &self.role {
            Role::Candidate(_) if stuck => Phase::None,
            Role::Follower(_) => Phase::None,
            Role::Candidate(_) => Phase::One,
            Role::Leader(_) => Phase::Two,
        };
        // A stuck candidate is not content, so that other nodes take over. Another ballot of its own would be stuck,
        // too.
        let free = !stuck && !self.leases.exclude(&self.node, self.node.id());
        let node = &self.node;
        let takes_over = if self.election.end_round(node, phase) {
            !self.election.yields(node, phase) && free
        } else {
            self.election.stop_yielding();
            false
        };
        if takes_over {
            self.take_over(match phase {
                Phase::Two if self.election.content => {
                    "a member that hears no leader has promised a higher ballot"
                }
                Phase::Two | Phase::One | Phase::None => "nobody leads whom it hears",
            });
        } else if self.election.has_given_up() {
            match &self.role {
                Role::Leader(_) => self.become_follower(None, "lost touch with a quorum"),
                Role::Follower(_) if self.node.replica.leader.is_some() => {
                    self.become_follower(None, "heard of no leader in time");
                }
                Role::Follower(_) | Role::Candidate(_) => {}
            }
        }
        self.hand_over_by_priority(phase);
        self.election.begin_round(&mut self.node);
        if let Role::Candidate(candidate) = &mut self.role
            && !takes_over
        {
            // A request or its answer was lost.
            candidate.ask_all(&mut self.node);
            self.lead_if_done();
        }
    }

    /// Hands the leadership over to a voter of higher priority, if one is ready.
    fn hand_over_by_priority(&mut self, phase: Phase) {
        let node = &mut self.node;
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let (least, peers) = (node.chosen().max(leader.changes.recovered), &leader.peers);
        let is_ready = |id| {
            let peer = peers.get(id);
            let held = peer
                .filter(|peer| peer.linked)
                .map(|peer| peer.acked.through());
            held.is_some_and(|held| held >= least && node.replica.reports.lag(id, held) == 0)
        };
        if let Some(to) = self.election.preferred_leader(node, phase, is_ready) {
            leader.hand_over(node, to);
        }
    }

    // Epochs.

    /// Fetches what is chosen, after a message from a later epoch: the stop-sign of this epoch is chosen. No node can
    /// prepare or propose anything in this epoch any more.
    pub(super) fn on_later_epoch(&mut self, from: NodeId, epoch: Epoch) {
        match &self.role {
            Role::Leader(_) | Role::Candidate(_) => {
                self.become_follower(None, "others are in a later configuration");
            }
            Role::Follower(_) => {}
        }
        if let Role::Follower(follower) = &mut self.role {
            follower.on_later_epoch(&mut self.node, from, epoch);
        }
    }

    /// Follows configurations that have come into force. Called after nearly every input, and nearly always without
    /// any.
    #[inline(always)]
    pub(crate) fn follow_configuration(&mut self) {
        if self.node.replica.stopped {
            return;
        }
        if self.node.epoch() != self.epoch {
            return self.enter_epoch();
        }
        if let Role::Leader(leader) = &mut self.role {
            leader.follow_changes(&mut self.node);
            // That counts votes, and so may choose a stop-sign. A ballot belongs to one epoch
            // (Stoppable Paxos; rule 2 of `stop.rs`), so it must end before the next input. (Test
            // `a_ballot_ends_with_the_input_that_chooses_its_stop_sign`.)
            if self.node.epoch() != self.epoch && !self.node.replica.stopped {
                self.enter_epoch();
            }
        }
    }

    /// Enters the next epoch: the voters have changed.
    ///
    /// A leader of the last epoch prepares a new ballot in the next one. To continue with its old ballot, without
    /// phase 1, would be safe only after a stop-sign that this ballot has proposed first: then no node can have voted
    /// in the next epoch before this node knows that the stop-sign is chosen. But a stop-sign that the leader has
    /// found may have been known to be chosen earlier, and other nodes may have chosen entries after it. Moreover,
    /// the next voters have promised the old ballot nothing.
    #[cold]
    #[inline(never)]
    fn enter_epoch(&mut self) {
        self.epoch = self.node.epoch();
        self.leases.leave_epoch();
        self.removal = Removal::new(&self.node);
        let successor = self.successor();
        let mut continues = false;
        match &mut self.role {
            Role::Leader(leader) => {
                leader.announce_stop(&mut self.node);
                continues = true;
            }
            Role::Candidate(_) => continues = true,
            Role::Follower(_) => {}
        }
        self.election.enter_epoch(&mut self.node);
        if continues && self.node.is_voter() {
            return self.become_candidate("goes on in the next configuration");
        }
        self.become_follower(None, "the voters have changed");
        if let Some(to) = successor {
            // Safe before any write: the successor asks for durable promises. If this message is lost, the voters'
            // next election finds a leader.
            self.node.send_now(to, Content::TakeOver);
        }
    }
}

/// Returns whether a quorum is much faster than the disk of this leader, which holds unwritten
/// entries in memory and does not deliver them.
fn is_outpaced(leader: &mut Leader, node: &mut Node) -> bool {
    const LIMIT_ROUNDS: u32 = 12;
    let limit = node.config.timing.round.saturating_mul(LIMIT_ROUNDS);
    node.is_outpaced(limit, |node| {
        let next = node.replica.log.last().next();
        if node.fast.is_open() {
            leader.fill(node, next);
        } else {
            leader.fill_with(node, next, &Entry::blank());
        }
    })
}
