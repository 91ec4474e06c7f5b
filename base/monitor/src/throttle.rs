//! The limit on repeated lines. It is not a stable interface.

use std::ops::Add;
use std::time::Duration;

/// The events of one kind since the last line about them. `T` is the instant of a clock.
#[derive(Debug)]
pub struct Throttle<T> {
    last_line: Option<T>,
    unreported: u64,
}

impl<T: Copy + Ord + Add<Duration, Output = T>> Throttle<T> {
    /// Counts an event, and returns the same as [`take`](Self::take).
    pub fn admit(&mut self, now: T, pause: Duration) -> Option<u64> {
        self.hold();
        self.take(now, pause)
    }

    /// Counts an event for a later line.
    pub const fn hold(&mut self) {
        self.unreported += 1;
    }

    /// Returns the count for a new line, unless the last line is younger than `pause`.
    pub fn take(&mut self, now: T, pause: Duration) -> Option<u64> {
        if self.last_line.is_some_and(|last| now < last + pause) {
            return None;
        }
        self.last_line = Some(now);
        Some(std::mem::take(&mut self.unreported))
    }
}

impl<T> Default for Throttle<T> {
    fn default() -> Self {
        Self {
            last_line: None,
            unreported: 0,
        }
    }
}
