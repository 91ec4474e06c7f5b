//! The proposals and reads of this node, until each is answered.

use super::{ApplyPipeline, LogOutbox, report_refused, report_unknown};
use crate::machine::{Instant, LogIndex, Ticket, TicketRange};
use crate::replicated_log::{LogEvent, Refusal, Stamp};
use crate::replication::{AbandonedForward, ForwardOutcome, ForwardRefusal, LocalLog, Recovery};

impl ApplyPipeline {
    // Proposals.

    /// Returns the ticket of the next proposal.
    #[inline]
    pub const fn next_proposal(&mut self) -> Ticket {
        self.proposals.next_proposal()
    }

    /// Records that a proposal of this node is in its own log, at `index`.
    #[inline]
    pub fn track_proposal(&mut self, index: LogIndex, stamp: Stamp, ticket: Ticket) {
        self.proposals.track(index, 1, stamp, ticket);
    }

    /// Handles a leader's answer to forwarded proposals. The entries of that leader have the term
    /// `stamp`. Returns whether the proposals were accepted at indexes that are still to be delivered.
    pub fn on_proposed<M, D, N>(
        &mut self,
        log: &impl LocalLog,
        stamp: Stamp,
        tickets: TicketRange,
        outcome: ForwardOutcome,
        outbox: &mut LogOutbox<M, D, N>,
    ) -> bool {
        let count = u64::from(tickets.count);
        let delivered = self.queue.delivered();
        match outcome {
            ForwardOutcome::Accepted(first)
                if first > delivered && self.proposals.is_free(first, count, stamp) =>
            {
                self.proposals.track(first, count, stamp, tickets.first);
                // The answer may arrive after another entry was committed at this index.
                if let Some(reached) = log.stamp_at(delivered) {
                    self.displace_older(delivered, reached, outbox);
                }
                return true;
            }
            // Either the entries were delivered before the answer arrived, so that their responses
            // are lost, or another proposal has this index, which a correct leader never answers.
            ForwardOutcome::Accepted(_) | ForwardOutcome::Unknown => {
                report_unknown(tickets, outbox)
            }
            ForwardOutcome::Refused(refusal) => report_refused(tickets, refusal.into(), outbox),
        }
        false
    }

    /// Resolves requests that were or should have been forwarded, and will not be answered.
    pub fn fail_forwarded<M, D, N>(
        &mut self,
        lost: AbandonedForward,
        refusal: Refusal,
        outbox: &mut LogOutbox<M, D, N>,
    ) {
        match lost {
            AbandonedForward::Unsent(tickets) => report_refused(tickets, refusal, outbox),
            AbandonedForward::Unanswered(tickets) => report_unknown(tickets, outbox),
            AbandonedForward::Reads(tickets) => self.refuse_reads(tickets, refusal, outbox),
        }
    }

    /// Resolves proposals that a new leader has displaced. The leader has the term `stamp`, its log
    /// starts with the entries up to `at`, and a quorum follows it. Earlier proposals after `at`
    /// will not be committed. The leader may have no entry of its own yet.
    pub fn new_leadership<M, D, N>(
        &mut self,
        at: LogIndex,
        stamp: Stamp,
        out: &mut LogOutbox<M, D, N>,
    ) {
        let displaced = |ticket| out.event_now(LogEvent::Displaced(ticket));
        self.proposals.supersede(at, stamp, displaced);
    }

    /// Resolves proposals that cannot follow a committed entry, if the log orders entries by term.
    pub(super) fn displace_older<M, D, N>(
        &mut self,
        last: LogIndex,
        stamp: Stamp,
        outbox: &mut LogOutbox<M, D, N>,
    ) {
        if self.recovery == Recovery::Reproposes {
            return;
        }
        self.proposals.resolve_displaced(last, stamp, |ticket| {
            outbox.event_now(LogEvent::Displaced(ticket));
        });
    }

    // Reads.

    /// Returns the number of reads that this node has accepted and not yet answered or refused. It
    /// includes reads that wait for the leader or for a quorum.
    #[inline]
    #[must_use]
    pub const fn pending_reads(&self) -> usize {
        self.queue.pending_reads()
    }

    /// Accepts a read and returns its ticket. The read ends with
    /// [`schedule_read`](Self::schedule_read) or [`refuse_reads`](Self::refuse_reads).
    #[inline]
    pub const fn begin_read(&mut self) -> Ticket {
        self.queue.begin_read();
        self.proposals.next_read()
    }

    /// Schedules reads to be answered once `index` is delivered.
    pub fn schedule_read(&mut self, now: Instant, index: LogIndex, tickets: TicketRange) {
        let until = now + self.settings.patience;
        self.queue.schedule_read(index, tickets, until, self.commit);
        self.has_work = true;
    }

    /// Handles a leader's answer to forwarded reads.
    pub fn read_at<M, D, N>(
        &mut self,
        now: Instant,
        index: Result<LogIndex, ForwardRefusal>,
        tickets: TicketRange,
        outbox: &mut LogOutbox<M, D, N>,
    ) {
        match index {
            Ok(index) => self.schedule_read(now, index, tickets),
            Err(refusal) => self.refuse_reads(tickets, refusal.into(), outbox),
        }
    }

    /// Refuses reads that were not answered by the leader or confirmed by a quorum. They had no
    /// effect and may be tried again.
    pub fn refuse_reads<M, D, N>(
        &mut self,
        tickets: TicketRange,
        refusal: Refusal,
        outbox: &mut LogOutbox<M, D, N>,
    ) {
        self.queue.refused(tickets.count);
        report_refused(tickets, refusal, outbox);
    }
}
