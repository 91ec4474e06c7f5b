//! The concurrency limiter as a plain value.

use core::time::Duration;

use crate::resilience::check;
use crate::resilience::permits::{PermitId, Permits};
use crate::{Instant, InvalidSetting};

/// A limit on outstanding permits. Permits expire, so a holder that hangs or forgets its permit cannot reduce the limit forever.
///
/// A `now` that is earlier than a previous one counts as the previous one.
///
/// ```
/// use core::time::Duration;
/// use synod_limit::Instant;
/// use synod_limit::concurrency::ConcurrencyLimiter;
///
/// let mut limiter = ConcurrencyLimiter::new(1, Duration::from_secs(5))?;
/// let first = limiter.acquire(Instant::from_millis(0))?;
/// assert!(limiter.acquire(Instant::from_millis(4_999)).is_err());
///
/// let second = limiter.acquire(Instant::from_millis(5_000))?;
/// assert!(limiter.release(Instant::from_millis(5_001), first).is_err());
/// limiter.release(Instant::from_millis(5_002), second)?;
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct ConcurrencyLimiter {
    limit: u32,
    permits: Permits,
    now: Instant,
    expired: u64,
}

impl ConcurrencyLimiter {
    /// Creates a limiter of `limit` permits. Each expires `permit_timeout` after it was issued or renewed.
    ///
    /// # Errors
    ///
    /// `limit` is zero, or `permit_timeout` is not from one millisecond to one year.
    pub fn new(limit: u32, permit_timeout: Duration) -> Result<Self, InvalidSetting> {
        check_limit(limit)?;
        check::period("permit_timeout", permit_timeout)?;
        Ok(Self {
            limit,
            permits: Permits::new(permit_timeout),
            now: Instant::START,
            expired: 0,
        })
    }

    /// Issues a permit.
    ///
    /// # Errors
    ///
    /// All permits are outstanding.
    #[inline]
    pub fn acquire(&mut self, now: Instant) -> Result<Permit, LimitReached> {
        self.advance(now);
        if self.permits.len() >= self.limit {
            return Err(LimitReached { limit: self.limit });
        }
        Ok(Permit(self.permits.issue(self.now)))
    }

    /// Starts the time-out of a permit again.
    ///
    /// # Errors
    ///
    /// The permit has expired, and another caller may have replaced its holder.
    pub fn renew(&mut self, now: Instant, permit: &mut Permit) -> Result<(), PermitExpired> {
        self.release(now, Permit(permit.0))?;
        permit.0 = self.permits.issue(self.now);
        Ok(())
    }

    /// Frees a permit.
    ///
    /// # Errors
    ///
    /// The permit has expired, and was freed then.
    pub fn release(&mut self, now: Instant, permit: Permit) -> Result<(), PermitExpired> {
        self.advance(now);
        self.permits.remove(permit.0).ok_or(PermitExpired)?;
        Ok(())
    }

    /// Changes the limit. Outstanding permits stay valid, even if they exceed it.
    ///
    /// # Errors
    ///
    /// `limit` is zero. The previous limit stays.
    pub fn set_limit(&mut self, limit: u32) -> Result<(), InvalidSetting> {
        check_limit(limit)?;
        self.limit = limit;
        Ok(())
    }

    /// Returns the time at which the oldest outstanding permit expires, for a timer.
    #[must_use]
    pub fn next_expiry(&self) -> Option<Instant> {
        self.permits.next_expiry()
    }

    /// Returns the limit and its use.
    pub fn status(&mut self, now: Instant) -> Status {
        self.advance(now);
        Status {
            limit: self.limit,
            in_flight: self.permits.len(),
            oldest: self.permits.oldest().map(|issued| self.now.since(issued)),
            expired: self.expired,
        }
    }

    fn advance(&mut self, now: Instant) {
        self.now = self.now.max(now);
        while self.permits.pop_expired(self.now).is_some() {
            self.expired += 1;
        }
    }
}

fn check_limit(limit: u32) -> Result<(), InvalidSetting> {
    check::count("limit", limit, 1..=u32::MAX)
}

/// The right to one call. Return it to the [`ConcurrencyLimiter`] that issued it.
#[derive(Debug)]
#[must_use = "a permit that is not released counts until it expires"]
pub struct Permit(PermitId);

/// The use of a concurrency limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Status {
    /// The current limit.
    pub limit: u32,
    /// The number of outstanding permits.
    pub in_flight: u32,
    /// The longest time since an outstanding permit was issued or renewed.
    pub oldest: Option<Duration>,
    /// The number of permits that have expired since the start.
    pub expired: u64,
}

/// The refusal of a [`ConcurrencyLimiter`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the limit of {limit} calls in flight is reached")]
pub struct LimitReached {
    /// The current limit.
    pub limit: u32,
}

/// The error of a permit that was held for its whole time-out.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the permit has expired; renew it earlier or raise permit_timeout")]
pub struct PermitExpired;
