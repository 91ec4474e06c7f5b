//! A semaphore for the jobs that wait for a thread of the log, by their number and their bytes.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use std::sync::Mutex;

use futures::channel::oneshot;

use crate::sync::lock;

/// A semaphore that serves its callers in order.
#[derive(Clone, Debug)]
pub(super) struct Semaphore {
    /// The state is consistent at every point where a panic could occur.
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    max_jobs: usize,
    max_bytes: usize,
    jobs: usize,
    bytes: usize,
    /// The callers that wait, with the bytes that they need.
    waiting: VecDeque<(usize, oneshot::Sender<Permit>)>,
}

/// A permit for one job, released when it is dropped.
#[derive(Debug)]
pub(super) struct Permit {
    semaphore: Semaphore,
    bytes: usize,
}

impl Semaphore {
    /// Makes a semaphore for `max_jobs` jobs with `max_bytes` bytes in all. A single job may have
    /// more bytes.
    pub(super) fn new(max_jobs: usize, max_bytes: usize) -> Self {
        Self {
            state: Arc::new(Mutex::new(State {
                max_jobs,
                max_bytes,
                jobs: 0,
                bytes: 0,
                waiting: VecDeque::new(),
            })),
        }
    }

    /// Waits for a permit for a job of `bytes`. The first poll of the future determines its
    /// position in the queue.
    pub(super) async fn acquire(&self, bytes: usize) -> Permit {
        let permit = {
            let mut state = lock(&self.state);
            if state.waiting.is_empty() && state.has_room(bytes) {
                return self.permit(&mut state, bytes);
            }
            let (sender, permit) = oneshot::channel();
            state.waiting.push_back((bytes, sender));
            permit
        };
        permit
            .await
            .expect("the queue keeps the sender until it has sent a permit")
    }

    fn permit(&self, state: &mut State, bytes: usize) -> Permit {
        state.jobs += 1;
        state.bytes += bytes;
        Permit {
            semaphore: self.clone(),
            bytes,
        }
    }

    /// Makes a permit for the first caller that waits, if there is room for its job.
    fn next(&self) -> Option<(oneshot::Sender<Permit>, Permit)> {
        let mut state = lock(&self.state);
        let (bytes, _) = state.waiting.front()?;
        if !state.has_room(*bytes) {
            return None;
        }
        let (bytes, sender) = state.waiting.pop_front()?;
        let permit = self.permit(&mut state, bytes);
        Some((sender, permit))
    }
}

impl State {
    const fn has_room(&self, bytes: usize) -> bool {
        self.jobs == 0
            || (self.jobs < self.max_jobs && bytes <= self.max_bytes.saturating_sub(self.bytes))
    }
}

impl Permit {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut state = lock(&self.semaphore.state);
        state.jobs -= 1;
        state.bytes -= self.bytes;
        // Callers whose future was dropped need no permit.
        state.waiting.retain(|(_, sender)| !sender.is_canceled());
        drop(state);
        while let Some((sender, permit)) = self.semaphore.next() {
            // If the future was dropped just now, dropping the permit releases it.
            drop(sender.send(permit));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn permits_are_given_in_the_order_of_the_calls() {
        let semaphore = Semaphore::new(2, 100);
        let one = semaphore.acquire(60).now_or_never().unwrap();
        let mut large = core::pin::pin!(semaphore.acquire(90).fuse());
        assert!(large.as_mut().now_or_never().is_none());
        // There is room for it, but an earlier caller waits.
        let mut small = core::pin::pin!(semaphore.acquire(1).fuse());
        assert!(small.as_mut().now_or_never().is_none());
        drop(one);
        let large = large.now_or_never().unwrap();
        let small = small.now_or_never().unwrap();
        assert_eq!((large.bytes(), small.bytes()), (90, 1));
        assert!(
            semaphore.acquire(0).now_or_never().is_none(),
            "two jobs are the limit"
        );
    }

    #[test]
    fn a_single_job_may_have_any_size() {
        let semaphore = Semaphore::new(2, 100);
        let large = semaphore.acquire(1000).now_or_never().unwrap();
        assert!(semaphore.acquire(1).now_or_never().is_none());
        drop(large);
        assert!(semaphore.acquire(100).now_or_never().is_some());
    }

    #[test]
    fn dropped_futures_take_no_permit() {
        let semaphore = Semaphore::new(1, 100);
        let one = semaphore.acquire(1).now_or_never().unwrap();
        let served = {
            let mut dropped = core::pin::pin!(semaphore.acquire(1));
            assert!(dropped.as_mut().now_or_never().is_none());
            // The future gets a permit and is never polled again.
            drop(one);
            semaphore.acquire(1).now_or_never().is_some()
        };
        assert!(!served);
        assert!(semaphore.acquire(1).now_or_never().is_some());
        for _ in 0..10 {
            assert!(semaphore.acquire(1).now_or_never().is_some());
        }
        let state = lock(&semaphore.state);
        assert_eq!((state.jobs, state.bytes, state.waiting.len()), (0, 0, 0));
    }
}
