//! The leader: proposes an epoch (discovery), brings a quorum to its history (synchronisation), and then replicates
//! proposals (broadcast).

use alloc::vec::Vec;

use bytes::Bytes;
use synod_core::machine::Ticket;
use synod_core::replicated_log::{Entry, EntryKind, LogPosition};
// `LeaderLogNode` provides `config_changed` and `write_open`. `ServingNode` provides `refuse_read`.
// `StandingNode` provides `note_acknowledged`.
use synod_core::replication::{
    LeaderLogNode as _, ReadRounds, Round, ServingNode as _, StandingNode as _, spend_forwarded,
};
use synod_core::{Instant, LogIndex, NodeId, Refusal};

use crate::follower::Stays;
use crate::learner::{Join, Learner};
use crate::message::{Content, ForwardOutcome, ForwardRefusal};
use crate::node::Node;
use crate::planted::planted;
use crate::{Epoch, Membership, Session};

mod discovery;
mod learners;
mod proposals;
mod reads;
mod replicate;
mod synchronisation;
mod transfer;

pub(crate) use discovery::{check_epoch, on_relinked};
use learners::Learners;
use proposals::{Proposals, VoterChange};
use replicate::Update;
pub(crate) use transfer::Transfer;

/// The state of a node that was elected.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Leader {
    phase: Phase,
    /// The epoch that the leader has proposed. `None` until a quorum has named the epochs that it has accepted.
    epoch: Option<Epoch>,
    /// The end of the leader's history when it was elected. No voter of its election quorum may have a longer history.
    history_end: (Epoch, LogPosition),
    /// Whether the leader's own acceptance of the epoch is durable.
    has_accepted: bool,
    /// Whether the initial history of the epoch, and after it the epoch, are durable on the leader.
    has_entered: bool,
    pub(crate) learners: Learners,
    pub(crate) proposals: Proposals,
    reads: ReadRounds,
    /// The time of the election or of the last aborted transfer, or at which a quorum was last
    /// heard before a link ended.
    since: Instant,
    next_heartbeat: Instant,
    /// Whether the next flush sends heartbeats to idle learners.
    heartbeat_due: bool,
    /// The time at which the learners are told of the commit index, unless a proposal carries it earlier.
    announce_commit_at: Option<Instant>,
    /// Whether the next flush tells the learners of the commit index.
    commit_due: bool,
    /// Whether the next flush may have something to write or to send.
    flush_due: bool,
    voter_change: Option<VoterChange>,
    pub(crate) transfer: Option<Transfer>,
    /// The leader that has nominated this node, and the session with it, until a quorum has joined.
    pub(crate) predecessor: Option<(NodeId, Session)>,
}

/// The phases of a leadership (Zab §IV).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Phase {
    Discovery,
    Synchronisation,
    Broadcast,
}

impl Leader {
    /// A leader that was just elected, with the nodes that have asked to follow it.
    pub(crate) fn new(node: &Node, joins: Vec<Join>) -> Self {
        let now = node.replica.now;
        Self {
            phase: Phase::Discovery,
            epoch: None,
            history_end: node.history_end(),
            has_accepted: false,
            has_entered: false,
            learners: Learners::new(node, joins),
            proposals: Proposals::default(),
            reads: ReadRounds::default(),
            since: now,
            next_heartbeat: now + node.config.timing.heartbeat,
            heartbeat_due: false,
            announce_commit_at: None,
            commit_due: false,
            flush_due: true,
            voter_change: None,
            transfer: None,
            predecessor: None,
        }
    }

    /// Whether a quorum has the initial history of the epoch. The leader may propose only after that.
    pub(crate) const fn is_established(&self) -> bool {
        matches!(self.phase, Phase::Broadcast)
    }

    /// Removes a learner that has left or whose link has changed. The learner joins again if it still follows.
    pub(crate) fn remove_learner(&mut self, node: &Node, id: NodeId) {
        self.reads.queue.forget(id);
        self.learners.remove(node, id);
    }

    /// Records that a learner is alive while it sends a large message: its answers wait for the end of that message.
    pub(crate) fn on_receiving(&mut self, node: &Node, from: NodeId) {
        if let Some(learner) = self.learners.get_mut(from) {
            learner.heard = node.replica.now;
        }
    }

    // Proposals.

