//! Wall-clock time as a value.

use core::fmt;
use core::ops::{Add, Sub};
use core::time::Duration;

/// A reading of a wall clock, in milliseconds from 1970 to the end of 9999. It prints as RFC 3339, and arithmetic saturates.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UnixTime(u64);

impl UnixTime {
    /// The last millisecond of the year 9999.
    pub const MAX: Self = Self(253_402_300_799_999);

    /// Reads the clock of the operating system. A time before 1970 becomes 1970.
    #[cfg(feature = "std")]
    #[must_use]
    #[inline]
    pub fn now() -> Self {
        synod_time::lockstep::system_time().into()
    }

    /// Returns the time `millis` milliseconds after the start of 1970.
    #[must_use]
    #[inline]
    pub const fn from_millis(millis: u64) -> Self {
        if millis < Self::MAX.0 {
            Self(millis)
        } else {
            Self::MAX
        }
    }

    /// Returns the milliseconds since the start of 1970.
    #[must_use]
    #[inline]
    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// Returns the time that has passed since `earlier`, or zero if `earlier` is later than `self`.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }

    /// Returns the year, the month and the day.
    fn date(self) -> (u64, u64, u64) {
        // Years begin in March here, so a leap day is the last day of its year. There are 719,468
        // days from March of the year 0 to 1970, and each five months from March have 153 days.
        let first_day = |year: u64| 365 * year + year / 4 - year / 100 + year / 400;
        let days = self.0 / 86_400_000 + 719_468;
        let latest = (days + 2) * 400 / first_day(400);
        let year = latest - u64::from(first_day(latest) > days);
        let day = days - first_day(year);
        let month = (5 * day + 2) / 153;
        let day = day - (153 * month + 2) / 5;
        (year + month / 10, (month + 2) % 12 + 1, day + 1)
    }
}

#[inline]
fn millis(span: Duration) -> u64 {
    let whole = span.as_secs().saturating_mul(1000);
    whole.saturating_add(span.subsec_millis().into())
}

impl Add<Duration> for UnixTime {
    type Output = Self;

    #[inline]
    fn add(self, by: Duration) -> Self {
        Self::from_millis(self.0.saturating_add(millis(by)))
    }
}

impl Sub<Duration> for UnixTime {
    type Output = Self;

    fn sub(self, by: Duration) -> Self {
        Self(self.0.saturating_sub(millis(by)))
    }
}

#[cfg(feature = "std")]
impl From<std::time::SystemTime> for UnixTime {
    #[inline]
    fn from(time: std::time::SystemTime) -> Self {
        Self(0) + (time.duration_since(std::time::UNIX_EPOCH)).unwrap_or_default()
    }
}

#[cfg(feature = "std")]
impl From<UnixTime> for std::time::SystemTime {
    fn from(time: UnixTime) -> Self {
        std::time::UNIX_EPOCH + Duration::from_millis(time.0)
    }
}

impl fmt::Display for UnixTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (year, month, day) = self.date();
        let (seconds, millis) = (self.0 / 1000, self.0 % 1000);
        let (hour, minute, second) = (seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
        write!(
            f,
            "{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{millis:03}Z"
        )
    }
}

impl fmt::Debug for UnixTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
