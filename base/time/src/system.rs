//! The clock of the standard library.

use crate::{Instant, TimeSource, lockstep};

/// The monotonic clock of the operating system. It counts from its creation, and copies agree.
#[derive(Clone, Copy, Debug)]
pub struct SystemClock {
    start: std::time::Instant,
}

impl SystemClock {
    /// Creates a clock that starts now.
    #[must_use]
    pub fn new() -> Self {
        Self {
            start: lockstep::now(),
        }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

impl TimeSource for SystemClock {
    #[inline]
    fn read(&self) -> Instant {
        Instant::START + lockstep::since(self.start)
    }
}
