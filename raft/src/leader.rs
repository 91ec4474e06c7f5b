//! The leader (Raft §5.3, §5.4): accepts commands, replicates them, and commits entries that a quorum has on disk.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use synod_core::machine::Ticket;
use synod_core::replicated_log::{Entry, EntryKind};
// `LeaderLogNode` provides `config_changed`. `ServingNode` provides `check_forwarded` and
// `check_room`.
use synod_core::replication::{LeaderLogNode as _, ReadRounds, ServingNode as _, spend_forwarded};
use synod_core::{Instant, LogIndex, NodeId, Refusal};

use crate::message::{Content, ForwardOutcome, ForwardRefusal};
use crate::node::Node;
use crate::planted::planted;
use crate::progress::{Mode, Peer};
use crate::{Membership, Round};
use changes::Changes;
use lease::Lease;
use quiescence::Quiescence;
pub(crate) use read::read_index;
use snapshots::SnapshotBudget;

mod changes;
mod lease;
mod priority;
pub(crate) mod quiescence;
mod read;
mod replicate;
mod snapshots;
mod transfer;
mod voters;

/// The state of a leader.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Leader {
    /// The entry that opened the term. Earlier entries are committed only together with it (Raft §5.4.2).
    pub(crate) opened: LogIndex,
    pub(crate) peers: Vec<Peer>,
    /// For each member of the replication quorums, in their order: its index in `peers`, or `None` for this node.
    slots: Vec<Option<usize>>,
    /// The last proposal that each node has forwarded, and the start of the node that sent it. Kept after the node is
    /// removed: a repeated message may arrive after the removal, or after the node has returned.
    forwarded: BTreeMap<NodeId, (u64, Ticket)>,
    pub(crate) reads: ReadRounds,
    pub(crate) changes: Changes,
    pub(crate) quiescence: Quiescence,
    pub(crate) lease: Lease,
    snapshots: SnapshotBudget,
    heartbeat_at: Instant,
    /// Whether a heartbeat is due to each peer that was sent nothing lately.
    heartbeat_due: bool,
    /// When the followers are told of the latest commit in a message of its own, unless an append carries it earlier.
    commit_at: Option<Instant>,
    commit_due: bool,
    /// Whether the next flush has something to write or may have something to send. Most acknowledgements cause
    /// neither, and then the flush skips the pass over all peers.
    replication_due: bool,
    /// The size of the proposals that are not committed, in bytes.
    pub(crate) uncommitted: usize,
}

impl Leader {
    /// Opens a term whose election this node has won.
    pub(crate) fn new(node: &mut Node) -> Self {
        let uncommitted = node
            .replica
            .log
            .weight(node.replica.pipeline.commit(), node.replica.log.last());
        let next = node.replica.log.last().next();
        let opened = node.replica.log.open(node.term.stamp(), Entry::blank());
        let mut leader = Self {
            opened,
            peers: Vec::new(),
            slots: Vec::new(),
            forwarded: BTreeMap::new(),
            reads: ReadRounds::default(),
            changes: Changes::default(),
            quiescence: Quiescence::Busy,
            lease: Lease::default(),
            snapshots: SnapshotBudget::new(node),
            heartbeat_at: node.replica.now + node.config.timing.heartbeat,
            heartbeat_due: true,
            commit_at: None,
            commit_due: false,
            replication_due: true,
            // The entry that opens a term ignores the limit. Otherwise a leader whose uncommitted entries have reached
            // the limit could never commit them.
            uncommitted: uncommitted + Entry::OVERHEAD,
        };
        leader.update_peers(node, next);
        leader
    }

    /// Adapts the peers to the current configuration. New peers are probed from `next` on.
    pub(crate) fn update_peers(&mut self, node: &Node, next: LogIndex) {
        let membership = node.membership();
        let others = membership.others(node.replica.id());
        self.peers.retain_mut(|peer| {
            let stays = others.binary_search(&peer.id).is_ok();
            let returns = stays && peer.removed_at.is_some();
            if !stays {
                // A removed peer still gets the log up to the entry that removes it, so that it learns of its removal.
                peer.removed_at.get_or_insert(next);
            }
            // A peer that returns may have another disk, so nothing is known of its log.
            !returns && !peer.can_be_forgotten()
        });
        let delay = node.config.heartbeat_delay();
        for id in others {
            if let Err(slot) = self.peers.binary_search_by_key(&id, |peer| peer.id) {
                let linked = node.replica.link_to(id).is_some();
                self.peers
                    .insert(slot, Peer::new((id, linked), next, node.replica.now, delay));
            }
        }
        self.find_slots(node);
    }

