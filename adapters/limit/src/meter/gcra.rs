//! The generic cell rate algorithm (ITU-T I.371), which is a token bucket and a leaky bucket in one number.

use crate::quota::{Algorithm, Bandwidth, Pace};

/// The *theoretical arrival time*, at which a token bucket is full again and a leaky bucket is empty.
///
/// It has a fraction of a tick with the denominator `count`. One unit is exactly `period` such
/// fractions, so a rate such as 3 a second does not drift.
///
/// The meter refills at the rate of its own `count`. It adopts a higher count at once, and a lower
/// one with the next grant. Units above a lower burst are not forgiven: while processes with two
/// quotas share a store, a client could otherwise clear its usage with each request to the lower
/// one (`two_quotas_in_turn_give_a_rate_between_them`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Gcra {
    pub(crate) ticks: u64,
    pub(crate) fraction: u32,
    pub(crate) count: u32,
}

impl Gcra {
    /// Returns whether the meter has the count of `pace`. A new meter takes it, as in `raise`.
    #[inline]
    pub(crate) fn adopts(&mut self, pace: &Pace) -> bool {
        if self.count != pace.count {
            core::hint::cold_path();
            if self.count != 0 {
                return false;
            }
            self.count = pace.count;
        }
        true
    }

    /// Does for one unit what `earliest` and `take` do, if the meter has this count. The error is
    /// the time to wait.
    #[inline]
    pub(crate) fn take_one(&mut self, pace: &Pace, now: u64) -> Result<(), u64> {
        let earliest = self
            .ticks
            .saturating_add((self.fraction > pace.tolerance.1).into())
            .saturating_sub(pace.tolerance.0);
        if earliest > now {
            return Err(earliest - now);
        }
        let (ticks, fraction) = if self.idle_at() < now {
            (now, 0)
        } else {
            (self.ticks, self.fraction)
        };
        let fraction = u64::from(fraction) + u64::from(pace.interval.1);
        let carries = fraction >= pace.count.into();
        self.ticks = ticks.saturating_add(pace.interval.0 + u64::from(carries));
        self.fraction = (fraction - if carries { pace.count.into() } else { 0 }) as u32;
        Ok(())
    }

    pub(super) fn raise(&mut self, bandwidth: &Bandwidth, now: u64) {
        if self.count < bandwidth.count {
            self.change_count(bandwidth.count, now);
        }
    }

    pub(super) fn earliest(&self, bandwidth: &Bandwidth, units: u32) -> u64 {
        let tolerance = if bandwidth.algorithm == Algorithm::LeakyQueue {
            0
        } else {
            cost(bandwidth, bandwidth.burst - units)
        };
        self.arriving_at(self.arrival().saturating_sub(tolerance))
            .idle_at()
    }

    pub(super) fn take(&mut self, bandwidth: &Bandwidth, at: u64, units: u32) {
        if self.count != bandwidth.count {
            self.change_count(bandwidth.count, at);
        }
        // An arrival within the last tick is kept. Otherwise a caller that waits for whole ticks
        // would lose a fraction with each grant (`three_a_second_do_not_drift`).
        let start = if self.idle_at() < at {
            self.fractions(at)
        } else {
            self.arrival()
        };
        *self = self.arriving_at(start + cost(bandwidth, units));
    }

    pub(super) fn give_back(&mut self, bandwidth: &Bandwidth, units: u32) {
        *self = self.arriving_at(self.arrival().saturating_sub(cost(bandwidth, units)));
    }

    #[inline]
    pub(crate) fn remaining(&self, bandwidth: &Bandwidth, now: u64) -> u32 {
        (cost(bandwidth, bandwidth.burst).saturating_sub(self.used(now))
            / u128::from(bandwidth.period.max(1))) as u32
    }

    #[inline]
    pub(crate) const fn idle_at(&self) -> u64 {
        self.ticks.saturating_add((self.fraction > 0) as u64)
    }

    /// Returns a meter with the more units in use and the lower rate of the two. Neither is new.
    pub(super) fn stricter(mut self, mut other: Self, now: u64) -> Self {
        let count = self.count.min(other.count);
        self.change_count(count, now);
        other.change_count(count, now);
        core::cmp::max_by_key(self, other, Self::arrival)
    }

    /// Keeps the units that are in use at `time`. A unit has as many fractions under any count.
    fn change_count(&mut self, count: u32, time: u64) {
        let used = self.used(time);
        let changed = Self { count, ..*self };
        *self = changed.arriving_at(changed.fractions(time.min(self.idle_at())) + used);
    }

    #[inline]
    pub(super) fn used(&self, time: u64) -> u128 {
        self.arrival().saturating_sub(self.fractions(time))
    }

    #[inline]
    fn arrival(&self) -> u128 {
        self.fractions(self.ticks) + u128::from(self.fraction)
    }

    #[inline]
    fn fractions(&self, ticks: u64) -> u128 {
        u128::from(ticks) * u128::from(self.count)
    }

    fn arriving_at(self, fractions: u128) -> Self {
        let count = u128::from(self.count);
        Self {
            ticks: u64::try_from(fractions / count).unwrap_or(u64::MAX),
            fraction: (fractions % count) as u32,
            ..self
        }
    }
}

#[inline]
fn cost(bandwidth: &Bandwidth, units: u32) -> u128 {
    u128::from(units) * u128::from(bandwidth.period)
}
