//! What the application asks of a replica, and what the leader answers to forwarded requests.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{Members, Replica};
use crate::machine::{LoadId, LogIndex, Ticket, TicketRange};
use crate::replicated_log::{
    Entries, LogLoaded, PeerStatus, ReadLevel, Refusal, Rejected, Role, SnapshotMeta, Stamp, Status,
};
use crate::replication::{
    Forward, ForwardOutcome, ForwardRefusal, LocalLog, STATE_MACHINE_RULE, Unwrapped,
    state_machine_ahead,
};

impl<C: Members, M, D, N, L: LocalLog> Replica<C, M, D, N, L> {
    /// A rejection of a request, with the leader's id as a hint.
    #[must_use]
    pub const fn reject(&self, command: Option<Bytes>, refusal: Refusal) -> Rejected {
        Rejected {
            command,
            leader: self.leader,
            refusal,
        }
    }

    // Proposals.

    /// Rejects a command that this node cannot accept in any role.
    ///
    /// # Errors
    ///
    /// [`Rejected`], with the command.
    #[inline]
    pub fn admit(&self, command: Bytes) -> Result<Bytes, Rejected> {
        let (len, limit) = (command.len(), self.limits.command_bytes);
        let refusal = if self.stopped {
            Refusal::Stopped
        } else if len > limit {
            Refusal::TooLarge { len, limit }
        } else {
            return Ok(command);
        };
        Err(self.reject(Some(command), refusal))
    }

    /// Returns the ticket of a proposal that this leader has appended at `index`.
    #[inline]
    pub fn track_proposal(&mut self, index: LogIndex, stamp: Stamp) -> Ticket {
        let ticket = self.pipeline.next_proposal();
        self.pipeline.track_proposal(index, stamp, ticket);
        ticket
    }

    /// Forwards a command to the leader, if there is one and `may_forward`.
    ///
    /// # Errors
    ///
    /// [`Rejected`], with the command.
    pub fn forward(&mut self, command: Bytes, may_forward: bool) -> Result<Ticket, Rejected> {
        let limit = self.limits.uncommitted_bytes;
        let refusal = match self.leader {
            None => Refusal::NoLeader,
            Some(_) if !may_forward => Refusal::NotLeader,
            Some(leader) if self.link_to(leader).is_none() => Refusal::NoLeader,
            Some(_) if !self.forwards.fits(&command, limit) => Refusal::Busy {
                what: "the bytes of forwarded proposals",
                limit,
            },
            Some(_) => {
                let ticket = self.pipeline.next_proposal();
                self.forwards.propose(ticket, command);
                return Ok(ticket);
            }
        };
        Err(self.reject(Some(command), refusal))
    }

    // Reads.

    /// Schedules a read that this node can answer by itself. Returns `None` for a linearizable one: the leader must
    /// confirm it.
    ///
    /// # Errors
    ///
    /// [`Rejected`]: the node has stopped, too many reads wait, or the level is not supported.
    pub fn read(&mut self, level: ReadLevel) -> Result<Option<Ticket>, Rejected> {
        if self.stopped {
            return Err(self.reject(None, Refusal::Stopped));
        }
        let limit = self.limits.pending_reads;
        if self.pipeline.pending_reads() >= limit {
            let what = "the pending reads";
            return Err(self.reject(None, Refusal::Busy { what, limit }));
        }
        let at = match level {
            ReadLevel::Linearizable => return Ok(None),
            ReadLevel::Lease => {
                return Err(self.reject(None, Refusal::Unsupported("a read by lease")));
            }
            ReadLevel::Session(token) => token.0,
            ReadLevel::Stale => LogIndex::START,
        };
        let ticket = self.pipeline.begin_read();
        // The read also waits for the entries that this node has delivered, so it never sees less
        // than this node has reported as committed. The token of a session may lie beyond them, if
        // the client has written through another node (`a_session_reads_its_own_writes`).
        let index = at.max(self.pipeline.delivered());
        self.pipeline
            .schedule_read(self.now, index, TicketRange::one(ticket));
        Ok(Some(ticket))
    }

    /// Forwards a linearizable read to the leader.
    ///
    /// # Errors
    ///
    /// [`Rejected`]: no leader is known, or no link to it is up.
    pub fn forward_read(&mut self) -> Result<Ticket, Rejected> {
        let linked = self.leader.and_then(|leader| self.link_to(leader));
        if linked.is_none() {
            return Err(self.reject(None, Refusal::NoLeader));
        }
        let ticket = self.pipeline.begin_read();
        self.forwards.read(ticket);
        Ok(ticket)
    }

    // Forwarded requests.

    /// Returns the next requests to send to the leader in one message.
    pub fn next_forward(&mut self) -> Option<Forward> {
        let until = self.now + self.pipeline.settings.patience;
        self.forwards.next(until, self.limits.message_bytes)
    }

    /// Gives up all forwarded requests: the leader has changed or is out of reach. Requests that were not sent are
    /// refused; the outcome of the others is unknown.
    ///
    /// The node never repeats a proposal to the next leader. The old leader may have appended it,
    /// and the command would then be applied twice (Raft §8). Only the caller can make a retry
    /// safe, by a session (`forwarded_requests_end_when_another_node_leads`).
    pub fn abandon_forwards(&mut self) {
        for forward in self.forwards.give_up() {
            self.pipeline
                .fail_forwarded(forward, Refusal::NoLeader, &mut self.outbox);
        }
    }