    /// Forgets the progress of a peer that has returned with another storage.
    #[cold]
    #[inline(never)]
    pub(crate) fn reset_peer(&mut self, node: &Node, id: NodeId) {
        let next = node.replica.log.last().next();
        let linked = node.replica.link_to(id).is_some();
        let delay = node.config.heartbeat_delay();
        if let Some(peer) = self.peer(id) {
            *peer = Peer::new((id, linked), next, node.replica.now, delay);
            self.replication_due = true;
        }
    }

    fn find_slots(&mut self, node: &Node) {
        let counted = node
            .membership()
            .phases()
            .map_or(&[][..], |phases| phases.replication().members());
        self.slots = counted
            .iter()
            .map(|voter| self.peers.binary_search_by_key(voter, |peer| peer.id).ok())
            .collect();
    }

    pub(crate) fn peer(&mut self, id: NodeId) -> Option<&mut Peer> {
        self.peers.iter_mut().find(|peer| peer.id == id)
    }

    // Proposals.

    /// Appends a command, or returns it with the reason for the refusal.
    #[inline]
    pub(crate) fn propose(
        &mut self,
        node: &mut Node,
        entry: Entry,
    ) -> Result<LogIndex, (Refusal, Entry)> {
        if self.changes.transfer.is_some() {
            return Err((Refusal::NoLeader, entry));
        }
        if let Err(refusal) = node.check_room(self.uncommitted, entry.weight()) {
            return Err((refusal, entry));
        }
        Ok(self.append(node, entry))
    }

    /// Appends an entry, whatever the limits are.
    #[inline(always)]
    fn append(&mut self, node: &mut Node, entry: Entry) -> LogIndex {
        self.uncommitted += entry.weight();
        self.replication_due = true;
        node.replica.log.open(node.term.stamp(), entry)
    }

    /// Appends the commands that a follower has forwarded: all of them or none.
    pub(crate) fn on_propose(
        &mut self,
        node: &mut Node,
        from: NodeId,
        life: u64,
        first: Ticket,
        commands: Vec<Bytes>,
    ) {
        let count = u32::try_from(commands.len()).unwrap_or(u32::MAX);
        let Some(last) = first.0.checked_add(u64::from(count).saturating_sub(1)) else {
            return node.replica.drop_message();
        };
        let seen = self.forwarded.get(&from);
        let outcome = if seen.is_some_and(|(l, seen)| *l == life && *seen >= first) {
            // The commands of a repeated message must not be appended twice, and the leader cannot tell a late message
            // from a repeated one.
            ForwardOutcome::Unknown
        } else {
            self.forwarded.insert(from, (life, Ticket(last)));
            let accepted = match self.peer(from) {
                Some(_) => self.accept(node, commands),
                None => Err(ForwardRefusal::NotLeader),
            };
            if let (Ok(_), Some(peer)) = (&accepted, self.peer(from)) {
                peer.last_forwarded = Some(node.replica.log.last());
            }
            accepted.map_or_else(ForwardOutcome::Refused, ForwardOutcome::Accepted)
        };
        // Safe before any write: the answer only names the index and the term of the first entry, and promises nothing.
        // It is sent earlier than the entry, so that it also arrives earlier than the commit.
        node.send_now(
            from,
            Content::ProposeReply {
                life,
                first,
                count,
                outcome,
            },
        );
    }

    fn accept(
        &mut self,
        node: &mut Node,
        commands: Vec<Bytes>,
    ) -> Result<LogIndex, ForwardRefusal> {
        if self.changes.transfer.is_some() {
            return Err(ForwardRefusal::NotLeader);
        }
        node.check_forwarded(self.uncommitted, &commands)?;
        spend_forwarded(&mut node.replica.allowance, &commands)?;
        let index = node.replica.log.last().next();
        for command in commands {
            self.append(node, Entry::command(command));
        }
        Ok(index)
    }

