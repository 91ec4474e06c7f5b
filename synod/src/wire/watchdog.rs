//! The time-out for a connection that makes no progress.

use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;

use crate::runtime::Runtime;

/// A connection ends after one to two of these periods without progress.
const PERIOD: Duration = Duration::from_secs(15);

/// A timer that runs only while a connection waits for its other end.
pub(crate) struct Watchdog<'a> {
    runtime: &'a Runtime,
    alarm: Option<BoxFuture<'a, ()>>,
    /// The progress at the start of the period, if the connection has waited since then.
    progress: Option<u64>,
}

impl<'a> Watchdog<'a> {
    pub(crate) const fn new(runtime: &'a Runtime) -> Self {
        Self {
            runtime,
            alarm: None,
            progress: None,
        }
    }

    /// Fails if `progress`, a count of bytes, has not changed for a period. It is `None` while nothing is awaited.
    pub(crate) fn check(&mut self, cx: &mut Context<'_>, progress: Option<u64>) -> io::Result<()> {
        if progress.is_none() {
            self.progress = None;
            return Ok(());
        }
        while self
            .alarm
            .as_mut()
            .is_none_or(|alarm| alarm.poll_unpin(cx) == Poll::Ready(()))
        {
            if std::mem::replace(&mut self.progress, progress) == progress {
                return Err(io::Error::new(
                    io::ErrorKind::TimedOut,
                    format!("no progress for {PERIOD:?}"),
                ));
            }
            self.alarm = Some(self.runtime.sleep(PERIOD).boxed());
        }
        Ok(())
    }
}
