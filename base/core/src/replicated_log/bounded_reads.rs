//! Reads with bounded staleness, on any replicated log.

use core::time::Duration;

use crate::machine::{Instant, LogIndex, Ticket};
use crate::replicated_log::{LogEvent, ReadLevel, Rejected, ReplicatedLog, SessionToken};

/// The state for reads that may miss recent writes, but none older than a bound.
///
/// The index of a linearizable read covers every write that was acknowledged before the read began. Until the bound has
/// passed since then, a replica that has applied this index answers by itself. Only the local clock is used, so clocks
/// need not be synchronised. The clock must keep running while the process is suspended.
///
/// A driver keeps one value for each start of a node, and passes every event of the log to [`observe`](Self::observe).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct BoundedReads {
    /// When the latest answered linearizable read began, and its index.
    confirmed: Option<(Instant, LogIndex)>,
    /// When the linearizable read that is under way began, and its ticket.
    pending: Option<(Instant, Ticket)>,
}

impl BoundedReads {
    /// Starts a read that sees every write that was acknowledged at least `max_staleness` before `now`. The read is
    /// linearizable if this replica does not know that it is fresh enough.
    ///
    /// After half of the bound, this method also starts a linearizable read of its own, so that frequent readers never
    /// wait for the leader. The caller ignores the event with that ticket.
    ///
    /// # Errors
    ///
    /// [`Rejected`], as for [`ReplicatedLog::read`].
    pub fn read(
        &mut self,
        log: &mut impl ReplicatedLog,
        now: Instant,
        max_staleness: Duration,
    ) -> Result<Ticket, Rejected> {
        let is_fresh = |(began, _): &(Instant, _)| now.since(*began) < max_staleness;
        let Some((began, index)) = self.confirmed.filter(is_fresh) else {
            return self.confirm(log, now);
        };
        let ticket = log.read(now, ReadLevel::Session(SessionToken(index)))?;
        if self.pending.is_none() && now.since(began) >= max_staleness / 2 {
            // A rejection concerns later reads only.
            self.confirm(log, now).ok();
        }
        Ok(ticket)
    }

    /// Takes note of an event of the log.
    #[inline]
    pub fn observe<D>(&mut self, event: &LogEvent<D>) {
        let Some((began, pending)) = self.pending else {
            return;
        };
        if let LogEvent::Read { ticket, .. }
        | LogEvent::Refused(ticket, _)
        | LogEvent::Unknown(ticket) = event
            && *ticket == pending
        {
            self.pending = None;
            if let LogEvent::Read { index, .. } = event {
                self.confirmed = Some((began, *index));
            }
        }
    }

    fn confirm(&mut self, log: &mut impl ReplicatedLog, now: Instant) -> Result<Ticket, Rejected> {
        let ticket = log.read(now, ReadLevel::Linearizable)?;
        self.pending.get_or_insert((now, ticket));
        Ok(ticket)
    }
}