    /// Appends an entry, or returns it with the reason why the leader cannot.
    pub(crate) fn propose(
        &mut self,
        node: &mut Node,
        entry: Entry,
    ) -> Result<LogIndex, (Refusal, Entry)> {
        if !self.is_established() || self.transfer.is_some() {
            return Err((Refusal::NoLeader, entry));
        }
        if let Err(refusal) = self.proposals.admit(node, &entry) {
            return Err((refusal, entry));
        }
        self.flush_due = true;
        Ok(self.proposals.append(node, entry))
    }

    /// Appends all the commands that a follower has forwarded in one message, or none.
    pub(crate) fn on_request(
        &mut self,
        node: &mut Node,
        from: NodeId,
        session: Session,
        first: Ticket,
        commands: Vec<Bytes>,
    ) {
        if self.learners.hear(node, from, session).is_none() {
            return;
        }
        let count = u32::try_from(commands.len()).unwrap_or(u32::MAX);
        let accepted = self.propose_forwarded(node, commands);
        if let (Ok(_), Some(learner)) = (&accepted, self.learners.get_mut(from)) {
            learner.last_forwarded = Some(node.replica.log.last());
        }
        let outcome = accepted.map_or_else(ForwardOutcome::Refused, ForwardOutcome::Accepted);
        // Safe before any write: the answer names the index of the entry and does not say that it is committed. Sent
        // earlier than the entry, so that the answer arrives before the commit.
        node.send_now(
            from,
            Content::RequestReply {
                session,
                first,
                count,
                outcome,
            },
        );
    }

    fn propose_forwarded(
        &mut self,
        node: &mut Node,
        commands: Vec<Bytes>,
    ) -> Result<LogIndex, ForwardRefusal> {
        if !self.is_established() || self.transfer.is_some() {
            return Err(ForwardRefusal::NotLeader);
        }
        let admitted = self.proposals.admit_forwarded(node, &commands);
        // A refusal may require another epoch, which begins at the next flush.
        self.flush_due |= self.proposals.is_epoch_too_short();
        admitted?;
        spend_forwarded(&mut node.replica.allowance, &commands)?;
        let index = node.replica.log.last().next();
        for command in commands {
            self.flush_due = true;
            self.proposals.append(node, Entry::command(command));
        }
        Ok(index)
    }

    /// Proposes a configuration. Until it is committed, decisions need quorums of the old one and of the new one.
    pub(crate) fn reconfigure(
        &mut self,
        node: &mut Node,
        membership: Membership,
    ) -> Result<LogIndex, Refusal> {
        let entry = Entry {
            kind: EntryKind::Config,
            payload: membership.to_bytes(),
        };
        let index = self.propose(node, entry).map_err(|(refusal, _)| refusal)?;
        node.replica.configs.push(index, membership);
        node.config_changed();
        self.learners.find_slots(node);
        Ok(index)
    }

    // Commits.

    /// Records that a follower's log is durable up to `last`.
    pub(crate) fn on_ack(
        &mut self,
        node: &mut Node,
        from: NodeId,
        session: Session,
        last: LogIndex,
        round: Round,
    ) {
        let Some(learner) = self.learners.hear(node, from, session) else {
            return;
        };
        if round > learner.round_sent || (learner.counts() && last >= learner.next) {
            // The follower acknowledges more than it was sent.
            return node.replica.drop_message();
        }
        learner.window.answered(node.replica.now, round);
        learner.window.stored(node.replica.now, last);
        learner.round_acked = learner.round_acked.max(round);
        if planted!(node, OldAckCounted) && !learner.counts() {
            learner.matched = last.min(node.replica.log.last());
            learner.next = learner.next.max(learner.matched.next());
        }
        learner.acknowledged(last);
        if learner.counts() {
            node.note_acknowledged(from, last);
        }
        self.flush_due |= learner.next <= node.replica.log.last();
        if last > node.replica.pipeline.commit() {
            self.advance_commit(node);
        } else {
            reads::confirm(&mut self.reads, node, &self.learners);
        }
    }

