//! The expiry of entries.

use core::time::Duration;

use synod_time::Instant;

use super::schedule::{Schedule, earlier};
use super::slot::{Renumbering, Slot};
use crate::planted::planted;

/// The two timers of each entry. In one schedule, the two lengths would upset its order.
pub(super) struct Timers {
    time_to_idle: Option<Duration>,
    /// Whether any entry may have a timer. If not, a hit reads nothing else.
    are_used: bool,
    live: Schedule,
    /// Each hit moves its own timer, so that no insertion has to catch up with many hits.
    idle: Schedule,
}

impl Timers {
    pub(super) fn new(time_to_idle: Option<Duration>) -> Self {
        Self {
            time_to_idle,
            are_used: time_to_idle.is_some(),
            live: Schedule::new(),
            idle: Schedule::new(),
        }
    }

    /// Starts the timers of a slot that has none. `limit` is the end of the time-to-live.
    #[inline]
    pub(super) fn start(&mut self, now: Instant, slot: Slot, limit: Option<Instant>) {
        if let Some(limit) = limit {
            self.are_used = true;
            self.live.start(slot, limit);
        }
        if let Some(idle) = self.time_to_idle {
            self.idle.start(slot, now + idle);
        }
    }

    #[inline]
    pub(super) fn stop(&mut self, slot: Slot) {
        if self.are_used {
            self.live.stop(slot);
            self.idle.stop(slot);
        }
    }

    #[inline]
    pub(super) fn is_expired(&self, now: Instant, slot: Slot) -> bool {
        self.live.has_ended(now, slot) || self.idle.has_ended(now, slot)
    }

    /// Restarts the time-to-idle, unless the entry has expired. Returns whether it is live.
    #[inline]
    pub(super) fn hit(&mut self, now: Instant, slot: Slot) -> bool {
        if !self.are_used {
            return true;
        }
        match self.time_to_idle {
            Some(idle) => self.restart(now, slot, idle),
            None => !self.live.has_ended(now, slot),
        }
    }

    #[inline(never)] // Inline, it slows the hits of all other caches down.
    fn restart(&mut self, now: Instant, slot: Slot, idle: Duration) -> bool {
        if self.is_expired(now, slot) {
            return false;
        }
        if planted!(HitExtendsTimeToLive) {
            self.live.stop(slot);
        }
        self.idle.postpone(slot, now + idle);
        true
    }

    /// Returns an entry that has expired, if there is any.
    #[inline(always)]
    pub(super) fn expired(&self, now: Instant) -> Option<Slot> {
        if !self.are_used {
            return None;
        }
        let (end, slot) = earlier(self.live.first(), self.idle.first())?;
        (now >= end).then_some(slot)
    }

    pub(super) fn renumber(&mut self, new: &Renumbering) {
        self.live.renumber(new);
        self.idle.renumber(new);
    }

    pub(super) fn next(&self) -> Option<Instant> {
        Some(earlier(self.live.first(), self.idle.first())?.0)
    }
}
