//! Pauses that grow with each failure.

use core::time::Duration;

/// An exponential back-off with jitter. It has no state: the caller counts the attempts and brings
/// the random number, so a machine stays deterministic.
///
/// ```
/// use core::time::Duration;
/// use synod_time::Backoff;
///
/// let millis = Duration::from_millis;
/// let backoff = Backoff::new(millis(100), millis(500));
/// assert_eq!([0, 1, 2, 3].map(|n| backoff.ceiling(n)), [100, 200, 400, 500].map(millis));
///
/// let random = 0x5eed_5eed_5eed;
/// assert!((millis(200)..=millis(400)).contains(&backoff.delay(2, random)));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
}

impl Backoff {
    /// Creates a back-off whose ceiling begins at `first`, and doubles up to `max`. If either is
    /// zero, every delay is zero.
    #[must_use]
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max }
    }

    /// Creates a back-off whose ceiling begins at `first`, and doubles up to `factor` times that.
    #[must_use]
    pub const fn up_to_times(first: Duration, factor: u32) -> Self {
        Self::new(first, first.saturating_mul(factor))
    }

    /// Returns the longest pause after `earlier` pauses in a row. It has no jitter, and so suits
    /// time-outs, and pauses that only one node makes.
    #[must_use]
    pub fn ceiling(self, earlier: u32) -> Duration {
        // 64 doublings of a nanosecond reach the end of every clock.
        let factor = 1_u128 << earlier.min(64);
        from_nanos(self.first.as_nanos().saturating_mul(factor)).min(self.max)
    }

    /// Returns a pause from half of the [ceiling](Self::ceiling) to all of it, so that clients
    /// which have failed together do not return together. `random` is uniform over all `u64`.
    #[must_use]
    pub fn delay(self, earlier: u32, random: u64) -> Duration {
        let half = self.ceiling(earlier) / 2;
        half + below(half + Duration::from_nanos(1), random)
    }

    /// Returns a pause from `floor` to the [ceiling](Self::ceiling). The wider range suits
    /// competitors, of which one should come first. With a floor of zero, this is *full jitter*.
    /// A floor above the ceiling is the result.
    #[must_use]
    pub fn delay_from(self, floor: Duration, earlier: u32, random: u64) -> Duration {
        floor + below(self.ceiling(earlier).saturating_sub(floor), random)
    }
}

/// Returns a time that is shorter than `bound`, or zero if `bound` is zero.
fn below(bound: Duration, random: u64) -> Duration {
    let nanos = u128::from(random).checked_rem(bound.as_nanos());
    from_nanos(nanos.unwrap_or(0))
}

/// Saturates at 584 years, as an [`Instant`](crate::Instant) does.
fn from_nanos(nanos: u128) -> Duration {
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}