    /// Appends a configuration, which is in force at once. It ignores the limit on uncommitted bytes, or a leader under
    /// load could not leave a joint configuration.
    fn append_configuration(&mut self, node: &mut Node, membership: Membership) -> LogIndex {
        let entry = Entry {
            kind: EntryKind::Config,
            payload: membership.to_bytes(),
        };
        let index = self.append(node, entry);
        node.replica.configs.push(index, membership);
        node.config_changed();
        self.update_peers(node, index);
        index
    }

    // The commit index.

    /// Returns the highest value that a replication quorum has reached; `own` is the value of this node.
    fn held_by_quorum(&self, node: &Node, own: u64, of: impl Fn(&Peer) -> u64) -> u64 {
        let Some(phases) = node.membership().phases() else {
            return 0;
        };
        phases
            .replication()
            .highest_by(|position| match self.slots[position] {
                Some(slot) => of(&self.peers[slot]),
                None => own,
            })
    }

    /// Commits the entries that a replication quorum holds, if the last one is of this term. Entries of earlier terms
    /// are committed along with it, but never by counting (Raft §5.4.2, figure 8). This node counts only what is
    /// durable on its own disk.
    pub(crate) fn advance_commit(&mut self, node: &mut Node) {
        let own = if planted!(node, CountUnwritten) {
            node.replica.log.last().0
        } else {
            node.replica.log.durable().0
        };
        let mut index = LogIndex(self.held_by_quorum(node, own, |peer| peer.matched.0));
        if planted!(node, MajorityMinusOne) {
            index = LogIndex(
                self.peers
                    .iter()
                    .map(|peer| peer.matched.0)
                    .fold(own, u64::max),
            );
        }
        let learners_count = planted!(node, ChangeBug::LearnerCounted);
        if learners_count
            || planted!(node, ChangeBug::JointAsOneMajority) && node.membership().is_joint()
        {
            let voters = node.membership().voters();
            let counted = self
                .peers
                .iter()
                .filter(|peer| learners_count || voters.contains(&peer.id));
            let mut held: Vec<u64> = counted.map(|peer| peer.matched.0).chain([own]).collect();
            held.sort_unstable_by(|a, b| b.cmp(a));
            index = LogIndex(held[voters.len() / 2]);
        }
        if index > node.replica.pipeline.commit()
            && (node.replica.log.stamp_at(index) == Some(node.term.stamp())
                || planted!(node, CommitOldTermByCounting))
        {
            self.uncommitted -= node
                .replica
                .log
                .weight(node.replica.pipeline.commit(), index)
                .min(self.uncommitted);
            node.replica.pipeline.commit_to(index);
            self.changes.on_commit(node);
            // A follower that has forwarded a command does not wait for `commit_delay`. Any append
            // may carry the commit index (Raft §5.3), so this changes only when it is sent.
            self.replication_due |= self.peers.iter().any(|peer| peer.last_forwarded.is_some());
            if self.commit_at.is_none() {
                self.commit_at = Some(node.replica.now + node.config.timing.commit_delay);
            }
        }
        self.confirm_reads(node);
    }

    /// Answers the reads that a quorum has confirmed.
    #[inline]
    fn confirm_reads(&mut self, node: &mut Node) {
        if let Some(next) = self.reads.queue.next_round() {
            self.confirm_round(node, next);
        }
    }

    #[inline(never)]
    fn confirm_round(&mut self, node: &mut Node, next: Round) {
        if planted!(node, ReadUnconfirmed) {
            return self.reads.answer(node, Round(u64::MAX));
        }
        let own = self.reads.round.0;
        let round = Round(self.held_by_quorum(node, own, |peer| peer.round_acked.0));
        if round >= next {
            self.reads.answer(node, round);
        }
    }

    /// Whether this node knows without asking that it leads, and which entries are committed.
    pub(crate) fn holds_lease(&self, node: &Node) -> bool {
        // The leader needs no grant of its own: it stops leading before it votes.
        let until = self.held_by_quorum(node, u64::MAX, |peer| peer.leased_until.as_nanos());
        node.replica.now.as_nanos() < until && node.replica.pipeline.commit() >= self.opened
    }

    // Answers of the followers.

    /// Notes that a peer is alive: it is sending a long message, and its answers arrive only after that.
    pub(crate) fn on_receiving(&mut self, node: &Node, from: NodeId) {
        if let Some(peer) = self.peer(from) {
            peer.heard = node.replica.now;
        }
    }

