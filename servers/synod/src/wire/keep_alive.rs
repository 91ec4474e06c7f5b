//! The signs by which a client tells a slow query from a node that will not answer.

use std::sync::Mutex;
use std::time::Duration;

use synod_core::Instant;

use crate::runtime::lock;

/// The time from which a query counts as slow, and the interval of its keep-alives.
pub(crate) const SLOW_QUERY: Duration = Duration::from_millis(100);

/// The hint at a time-out during a slow query.
pub(crate) const STILL_RUNNING: &str = "a slow query is still running; raise `with_timeout`";

/// The expiry of the last keep-alive.
#[derive(Default)]
pub(crate) struct KeepAlive(Mutex<Instant>);

impl KeepAlive {
    /// The silence that a keep-alive allows, as long as a first attempt.
    pub(crate) const SPAN: Duration = Duration::from_secs(1);

    pub(crate) fn renew(&self, now: Instant) {
        *lock(&self.0) = now + Self::SPAN;
    }

    pub(crate) fn holds(&self, now: Instant) -> bool {
        now < *lock(&self.0)
    }
}
