//! The proposals of this node and their indexes in the log, until their outcome is known. For
//! authors of replicated logs.

mod reproposed;

use alloc::boxed::Box;
use alloc::collections::VecDeque;

use crate::machine::{Ghost, Instant, LogIndex, Ticket, push_with};
use crate::replicated_log::{Entries, Stamp};

/// Reads have ticket numbers of their own, so that a read between two proposals does not split a
/// range of proposal tickets.
const READS: u64 = 1 << 63;

/// The proposals of this node that have an index in the log, on this node or on the leader, and
/// whose outcome is not known. It also numbers tickets.
///
/// ```
/// use synod_core::LogIndex;
/// use synod_core::replicated_log::{Entries, Entry, Stamp};
/// use synod_core::replication::{PendingProposals, ProposalOutcome};
///
/// let mut proposals = PendingProposals::default();
/// let (first, second) = (proposals.next_proposal(), proposals.next_proposal());
/// proposals.track(LogIndex(7), 1, Stamp::of(2), first);
/// proposals.track(LogIndex(8), 1, Stamp::of(2), second);
///
/// // Another leader's entry is committed at the index of the second.
/// let mut told = Vec::new();
/// let committed = |index, stamp| Entries::new(index, stamp, [Entry::blank()]);
/// proposals.settle(committed(LogIndex(7), Stamp::of(2)), |settled| told.push(settled));
/// proposals.settle(committed(LogIndex(8), Stamp::of(3)), |settled| told.push(settled));
/// assert_eq!(told[0], ProposalOutcome::Committed(committed(LogIndex(7), Stamp::of(2)), Some(first)));
/// assert_eq!(told[1], ProposalOutcome::Displaced(second));
/// ```
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct PendingProposals {
    last_proposal: Ghost<u64>,
    last_read: Ghost<u64>,
    pending: VecDeque<ProposalRun>,
    /// No run expires earlier.
    next_expiry: Option<Instant>,
}

/// Consecutive proposals at consecutive indexes in one term. Index and term identify an entry
/// forever (Raft §5.3), so the outcome is known when the entry at that index is committed: it has
/// either this term or another one. A truncation decides nothing, because another node may still
/// have the entry, and it may come back.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct ProposalRun {
    first: LogIndex,
    count: u64,
    stamp: Stamp,
    ticket: Ghost<u64>,
    /// The proposed entries, once a later leader may propose them again.
    proposed: Option<Box<Entries>>,
    /// When the run expires, once a later leader may have left its indexes empty.
    until: Option<Instant>,
}

/// The outcome of proposals, in the order of the log.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ProposalOutcome {
    /// These entries are committed. The first one has this ticket, and each further one the next
    /// ticket.
    Committed(Entries, Option<Ticket>),
    /// Another entry is committed at the index of this proposal.
    Displaced(Ticket),
}

