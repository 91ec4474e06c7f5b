//! The state that a runner shares with its handles.

use alloc::boxed::Box;
use alloc::string::ToString as _;
use core::future::poll_fn;
use core::sync::atomic::{AtomicBool, Ordering};
use core::task::Poll;
use core::time::Duration;

use futures::task::AtomicWaker;
use synod_time::{Clock, timeout};

use super::error::Error;
use super::policy::check_duration;
use super::store::SagaStore;
use crate::InvalidSetting;

/// The settings of one process.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The most sagas that the runner works on at once. Sagas in a backoff do not count. Default: 64.
    pub concurrency: usize,
    /// The interval at which the runner looks for sagas of other processes. Default: 500 ms.
    pub poll_interval: Duration,
    /// The longest wait for one request to the store. Default: 5 s.
    pub store_timeout: Duration,
}

impl Config {
    pub(super) fn check(&self) -> Result<(), InvalidSetting> {
        if self.concurrency == 0 {
            return Err(InvalidSetting("concurrency (0) must be at least 1".into()));
        }
        check_duration("poll_interval", self.poll_interval)?;
        check_duration("store_timeout", self.store_timeout)
    }
}

pub(super) struct Shared {
    pub(super) store: Box<dyn SagaStore>,
    pub(super) clock: Box<dyn Clock>,
    pub(super) config: Config,
    pub(super) signal: Signal,
}

impl Shared {
    pub(super) async fn write<T>(
        &self,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let answer = timeout(&*self.clock, self.config.store_timeout, request).await;
        answer.map_err(|late| Error::Unknown(late.to_string()))?
    }

    pub(super) async fn read<T>(
        &self,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        match self.write(request).await {
            Err(Error::Unknown(cause)) => Err(Error::Unavailable(cause)),
            answer => answer,
        }
    }

    pub(super) async fn sleep(&self, time: Duration) {
        self.clock.sleep_until(self.clock.now() + time).await;
    }
}

/// Tells the runner that a saga is due.
#[derive(Default)]
pub(super) struct Signal {
    is_raised: AtomicBool,
    runner: AtomicWaker,
}

impl Signal {
    pub(super) fn raise(&self) {
        self.is_raised.store(true, Ordering::Release);
        self.runner.wake();
    }

    pub(super) fn raised(&self) -> impl Future<Output = ()> {
        poll_fn(|cx| {
            self.runner.register(cx.waker());
            if self.is_raised.swap(false, Ordering::AcqRel) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            concurrency: 64,
            poll_interval: Duration::from_millis(500),
            store_timeout: Duration::from_secs(5),
        }
    }
}
