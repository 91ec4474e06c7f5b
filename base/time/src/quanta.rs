//! The clock of the processor.

use crate::{Instant, SystemClock, TimeSource};

/// The processor's time-stamp counter, which is cheaper to read than [`SystemClock`](crate::SystemClock). Without a stable
/// counter it reads the operating system. Readings on different cores may differ slightly, so do not use it for leases.
/// While the counter is below its start, as after a reset, this clock reads the operating system.
///
/// ```
/// use std::time::Duration;
/// use synod_time::{QuantaClock, TimeSource};
///
/// let clock = QuantaClock::new();
/// let start = clock.read();
/// std::thread::sleep(Duration::from_millis(2));
/// assert!(clock.read().since(start) > Duration::from_millis(1));
/// ```
#[derive(Clone, Debug)]
pub struct QuantaClock {
    clock: quanta::Clock,
    start: u64,
    system: SystemClock,
}

impl QuantaClock {
    /// Creates a clock that starts now. The first one in a process calibrates the counter, for up to 200 ms.
    #[must_use]
    pub fn new() -> Self {
        let clock = quanta::Clock::new();
        Self {
            start: clock.raw(),
            clock,
            system: SystemClock::new(),
        }
    }
}

impl Default for QuantaClock {
    fn default() -> Self {
        Self::new()
    }
}

impl TimeSource for QuantaClock {
    #[inline]
    fn read(&self) -> Instant {
        match self.clock.raw() {
            raw if raw > self.start => {
                Instant::from_nanos(self.clock.delta_as_nanos(self.start, raw))
            }
            _ => self.system.read(),
        }
    }
}