    /// Handles an acknowledgement: the follower's log matches this one up to `matched`, and is durable up to there.
    pub(crate) fn on_appended(
        &mut self,
        node: &mut Node,
        from: NodeId,
        matched: LogIndex,
        round: Round,
    ) {
        let Some(slot) = self.record_answer(node, from, round) else {
            return;
        };
        if matched > node.replica.log.last() {
            // A correct follower acknowledges no entry that this leader does not have.
            return node.replica.drop_message();
        }
        let peer = &mut self.peers[slot];
        let advanced = peer.acknowledged(matched);
        peer.window.stored(node.replica.now, matched);
        match peer.mode {
            Mode::Probe { .. } if advanced || matched == peer.next.previous() => {
                peer.become_replicate();
            }
            Mode::Snapshot(sent) if matched >= sent.sender.id.index => peer.become_replicate(),
            Mode::Probe { .. } | Mode::Replicate | Mode::Snapshot { .. } => {}
        }
        // The peer may lack more entries, or may not know yet what is committed.
        self.replication_due |=
            peer.next <= node.replica.log.last() || !matches!(peer.mode, Mode::Replicate);
        if matched > node.replica.pipeline.commit() {
            self.advance_commit(node);
        } else {
            self.confirm_reads(node);
        }
    }

    /// Notes that a peer has answered, and returns its index in `peers`. Drops answers of other nodes, and answers to a
    /// round that was not sent.
    fn record_answer(&mut self, node: &mut Node, from: NodeId, round: Round) -> Option<usize> {
        let slot = self.peers.iter().position(|peer| peer.id == from);
        let Some(slot) = slot.filter(|slot| round <= self.peers[*slot].round_sent) else {
            node.replica.drop_message();
            return None;
        };
        let peer = &mut self.peers[slot];
        peer.heard = node.replica.now;
        peer.window.answered(node.replica.now, round);
        peer.round_acked = peer.round_acked.max(round);
        Some(slot)
    }

    // Time.

    pub(crate) fn deadline(&self) -> Instant {
        let transfer = self
            .changes
            .transfer
            .as_ref()
            .map(|transfer| transfer.until);
        [self.commit_at, transfer]
            .into_iter()
            .flatten()
            .fold(self.heartbeat_at, Instant::min)
    }

    /// Whether a quorum has answered within the longest election time-out. Otherwise the leader steps down, so that its
    /// clients look for another one (dissertation §6.2).
    pub(crate) fn has_quorum(&self, node: &Node) -> bool {
        let now = node.replica.now.as_nanos();
        let heard = Instant::from_nanos(self.held_by_quorum(node, now, |p| p.heard.as_nanos()));
        let mut limit = node.config.timing.election_max;
        if node.replica.pipeline.commit() < self.opened {
            // A follower that has not voted answers only after it has written the term.
            limit = node.replica.disk.allow(limit);
        }
        node.replica.now.since(heard) <= limit || limit.is_zero()
    }

    /// Marks the heartbeat and the announcement of a commit as due when their time has come.
    pub(crate) fn tick(&mut self, node: &Node) {
        if node.replica.now >= self.heartbeat_at {
            self.heartbeat_at = node.replica.now + node.config.timing.heartbeat;
            self.heartbeat_due = true;
            self.replication_due = true;
            self.snapshots = SnapshotBudget::new(node);
            for peer in &mut self.peers {
                if !node.config.timing.election_min.is_zero() {
                    peer.await_entry(node.replica.pipeline.commit(), node.replica.now);
                }
                // A probe or a snapshot chunk whose answer was lost is sent again.
                peer.retry(
                    node.replica.now,
                    node.config.timing.election_max.saturating_mul(2),
                );
            }
        }
        if self.commit_at.is_some_and(|due| node.replica.now >= due) {
            self.commit_at = None;
            self.commit_due = true;
            self.replication_due = true;
        }
    }

    /// Checks the leader's invariants.
    pub(crate) fn check(&self, node: &Node) {
        self.peers.iter().for_each(Peer::check);
        assert!(
            node.replica.log.last() >= self.opened,
            "a leader's log only grows (Raft §5.3)"
        );
        assert!(
            self.peers
                .iter()
                .all(|peer| peer.matched <= node.replica.log.last()),
            "no peer has acknowledged more than the leader has"
        );
    }
}