    /// Commits the entries that a quorum holds, proposals of earlier epochs included: an established leader and its
    /// quorum have all of them. The leader counts its own durable entries only.
    pub(crate) fn advance_commit(&mut self, node: &mut Node) {
        if !self.is_established() {
            return;
        }
        let own = if planted!(node, CountUnwritten) {
            node.replica.log.last().0
        } else {
            node.replica.log.durable().0
        };
        let matched = |learner: &Learner| learner.matched.0;
        let index = LogIndex(self.learners.reached_by_quorum(node, own, matched));
        #[cfg(feature = "planted")]
        let index = self.learners.matched_by_planted_rule(node, own, index);
        let index = self.hold_voter_change(node, index);
        let commit = node.replica.pipeline.commit();
        if index > commit {
            self.proposals.committed(node, commit, index);
            if node.commit_to(index) {
                // A configuration is committed, and its voters decide alone from here on. The followers are told at
                // once: a follower that does not know would ask the old voters forever, and these may be switched off
                // now.
                self.learners.find_slots(node);
                self.voter_change = None;
                self.commit_due = true;
                self.flush_due = true;
                // The new voters may hold later entries already, and no further acknowledgement need come.
                self.advance_commit(node);
            }
            if self.announce_commit_at.is_none() {
                let delay = node.config.timing.commit_delay;
                self.announce_commit_at = Some(node.replica.now + delay);
            }
            self.flush_due |= self.learners.has_observers();
            // A caller waits for a forwarded command, so its commit does not wait for `commit_delay`.
            self.flush_due |= self.learners.iter().any(|it| it.last_forwarded.is_some());
        }
        reads::confirm(&mut self.reads, node, &self.learners);
    }

    /// Returns the index up to which this node may commit, if a quorum holds everything up to `index`.
    ///
    /// An operator who sees the new voters committed may switch the old ones off, and a new voter that does not know of
    /// the commit would ask the old ones forever. So the leader first tells the followers that the configuration is
    /// committed, together with a blank entry after it. A follower writes both before it acknowledges the entry. The
    /// leader commits the configuration itself after a quorum of the new voters has acknowledged that entry.
    fn hold_voter_change(&mut self, node: &mut Node, index: LogIndex) -> LogIndex {
        let Some(config) = node.voters_under_way().filter(|config| *config <= index) else {
            return index;
        };
        let room = self.proposals.room(node);
        match self.voter_change {
            Some(change) if change.witness <= index => return index,
            Some(_) => {}
            None if room > 0 => {
                // Written before the blank entry: this node counts among the voters that know of the commit.
                node.hold(config);
                let witness = self.proposals.append(node, Entry::blank());
                self.flush_due = true;
                self.voter_change = Some(VoterChange { config, witness });
            }
            // The blank entry does not fit into this epoch. The next flush begins another one.
            None => self.flush_due = true,
        }
        config.previous()
    }

    /// Returns the commit index that the followers are told.
    fn announced_commit(&self, node: &Node) -> LogIndex {
        let commit = node.replica.pipeline.commit();
        self.voter_change
            .map_or(commit, |change| change.config.max(commit))
    }

    // Reads.

    /// Returns the index that a read must see. An earlier leader may have committed the whole initial history, even if
    /// this leader still holds back a change of the voters in it.
    fn read_index(&self, node: &Node) -> LogIndex {
        self.announced_commit(node).max(self.proposals.base())
    }

    /// Starts a linearizable read of this node's application. The leader must be established.
    pub(crate) fn read(&mut self, node: &Node, ticket: Ticket) {
        self.reads.add(ticket, self.read_index(node));
        self.flush_due = true;
    }

    /// Starts a linearizable read that a follower has forwarded.
    pub(crate) fn on_read(
        &mut self,
        node: &mut Node,
        from: NodeId,
        session: Session,
        ticket: Ticket,
    ) {
        if self.learners.hear(node, from, session).is_none() {
            return;
        }
        if !self.is_established() {
            return node.refuse_read(from, session.0, ticket, ForwardRefusal::NotLeader);
        }

        let read = (from, session.0, ticket);
        let index = self.read_index(node);
        self.flush_due |= self.reads.add_forwarded(node, read, index);
    }

    // Replication.

    /// Writes the new entries, and sends to each learner what it lacks.
    pub(crate) fn flush(&mut self, node: &mut Node) -> Stays {
        if !self.flush_due && self.transfer.is_none() {
            return Ok(());
        }
        self.replicate(node)
    }