    /// Resolves proposals by the answer of a leader that marks its entries `stamp`. Returns whether they were
    /// accepted at indexes that are still to be delivered.
    pub fn on_proposed(
        &mut self,
        stamp: Stamp,
        tickets: TicketRange,
        outcome: ForwardOutcome,
    ) -> bool {
        if !self.forwards.proposed(tickets) {
            self.drop_message();
            return false;
        }
        self.pipeline
            .on_proposed(&self.log, stamp, tickets, outcome, &mut self.outbox)
    }

    /// Schedules or refuses reads by the answer of the leader.
    ///
    /// The leader has confirmed the index, but this follower may not have that entry yet. So the
    /// read waits until this node has delivered it (dissertation §6.4;
    /// `a_forwarded_read_is_answered_after_the_entries_that_it_must_see`).
    pub fn on_read_at(&mut self, ticket: Ticket, index: Result<LogIndex, ForwardRefusal>) {
        match self.forwards.read_at(ticket) {
            Some(tickets) => self
                .pipeline
                .read_at(self.now, index, tickets, &mut self.outbox),
            None => self.drop_message(),
        }
    }

    // The way to the application.

    /// Expires requests that were not answered in time.
    pub fn tick(&mut self) {
        while let Some(forward) = self.forwards.expire(self.now) {
            self.pipeline
                .fail_forwarded(forward, Refusal::TimedOut, &mut self.outbox);
        }
        self.pipeline.tick(self.now, &mut self.outbox);
    }

    /// Gives up the proposals of a node that has not heard from a leader for too long. A leader does not call this.
    pub fn expire_orphaned_proposals(&mut self) {
        self.pipeline
            .expire_orphaned_proposals(self.now, &mut self.outbox);
    }

    /// Records that the state machine has applied every entry up to `through`. Stops this node if the log ends earlier:
    /// a durable state machine and another log would execute different commands.
    ///
    /// Returns whether the state machine has applied entries before this start that were not delivered since. The
    /// protocol then marks them as committed.
    ///
    /// That is safe, because a state machine applies only committed entries. After a restart it may
    /// know more than the node, which does not store each commit
    /// (`a_state_machine_may_be_ahead_of_the_commit_index`).
    #[inline]
    #[must_use]
    pub fn on_applied(&mut self, through: LogIndex) -> bool {
        let last = self.log.last();
        if through > last {
            core::hint::cold_path();
            self.fail_stop(STATE_MACHINE_RULE, state_machine_ahead(through, last));
            return false;
        }
        self.pipeline.on_applied(through)
    }

    /// Delivers committed entries to the application, and evicts entries from memory beyond the limit. `unwrap` returns
    /// `None` for a run that the application receives as it is in the log.
    #[inline]
    pub fn deliver(&mut self, unwrap: impl FnMut(&Entries) -> Option<Unwrapped>) {
        if self.pipeline.queue.has_waiting(self.pipeline.commit()) {
            self.pipeline.deliver(&self.log, &mut self.outbox, unwrap);
        }
        let limit = self.limits.log_bytes;
        self.log.evict(limit, self.pipeline.commit());
    }

    /// Delivers entries that were read back for the application. Returns the answer if the protocol has asked for it.
    pub fn on_loaded(
        &mut self,
        load: LoadId,
        answer: Option<LogLoaded>,
        unwrap: impl FnMut(&Entries) -> Option<Unwrapped>,
    ) -> Option<Option<LogLoaded>> {
        if !self.pipeline.is_loaded(load) {
            return Some(answer);
        }
        let runs = match answer {
            Some(LogLoaded::Entries { runs, .. }) => runs,
            Some(LogLoaded::Snapshot { .. }) | None => Vec::new(),
        };
        self.pipeline
            .deliver_loaded(self.now, &self.log, runs, &mut self.outbox, unwrap);
        None
    }

    /// The description of a snapshot of the state machine at `applied`; see
    /// [`ReplicatedLog::describe`](crate::ReplicatedLog::describe).
    #[must_use]
    pub fn describe(&self, applied: LogIndex) -> Option<SnapshotMeta> {
        self.pipeline
            .describe_snapshot(&self.log, &self.configs, self.storage(), applied)
    }

    /// Drops entries that a durable snapshot covers. Returns the last one, if any was dropped.
    pub fn compact(&mut self, snapshot: SnapshotMeta) -> Option<LogIndex> {
        let needed = self.needed_after.map_or(0, |it| snapshot.index().since(it));
        let retained = self.limits.retained_entries.max(needed);
        let (log, configs) = (&mut self.log, &mut self.configs);
        self.pipeline
            .compact_log(log, configs, snapshot, retained, &mut self.outbox)
    }

    /// Returns the status, without what only a leader knows.
    #[must_use]
    pub fn status(&self, role: Role, term: u64) -> Status {
        Status {
            node: self.id(),
            generation: self.storage(),
            role: match self.stopped {
                true => Role::Stopped,
                false => self.removal.0.role(role),
            },
            term,
            leader: self.leader,
            committed: self.pipeline.commit(),
            applied: self.pipeline.applied(),
            // The log counts a received snapshot as durable before the disk has it.
            durable: match self.pipeline.is_installing() {
                true => LogIndex::START,
                false => self.log.durable(),
            },
            last: self.log.last(),
            compacted: self.log.compacted(),
            snapshot: self.pipeline.snapshot_index(),
            log_bytes: self.log.bytes(),
            uncommitted_bytes: 0,
            witnessed_bytes: 0,
            peers: Vec::<PeerStatus>::new(),
            voters: self.configs.current().voters().to_vec(),
            learners: self.configs.current().learners().to_vec(),
            dropped_messages: self.dropped.0,
        }
    }
}
