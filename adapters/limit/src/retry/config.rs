//! The settings of retries.

use alloc::format;
use core::time::Duration;

use synod_time::Backoff;

use crate::InvalidSetting;
use crate::resilience::check;

/// The time over which the budget counts calls and retries.
pub(super) const BUDGET_WINDOW: Duration = Duration::from_secs(10);

/// The valid settings of retries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Config {
    pub(super) delays: Delays,
    pub(super) max_attempts: u32,
    pub(super) max_server_wait: Duration,
    pub(super) budget: Option<Budget>,
}

impl Config {
    /// Returns a builder for the same delay before each retry, without jitter. The delay may be zero.
    pub const fn fixed(delay: Duration) -> ConfigBuilder {
        ConfigBuilder::new(Delays::Fixed(delay))
    }

    /// Returns a builder for delays with full jitter: each is uniform between zero and a ceiling. The ceiling is `first` before the
    /// first retry, and doubles up to `max`.
    pub const fn exponential(first: Duration, max: Duration) -> ConfigBuilder {
        ConfigBuilder::new(Delays::Exponential { first, max })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Delays {
    Fixed(Duration),
    Exponential { first: Duration, max: Duration },
}

impl Delays {
    /// Returns the delay after the attempt with this number, from 1. `jitter` is uniform over all `u64`.
    pub(super) fn delay(self, attempt: u32, jitter: u64) -> Duration {
        match self {
            Self::Fixed(delay) => delay,
            Self::Exponential { first, max } => {
                Backoff::new(first, max).delay_from(Duration::ZERO, attempt - 1, jitter)
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Budget {
    percent: u32,
    min_per_second: u32,
}

impl Budget {
    /// Returns the retries that a window with `calls` may have.
    pub(super) fn allowance(self, calls: u64) -> u64 {
        calls * u64::from(self.percent) / 100
            + u64::from(self.min_per_second) * BUDGET_WINDOW.as_secs()
    }
}

/// The builder of a [`Config`].
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct ConfigBuilder(Config);

impl ConfigBuilder {
    const fn new(delays: Delays) -> Self {
        let builder = Self(Config {
            delays,
            max_attempts: 3,
            max_server_wait: Duration::from_secs(60),
            budget: None,
        });
        builder.budget(20, 10)
    }

    /// Sets the most attempts of one call, including the first. The default is 3.
    pub const fn max_attempts(mut self, attempts: u32) -> Self {
        self.0.max_attempts = attempts;
        self
    }

    /// Sets the longest wait that a server may ask for. A longer one ends the call. The default is 60 s.
    pub const fn max_server_wait(mut self, wait: Duration) -> Self {
        self.0.max_server_wait = wait;
        self
    }

    /// Limits the retries of the last 10 s to `percent` of the calls in that time, plus 10 times `min_per_second`.
    ///
    /// The budget bounds the load that retries add to a dependency that is down. The default is 20 % plus 10 per second.
    pub const fn budget(mut self, percent: u32, min_per_second: u32) -> Self {
        self.0.budget = Some(Budget {
            percent,
            min_per_second,
        });
        self
    }

    /// Removes the budget, so that an outage multiplies the load by `max_attempts`.
    pub const fn without_budget(mut self) -> Self {
        self.0.budget = None;
        self
    }

    /// Checks the settings.
    ///
    /// # Errors
    ///
    /// `max_attempts` is zero, a time exceeds one year, the first exponential delay is below one millisecond or above the longest,
    /// or the budget allows no retry or more than 1,000 %.
    pub fn build(self) -> Result<Config, InvalidSetting> {
        let config = self.0;
        match config.delays {
            Delays::Fixed(delay) => check::at_least("the delay", delay, Duration::ZERO)?,
            Delays::Exponential { first, max } => {
                check::period("the first delay", first)?;
                check::period("the longest delay", max)?;
                if first > max {
                    return Err(InvalidSetting(format!(
                        "the first delay ({first:?}) must not exceed the longest delay ({max:?})"
                    )));
                }
            }
        }
        check::count("max_attempts", config.max_attempts, 1..=u32::MAX)?;
        check::at_least("max_server_wait", config.max_server_wait, Duration::ZERO)?;
        if let Some(budget) = config.budget {
            check::count("the percent of the budget", budget.percent, 0..=1_000)?;
            if budget.percent == 0 && budget.min_per_second == 0 {
                return Err(InvalidSetting(
                    "the budget (0 % plus 0 per second) must allow a retry; set max_attempts to 1 for no retries".into(),
                ));
            }
        }
        Ok(config)
    }
}
