//! Futures that are dropped or paused between two polls.

use core::future::poll_fn;
use core::pin::pin;
use core::task::{Poll, Waker};
use std::sync::{Arc, Mutex};

/// Drops `future` when it has returned `Pending` `awaits` times. Returns whether it has completed.
pub async fn ends_within(mut awaits: usize, future: impl Future) -> bool {
    let mut future = pin!(future);
    let limited = poll_fn(|context| {
        awaits -= 1;
        match future.as_mut().poll(context) {
            Poll::Pending if awaits > 0 => Poll::Pending,
            poll => Poll::Ready(poll.is_ready()),
        }
    });
    limited.await
}

/// A switch that pauses a future, as if its process were stopped.
#[derive(Clone, Debug, Default)]
pub struct Pause(Arc<Mutex<Option<Waker>>>);

impl Pause {
    /// Runs `future` while the switch is off.
    pub async fn control(self, future: impl Future<Output = ()>) {
        let mut future = pin!(future);
        let controlled = poll_fn(|context| {
            if let Some(waker) = &mut *self.0.lock().unwrap() {
                waker.clone_from(context.waker());
                return Poll::Pending;
            }
            future.as_mut().poll(context)
        });
        controlled.await;
    }

    /// Pauses or resumes the future.
    pub fn set(&self, is_on: bool) {
        let next = is_on.then(|| Waker::noop().clone());
        let earlier = core::mem::replace(&mut *self.0.lock().unwrap(), next);
        earlier.into_iter().for_each(Waker::wake);
    }

    /// Returns whether the future is paused.
    pub fn is_on(&self) -> bool {
        self.0.lock().unwrap().is_some()
    }
}