impl PendingProposals {
    /// Creates an empty set.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            last_proposal: Ghost(0),
            last_read: Ghost(0),
            pending: VecDeque::new(),
            next_expiry: None,
        }
    }

    /// Returns the ticket of the next proposal.
    #[inline]
    pub const fn next_proposal(&mut self) -> Ticket {
        self.last_proposal.0 += 1;
        Ticket(self.last_proposal.0)
    }

    /// Returns the ticket of the next read.
    #[inline]
    pub const fn next_read(&mut self) -> Ticket {
        self.last_read.0 += 1;
        Ticket(READS | self.last_read.0)
    }

    /// Returns whether the outcome of any proposal is still unknown.
    #[must_use]
    pub fn any_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Records the indexes of `count` proposals, whose tickets start at `ticket`.
    #[inline]
    pub fn track(&mut self, first: LogIndex, count: u64, stamp: Stamp, ticket: Ticket) {
        if let Some(run) = self.pending.back_mut()
            && run.stamp == stamp
            && run.proposed.is_none()
            && run.first.plus(run.count) == first
            && run.ticket.0 + run.count == ticket.0
        {
            run.count += count;
            return;
        }
        push_with(&mut self.pending, || ProposalRun {
            first,
            count,
            stamp,
            ticket: Ghost(ticket.0),
            proposed: None,
            until: None,
        });
    }

    /// Returns whether no pending proposal has one of these indexes in this term.
    #[must_use]
    pub fn is_free(&self, first: LogIndex, count: u64, stamp: Stamp) -> bool {
        let end = first.plus(count);
        self.pending
            .iter()
            .all(|run| run.stamp != stamp || end <= run.first || run.first.plus(run.count) <= first)
    }

    /// Resolves the proposals among these committed entries, which are delivered in order.
    pub fn settle(&mut self, entries: Entries, mut tell: impl FnMut(ProposalOutcome)) {
        self.resolve_displaced(entries.last(), entries.stamp(), |ticket| {
            tell(ProposalOutcome::Displaced(ticket));
        });
        self.resolve_committed(entries, |entries, ticket| {
            tell(ProposalOutcome::Committed(entries, ticket));
        });
    }

    /// Returns whether a proposal of another term than `stamp` is pending.
    #[inline]
    pub(crate) fn any_outside(&self, stamp: Stamp) -> bool {
        self.pending.iter().any(|run| run.stamp != stamp)
    }

    /// Resolves all pending proposals if they are exactly these committed entries, as on a lightly
    /// loaded leader. Returns the first ticket.
    #[inline]
    pub(crate) fn resolve_all(&mut self, entries: &Entries) -> Option<Ticket> {
        let is_alone = self.pending.len() == 1;
        self.pending.front().filter(|run| {
            is_alone
                && run.first == entries.first()
                && run.count == entries.len() as u64
                && run.stamp == entries.stamp()
        })?;
        self.pending.pop_front().map(|run| Ticket(run.ticket.0))
    }

    /// Splits committed entries into runs with consecutive tickets and runs without tickets.
    pub(crate) fn resolve_committed(
        &mut self,
        entries: Entries,
        mut tell: impl FnMut(Entries, Option<Ticket>),
    ) {
        if self.pending.is_empty() {
            return tell(entries, None);
        }

        let stamp = entries.stamp();
        let mut rest = entries;
        while !rest.is_empty() {
            let same_term = self.pending.iter_mut().filter(|run| run.stamp == stamp);
            let Some(run) = same_term.min_by_key(|run| run.first) else {
                break;
            };
            if run.first > rest.last() {
                break;
            }
            if run.first > rest.first() {
                let before = run.first.previous();
                tell(rest.through(before), None);
                rest = rest.after(before);
            }
            let (end, ticket) = (run.first.plus(run.count - 1), Ticket(run.ticket.0));
            let part = rest.through(end);
            rest = rest.after(end.min(rest.last()));
            run.shrink(part.len() as u64);
            tell(part, Some(ticket));
            self.pending.retain(|run| run.count > 0);
        }
        if !rest.is_empty() {
            tell(rest, None);
        }
    }

    /// Resolves two kinds of proposals as displaced: those of another term up to `last`, where
    /// entries of the term `stamp` are committed, and those of an earlier term at any index. Terms
    /// only grow along a log (Raft §5.3), so no entry of an earlier term can follow a committed
    /// one. Without the second rule, a proposal beyond the end of the log would wait until the log
    /// is long enough.
    pub fn resolve_displaced(
        &mut self,
        last: LogIndex,
        stamp: Stamp,
        mut tell: impl FnMut(Ticket),
    ) {
        let mut any = false;
        for run in &mut self.pending {
            let reached = |run: &ProposalRun| run.first <= last || run.stamp < stamp;
            while run.stamp != stamp && run.count > 0 && reached(run) {
                tell(Ticket(run.ticket.0));
                run.shrink(1);
                any = true;
            }
        }
        if any {
            self.pending.retain(|run| run.count > 0);
        }
    }

    /// Resolves the proposals after `base` with an earlier term than `stamp` as displaced. A leader
    /// of that term starts with the entries up to `base`, and a quorum follows it. Without this,
    /// the proposals would wait until the log is long enough.
    pub fn supersede(&mut self, base: LogIndex, stamp: Stamp, mut tell: impl FnMut(Ticket)) {
        for run in &mut self.pending {
            if run.stamp >= stamp {
                continue;
            }
            let kept = base.next().since(run.first).min(run.count);
            for offset in kept..run.count {
                tell(Ticket(run.ticket.0 + offset));
            }
            run.count = kept;
        }
        self.pending.retain(|run| run.count > 0);
    }

    /// Removes the proposals up to `through`. This node will never see their entries.
    pub fn forget_through(&mut self, through: LogIndex, mut tell: impl FnMut(Ticket)) {
        for run in &mut self.pending {
            while run.count > 0 && run.first <= through {
                tell(Ticket(run.ticket.0));
                run.shrink(1);
            }
        }
        self.pending.retain(|run| run.count > 0);
    }
}

impl ProposalRun {
    fn shrink(&mut self, count: u64) {
        self.first = self.first.plus(count);
        self.ticket.0 += count;
        self.count -= count;
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn a_new_leader_displaces_only_proposals_after_its_base() {
        let mut proposals = PendingProposals::new();
        let old = [5, 6, 7].map(|index| {
            let ticket = proposals.next_proposal();
            proposals.track(LogIndex(index), 1, Stamp::of(1), ticket);
            ticket
        });
        let new = proposals.next_proposal();
        proposals.track(LogIndex(7), 1, Stamp::of(2), new);

        let mut told = Vec::new();
        proposals.supersede(LogIndex(5), Stamp::of(2), |ticket| told.push(ticket));
        assert_eq!(told, old[1..]);
        proposals.forget_through(LogIndex(9), |ticket| told.push(ticket));
        assert_eq!(told[2..], [old[0], new]);
    }
}
