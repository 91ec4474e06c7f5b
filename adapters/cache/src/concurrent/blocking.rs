//! Reads on a thread that has no executor.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::task::Wake;
use core::future::poll_fn;
use core::pin::pin;
use core::task::{Context, Poll, Waker};
use std::sync::Mutex;
use std::thread::{self, Thread};

use synod_time::{Clock, Instant, TimeSource};

use super::sync::lock;

/// An executor for one future with one timer at a time.
pub(super) struct Parker<'a, C> {
    clock: &'a C,
    alarm: Mutex<Instant>,
}

impl<'a, C: TimeSource> Parker<'a, C> {
    pub(super) const fn new(clock: &'a C) -> Self {
        let alarm = Mutex::new(Instant::NEVER);
        Self { clock, alarm }
    }

    pub(super) fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        let mut future = pin!(future);
        loop {
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return output;
            }
            let alarm = *lock(&self.alarm);
            thread::park_timeout(alarm.since(self.clock.read()));
        }
    }
}

#[async_trait::async_trait]
impl<C: TimeSource> Clock for Parker<'_, C> {
    fn now(&self) -> Instant {
        self.clock.read()
    }

    async fn sleep_until(&self, at: Instant) {
        let has_come = |_: &mut Context<'_>| {
            *lock(&self.alarm) = at;
            if self.now() >= at {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        };
        poll_fn(has_come).await;
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
