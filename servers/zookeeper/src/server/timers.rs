//! The timers for the silence of clients.

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use synod_core::Instant;

use super::lease::{Lease, Stopwatch};
use crate::entry::ConnectionId;
use crate::wire::SessionId;

/// One timer for each connection. If the connection owns a session, the timer outlives it.
///
/// A request does not move the timer: it only notes the time in its connection. A timer that fires
/// too early is started again, so an active session costs one step for each time-out.
#[derive(Default, Debug)]
pub(super) struct Timers {
    timers: BTreeMap<ConnectionId, Timer>,
    /// Has all timers but the parked ones.
    by_due: BTreeSet<(Instant, ConnectionId)>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Timer {
    /// The session that expires when the time is up. Without one, only the connection closes.
    pub(super) session: Option<SessionId>,
    pub(super) timeout: Duration,
    pub(super) silence: Stopwatch,
}

impl Timer {
    pub(super) const fn new(session: Option<SessionId>, timeout: Duration, now: Instant) -> Self {
        Self {
            session,
            timeout,
            silence: Stopwatch::start(now),
        }
    }

    pub(super) fn due(self) -> Instant {
        self.silence.since + self.timeout
    }
}

impl Timers {
    pub(super) fn is_empty(&self) -> bool {
        self.timers.is_empty()
    }

    pub(super) fn set(&mut self, id: ConnectionId, timer: Timer) {
        self.cancel(id);
        self.timers.insert(id, timer);
        self.by_due.insert((timer.due(), id));
    }

    pub(super) fn cancel(&mut self, id: ConnectionId) -> Option<Timer> {
        let timer = self.timers.remove(&id)?;
        self.by_due.remove(&(timer.due(), id));
        Some(timer)
    }

    pub(super) fn pop_due(&mut self, now: Instant) -> Option<(ConnectionId, Timer)> {
        let &(_, id) = self.by_due.first().filter(|(due, _)| *due <= now)?;
        Some((id, self.cancel(id)?))
    }

    /// Keeps a timer that has fired during a stall, until the stall is excused.
    pub(super) fn park(&mut self, id: ConnectionId, timer: Timer) {
        self.timers.insert(id, timer);
    }

    /// Excuses the stall since `lease` for each session. `active_at` tells the last activity of an
    /// open connection.
    pub(super) fn excuse(
        &mut self,
        lease: Lease,
        now: Instant,
        active_at: impl Fn(ConnectionId) -> Option<Instant>,
    ) {
        for (&id, timer) in self
            .timers
            .iter_mut()
            .filter(|(_, it)| it.session.is_some())
        {
            let Some(stall) = lease.stall(timer.timeout, now) else {
                continue;
            };
            self.by_due.remove(&(timer.due(), id));
            if let Some(at) = active_at(id) {
                timer.silence.heard(at);
            }
            timer.silence.excuse(stall, now);
            self.by_due.insert((timer.due(), id));
        }
    }
}
