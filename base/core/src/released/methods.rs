//! Methods under the names under which they were released earlier.

#![allow(missing_docs, reason = "each note names the documented method")]

use alloc::vec::Vec;

use crate::codec::Encode;
use crate::machine::{Input, Instant, LogIndex, Machine, StorageId, Ticket, TicketRange};
use crate::replicated_log::{
    Entries, LogCommand, LogLimits, Refusal, Rejected, ReplicatedLog, SnapshotMeta, Stamp,
};
use crate::replication::{
    AbandonedForward, ApplyPipeline, ApplyQueue, ConfigHistory, ForwardOutcome, LeaderLog,
    LogOutbox, PendingProposals,
};

impl ApplyPipeline {
    #[deprecated(note = "use `on_applied`, then `commit_to`")]
    pub fn applied_to(&mut self, log: &LeaderLog, through: LogIndex) {
        if self.on_applied(through) {
            self.commit_to(through.min(log.last()));
        }
    }

    #[deprecated(note = "renamed to `describe_snapshot`")]
    pub fn describe<C: Encode>(
        &self,
        log: &LeaderLog,
        history: &ConfigHistory<C>,
        origin: StorageId,
        applied: LogIndex,
    ) -> Option<SnapshotMeta> {
        self.describe_snapshot(log, history, origin, applied)
    }

    #[deprecated(note = "renamed to `compact_log`")]
    pub fn compact<C, M, D, N>(
        &mut self,
        log: &mut LeaderLog,
        history: &mut ConfigHistory<C>,
        snapshot: SnapshotMeta,
        retained: u64,
        outbox: &mut LogOutbox<M, D, N>,
    ) -> Option<LogIndex> {
        self.compact_log(log, history, snapshot, retained, outbox)
    }

    #[deprecated(note = "renamed to `on_proposed`")]
    pub fn proposed<M, D, N>(
        &mut self,
        log: &LeaderLog,
        stamp: Stamp,
        tickets: TicketRange,
        outcome: ForwardOutcome,
        outbox: &mut LogOutbox<M, D, N>,
    ) {
        self.on_proposed(log, stamp, tickets, outcome, outbox);
    }

    #[deprecated(note = "renamed to `delivered`")]
    pub const fn handed(&self) -> LogIndex {
        self.delivered()
    }

    #[deprecated(note = "renamed to `snapshot_index`")]
    pub fn covered(&self) -> LogIndex {
        self.snapshot_index()
    }

    #[deprecated(note = "renamed to `take_work`")]
    pub const fn take_due(&mut self) -> bool {
        self.take_work()
    }

    #[deprecated(note = "renamed to `has_work`")]
    pub const fn is_due(&self) -> bool {
        self.has_work()
    }

    #[deprecated(note = "renamed to `deliver`")]
    pub fn hand_out<M, D, N>(&mut self, log: &LeaderLog, outbox: &mut LogOutbox<M, D, N>) {
        self.deliver(log, outbox, |_| None)
    }

    #[deprecated(note = "renamed to `deliver_loaded`")]
    pub fn hand_loaded<M, D, N>(
        &mut self,
        now: Instant,
        log: &LeaderLog,
        runs: Vec<Entries>,
        outbox: &mut LogOutbox<M, D, N>,
    ) {
        self.deliver_loaded(now, log, runs, outbox, |_| None)
    }

    #[deprecated(note = "renamed to `fail_forwarded`")]
    pub fn lose<M, D, N>(
        &mut self,
        lost: AbandonedForward,
        refusal: Refusal,
        outbox: &mut LogOutbox<M, D, N>,
    ) {
        self.fail_forwarded(lost, refusal, outbox)
    }

    #[deprecated(note = "renamed to `new_leadership`")]
    pub fn begin<M, D, N>(&mut self, at: LogIndex, stamp: Stamp, out: &mut LogOutbox<M, D, N>) {
        self.new_leadership(at, stamp, out)
    }

    #[deprecated(note = "renamed to `schedule_read`")]
    pub fn ripen_at(&mut self, now: Instant, index: LogIndex, tickets: TicketRange) {
        self.schedule_read(now, index, tickets)
    }

    #[deprecated(note = "renamed to `leader_contact`")]
    pub const fn touch(&mut self, now: Instant) {
        self.leader_contact(now)
    }

    #[deprecated(note = "renamed to `expire_orphaned_proposals`")]
    pub fn lose_touch<M, D, N>(&mut self, now: Instant, outbox: &mut LogOutbox<M, D, N>) {
        self.expire_orphaned_proposals(now, outbox)
    }

    #[deprecated(note = "renamed to `track_proposal`")]
    pub fn claim(&mut self, index: LogIndex, stamp: Stamp, ticket: Ticket) {
        self.track_proposal(index, stamp, ticket)
    }
}

impl ApplyQueue {
    #[deprecated(note = "renamed to `delivered`")]
    pub const fn handed(&self) -> LogIndex {
        self.delivered()
    }

    #[deprecated(note = "renamed to `deliver`")]
    pub fn hand(&mut self, part: &Entries) {
        self.deliver(part)
    }

    #[deprecated(note = "renamed to `next_ready_read`")]
    pub fn next_ripe(&mut self) -> Option<(LogIndex, TicketRange)> {
        self.next_ready_read()
    }

    #[deprecated(note = "renamed to `schedule_read`")]
    pub fn ripen_at(
        &mut self,
        index: LogIndex,
        tickets: TicketRange,
        until: Instant,
        commit: LogIndex,
    ) {
        self.schedule_read(index, tickets, until, commit)
    }
}

impl PendingProposals {
    #[deprecated(note = "renamed to `any_pending`")]
    pub fn any_claimed(&self) -> bool {
        self.any_pending()
    }

    #[deprecated(note = "renamed to `track`")]
    pub fn claim(&mut self, first: LogIndex, count: u64, stamp: Stamp, ticket: Ticket) {
        self.track(first, count, stamp, ticket)
    }

    #[deprecated(note = "renamed to `resolve_displaced`")]
    pub fn displace(&mut self, last: LogIndex, stamp: Stamp, tell: impl FnMut(Ticket)) {
        self.resolve_displaced(last, stamp, tell)
    }

    #[deprecated(note = "renamed to `supersede`")]
    pub fn outdate(&mut self, base: LogIndex, stamp: Stamp, tell: impl FnMut(Ticket)) {
        self.supersede(base, stamp, tell)
    }

    #[deprecated(note = "renamed to `forget_through`")]
    pub fn abandon(&mut self, through: LogIndex, tell: impl FnMut(Ticket)) {
        self.forget_through(through, tell)
    }
}

impl LogLimits {
    #[deprecated(note = "renamed to `is_memory_full`")]
    pub const fn is_clogged(&self, log_bytes: usize) -> bool {
        self.is_memory_full(log_bytes)
    }
}

impl LogCommand {
    #[deprecated(note = "renamed to `apply_to`")]
    pub fn give<L: ReplicatedLog + ?Sized>(
        self,
        log: &mut L,
        now: Instant,
    ) -> Result<Option<Ticket>, Rejected> {
        self.apply_to(log, now)
    }
}

impl<C, M, D> Input<C, M, D> {
    #[deprecated(note = "renamed to `apply_to`")]
    pub fn feed<T>(self, machine: &mut T, now: Instant) -> Option<T::Reply>
    where
        T: Machine<Command = C, Message = M, Loaded = D> + ?Sized,
    {
        self.apply_to(machine, now)
    }
}
