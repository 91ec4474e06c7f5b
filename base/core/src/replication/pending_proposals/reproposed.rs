//! The outcome of proposals in a log whose leaders propose the entries of earlier terms again
//! ([`Recovery::Reproposes`](crate::replication::Recovery::Reproposes)).

use alloc::boxed::Box;
use alloc::collections::VecDeque;

use super::{PendingProposals, ProposalRun};
use crate::machine::{Instant, Ticket};
use crate::replicated_log::{Entries, LogEvent, Stamp};
use crate::replication::LocalLog;

impl PendingProposals {
    /// Keeps the entries that were proposed in the term `stamp`, as far as they are in memory. The protocol calls this
    /// when that term ends, before a later leader replaces the entries.
    pub fn keep_entries(&mut self, log: &impl LocalLog, stamp: Stamp) {
        let mut split = VecDeque::with_capacity(self.pending.len());
        for mut run in self.pending.drain(..) {
            while run.stamp == stamp && run.proposed.is_none() && run.count > 0 {
                let known = log.chunk_from(run.first);
                let Some(known) = known.filter(|chunk| chunk.stamp() == stamp) else {
                    break;
                };
                let known = known.through(run.first.plus(run.count - 1));
                let count = known.len() as u64;
                split.push_back(ProposalRun {
                    count,
                    proposed: Some(Box::new(known)),
                    ..run.clone()
                });
                run.shrink(count);
            }
            if run.count > 0 {
                split.push_back(run);
            }
        }
        self.pending = split;
    }

    /// Lets the proposals of terms before `stamp` expire at `until`. If the leader of `stamp` has not found them, they
    /// would wait forever at indexes that no node fills.
    pub fn expire_earlier_terms(&mut self, stamp: Stamp, until: Instant) {
        for run in &mut self.pending {
            if run.stamp < stamp && run.until.is_none() {
                run.until = Some(until);
                self.next_expiry = Some(self.next_expiry.map_or(until, |at| at.min(until)));
            }
        }
    }

    /// Resolves the proposals of other terms at the indexes of these committed entries. Different bytes displace a
    /// proposal. Equal bytes do not show whose proposal was committed, so the outcome is unknown.
    pub(crate) fn resolve_by_content<D>(
        &mut self,
        entries: &Entries,
        mut tell: impl FnMut(LogEvent<D>),
    ) {
        for run in &mut self.pending {
            while run.stamp != entries.stamp() && run.count > 0 && run.first <= entries.last() {
                let ticket = Ticket(run.ticket.0);
                let own = run.proposed.as_ref().and_then(|own| own.get(run.first));
                tell(match own.zip(entries.get(run.first)) {
                    Some((own, committed)) if own != committed => LogEvent::Displaced(ticket),
                    Some(_) | None => LogEvent::Unknown(ticket),
                });
                run.shrink(1);
            }
        }
        self.pending.retain(|run| run.count > 0);
    }

    /// Returns when [`expire`](Self::expire) must be called.
    pub(crate) const fn deadline(&self) -> Option<Instant> {
        self.next_expiry
    }

    /// Removes the proposals that have expired.
    pub(crate) fn expire(&mut self, now: Instant, mut tell: impl FnMut(Ticket)) {
        if self.next_expiry.is_none_or(|at| at > now) {
            return;
        }
        for run in &mut self.pending {
            while run.count > 0 && run.until.is_some_and(|until| until <= now) {
                tell(Ticket(run.ticket.0));
                run.shrink(1);
            }
        }
        self.pending.retain(|run| run.count > 0);
        self.next_expiry = self.pending.iter().filter_map(|run| run.until).min();
    }
}
