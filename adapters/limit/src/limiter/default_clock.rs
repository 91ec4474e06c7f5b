//! The clock of a limiter that was given none.

use alloc::boxed::Box;

#[cfg(feature = "quanta")]
use synod_time::QuantaClock as Source;
#[cfg(not(feature = "quanta"))]
use synod_time::SystemClock as Source;
use synod_time::{Clock, Instant, TimeSource as _};

/// The clock of each constructor that takes none, such as [`Limiter::new`](crate::Limiter::new).
///
/// It reads the system's monotonic clock. With the feature `quanta`, it reads the processor's
/// counter instead, which the first limiter of a process calibrates for up to 200 ms. It sleeps
/// under any executor, because its first sleep starts a thread for all timers.
///
/// It ignores the paused time of tokio. In such a test, use the constructor that takes a clock.
// It has no public constructor, because a lease must not rely on the counter.
#[derive(Debug)]
pub struct DefaultClock(Source);

impl DefaultClock {
    pub(crate) fn new() -> Self {
        Self(Source::new())
    }
}

#[async_trait::async_trait]
impl Clock for DefaultClock {
    #[inline(always)]
    fn now(&self) -> Instant {
        self.0.read()
    }

    async fn sleep_until(&self, at: Instant) {
        // The timer counts on the system's clock, which may be a little faster than the counter.
        while self.now() < at {
            futures_timer::Delay::new(at.since(self.now())).await;
        }
    }
}
