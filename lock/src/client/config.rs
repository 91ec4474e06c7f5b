//! The settings of a client.

use alloc::format;
use core::time::Duration;

use crate::error::Error;

/// The time-outs and limits of a client. None of them affects safety.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub struct Config {
    /// How long to wait for one server. With several servers, a tenth of the time-to-live (at least 50 ms) applies if that
    /// is shorter. Default: 2 s.
    pub request_timeout: Duration,
    /// The longest time after which a waiter asks again, in case that its wake-up was lost. Default: 2 s.
    pub poll_interval: Duration,
    /// How long waiters retry while the servers fail. Default: 90 s.
    pub outage_timeout: Duration,
    /// The most locks that are held, awaited or being released. Default: 1,000,000.
    pub max_claims: usize,
}

impl Config {
    pub(super) fn check(&self) -> Result<(), Error> {
        let zeros = [
            ("request_timeout", self.request_timeout.is_zero()),
            ("poll_interval", self.poll_interval.is_zero()),
            ("max_claims", self.max_claims == 0),
        ];
        match zeros.into_iter().find(|(_, is_zero)| *is_zero) {
            Some((name, _)) => Err(Error::Invalid(format!(
                "{name} (0) must be greater than zero"
            ))),
            None => Ok(()),
        }
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            request_timeout: Duration::from_secs(2),
            poll_interval: Duration::from_secs(2),
            outage_timeout: Duration::from_secs(90),
            max_claims: 1_000_000,
        }
    }
}
