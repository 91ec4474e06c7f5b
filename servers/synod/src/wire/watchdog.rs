//! The time-out for a connection that makes no progress.

use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;

use crate::runtime::Runtime;

/// By default, a connection ends after one to two of these periods without progress.
const PERIOD: Duration = Duration::from_secs(15);

/// A timer that runs only while a connection waits for its other end.
pub(crate) struct Watchdog<'a> {
    runtime: &'a Runtime,
    period: Duration,
    alarm: Option<BoxFuture<'a, ()>>,
    /// The progress at the start of the period, if the connection has waited since then.
    progress: Option<u64>,
}

impl<'a> Watchdog<'a> {
    pub(crate) const fn new(runtime: &'a Runtime) -> Self {
        Self::with_period(runtime, PERIOD)
    }

    pub(crate) const fn with_period(runtime: &'a Runtime, period: Duration) -> Self {
        Self {
            runtime,
            period,
            alarm: None,
            progress: None,
        }
    }

    /// Fails if `progress`, a count of bytes, has not changed for a period. It is `None` while nothing is awaited.
    pub(crate) fn check(&mut self, cx: &mut Context<'_>, progress: Option<u64>) -> io::Result<()> {
        if self.is_below(cx, progress, 1) {
            let why = format!("no progress for {:?}", self.period);
            return Err(io::Error::new(io::ErrorKind::TimedOut, why));
        }
        Ok(())
    }

    /// Returns whether a period has just ended in which `progress` has changed by less than `least`.
    pub(crate) fn is_below(
        &mut self,
        cx: &mut Context<'_>,
        progress: Option<u64>,
        least: u64,
    ) -> bool {
        let Some(now) = progress else {
            self.progress = None;
            return false;
        };
        let mut is_below = false;
        while self
            .alarm
            .as_mut()
            .is_none_or(|alarm| alarm.poll_unpin(cx) == Poll::Ready(()))
        {
            let before = self.progress.replace(now);
            is_below = before.is_some_and(|before| now.abs_diff(before) < least);
            self.alarm = Some(self.runtime.sleep(self.period).boxed());
        }
        is_below
    }
}