    #[inline(never)]
    fn replicate(&mut self, node: &mut Node) -> Stays {
        self.flush_due = false;
        node.write_open(self.proposals.stamp);
        let measures = |learner: &Learner| learner.window.wants_round(learner.bytes_on_link());
        if self.reads.round_wanted || self.heartbeat_due && self.learners.iter().any(measures) {
            // While bytes are in flight, a round also measures how late heartbeats arrive.
            self.reads.begin_round();
            // A leader that is a quorum by itself needs no answers.
            reads::confirm(&mut self.reads, node, &self.learners);
        }
        let update = self.update(node);
        for learner in self.learners.iter_mut() {
            learner.replicate(node, &update);
        }
        // The timer of a commit that all know would announce the next one too early.
        let is_told = |it: &Learner| it.commit_sent >= update.commit;
        self.announce_commit_at
            .take_if(|_| self.learners.iter().all(is_told));
        self.commit_due = false;
        self.heartbeat_due = false;
        self.dismiss_removed(node);
        self.abort_failed_transfer(node);
        if !self.is_established() {
            return Ok(());
        }
        if node.change_under_way().is_none() && !node.is_voter() {
            return Err("it votes no more");
        }
        if self.proposals.needs_epoch(node) {
            self.begin_next_epoch(node);
        } else if let Some(transfer) = &mut self.transfer {
            transfer.advance(node, &self.learners);
        }
        Ok(())
    }

    fn abort_failed_transfer(&mut self, node: &mut Node) {
        let has_failed = |transfer: &mut Transfer| !transfer.is_viable(&self.learners);
        let Some(transfer) = self.transfer.take_if(has_failed) else {
            return;
        };
        if transfer.is_nominated {
            // The quorum may depend on the successor, which has left and needs time to join again.
            self.since = node.replica.now;
        }
        if let Some(successor) = transfer.abort(node, &self.learners) {
            self.remove_learner(node, successor);
        }
    }

    fn update(&self, node: &Node) -> Update {
        Update {
            stamp: self.proposals.stamp,
            commit: self.announced_commit(node),
            round: self.reads.round,
            has_reads: !self.reads.queue.is_empty(),
            is_heartbeat: self.heartbeat_due,
            announces_commit: self.commit_due || self.transfer.is_some(),
            holds_voter_change: self.voter_change.is_some(),
        }
    }

    /// Ends the sessions of the learners that were removed from the cluster, once each was sent the configuration.
    fn dismiss_removed(&mut self, node: &mut Node) {
        for (id, session) in self.learners.removed(node) {
            // Safe before any write: the learner only looks for a leader again.
            node.send_now(id, Content::Leave { session });
            self.remove_learner(node, id);
        }
    }

    // Time.

    pub(crate) fn deadline(&self) -> Instant {
        let transfer = self.transfer.map(|transfer| transfer.until);
        let others = self.announce_commit_at.into_iter().chain(transfer);
        others.fold(self.next_heartbeat, Instant::min)
    }

    /// Schedules heartbeats and commit messages that are due. Returns an error if the leader must resign.
    pub(crate) fn tick(&mut self, node: &mut Node) -> Stays {
        let timing = &node.config.timing;
        let now = node.replica.now;
        if now >= self.next_heartbeat {
            self.next_heartbeat = now + timing.heartbeat;
            self.heartbeat_due = true;
            self.flush_due = true;
            for learner in self.learners.iter_mut() {
                learner.stalled = false;
            }
        }
        if self.announce_commit_at.is_some_and(|at| now >= at) {
            self.announce_commit_at = None;
            self.commit_due = true;
            self.flush_due = true;
        }
        if let Some(transfer) = &mut self.transfer {
            transfer.tick(node, &self.learners);
        }
        if timing.sync_limit.is_zero() {
            return Ok(());
        }
        self.check_quorum(node)?;
        self.check_disk(node)
    }

    /// Ends the leadership. The proposals stay in the log, and the learners look for another leader.
    pub(crate) fn resign(&mut self, node: &mut Node) {
        node.write_open(self.proposals.stamp);
        node.note_written(None);
        self.reads.refuse_all(node);
        for learner in self.learners.iter() {
            let session = learner.session;
            // Safe before any write: the learner only looks for a leader again.
            node.send_now(learner.id, Content::Leave { session });
        }
        if self.is_established() {
            node.replica.pipeline.leader_contact(node.replica.now);
        }
    }

    /// Checks the leader's own invariants.
    pub(crate) fn check(&self, node: &Node) {
        self.learners.iter().for_each(Learner::check);
        let end = node.replica.log.last().next();
        assert!(
            self.learners.iter().all(|learner| learner.next <= end),
            "a learner was sent no more than the leader has"
        );
        assert!(
            !self.is_established() || node.current == node.accepted,
            "an established leader has entered its epoch"
        );
    }
}
