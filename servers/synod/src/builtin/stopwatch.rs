//! The measurement of the time since a restore.

use std::time::Duration;

use synod_core::Instant;

use super::control::ServiceControl;

/// The longest lease of all. No wait outlasts it.
const LONGEST_LEASE: Duration = Duration::from_hours(366 * 24);

/// The source of the entries that count the time since a restore, by the monotonic clock of a node.
///
/// An entry states a lower bound, and the services keep the greatest. So repeated entries and
/// several leaders count no interval twice. Followers keep a stopwatch, too, so that a failover
/// loses no time.
#[derive(Default)]
pub(crate) struct Stopwatch {
    /// The key of the restore at the last reading.
    key: Option<u64>,
    /// The time since the restore at the last reading, and the instant of that reading.
    time: Duration,
    read_at: Instant,
}

impl Stopwatch {
    /// Takes note of the time that the services of this node have `counted` since the restore with
    /// this key. Returns the entry that would bring that time up to date.
    pub(crate) fn read(&mut self, key: u64, counted: Duration, now: Instant) -> ServiceControl {
        if self.key.replace(key) == Some(key) {
            self.time = counted.max(self.time + now.since(self.read_at));
        } else {
            self.time = counted;
        }
        self.read_at = now;
        let time = self.time;
        ServiceControl::Elapsed { key, time }
    }

    /// Returns the pause between two entries, or `None` if no wait needs another. A wait thus lasts
    /// at most 2 % longer than it must, and an idle cluster writes less and less.
    pub(crate) fn pause(counted: Duration) -> Option<Duration> {
        let pause = (counted / 50).clamp(Duration::from_millis(100), Duration::from_hours(1));
        (counted < LONGEST_LEASE).then_some(pause)
    }
}
