//! The duration of writes, and the events at the start and the end of a slow period.

use core::time::Duration;

use synod_core::Instant;

use crate::handle::NodeEvent;

/// The duration from which a write is slow.
const SLOW: Duration = Duration::from_secs(1);

/// The time without a slow write that ends a slow period. If one quick write ended it, a throttled
/// disk would fill the log.
const CALM: Duration = Duration::from_secs(10);

/// The watch for a slow or hung disk.
#[derive(Default)]
pub(super) struct SlowDisk {
    writing_since: Option<Instant>,
    /// The duration of the last write, or the age of the present one if that is greater.
    pub(super) write_time: Duration,
    /// The longest write of the slow period, if there is one.
    longest: Option<Duration>,
    /// The last time at which a slow write was under way.
    last_slow: Instant,
}

impl SlowDisk {
    pub(super) const fn on_write(&mut self, now: Instant) {
        self.writing_since = Some(now);
    }

    pub(super) fn on_synced(&mut self, took: Duration) -> Option<NodeEvent> {
        let event = self.poll(self.writing_since? + took);
        self.writing_since = None;
        self.write_time = took;
        event
    }

    /// Returns whether a write has been under way for `age`.
    pub(super) fn is_older(&self, now: Instant, age: Duration) -> bool {
        self.writing_since.is_some_and(|since| now >= since + age)
    }

    /// Returns an event if a slow period begins or ends.
    pub(super) fn poll(&mut self, now: Instant) -> Option<NodeEvent> {
        let age = now.since(self.writing_since.unwrap_or(now));
        self.write_time = self.write_time.max(age);

        if age >= SLOW {
            let begins = self.longest.is_none();
            self.longest = self.longest.max(Some(age));
            self.last_slow = now;
            let text = || format!("the disk is slow or hangs: a write has taken {age:.1?} so far");
            return begins.then(text).map(NodeEvent::DiskSlow);
        }

        let longest = self.longest.take_if(|_| now >= self.last_slow + CALM)?;
        // An idle node has no further write that would end the warning.
        self.write_time = age;
        Some(NodeEvent::DiskRecovered(format!(
            "the disk has had no slow write for {CALM:?}; the longest took {longest:.1?}"
        )))
    }

    /// Returns the latest time for the next [`poll`](Self::poll).
    pub(super) fn deadline(&self) -> Option<Instant> {
        match self.writing_since {
            Some(since) => Some(since.max(self.last_slow) + SLOW),
            None => self.longest.map(|_| self.last_slow + CALM),
        }
    }
}
