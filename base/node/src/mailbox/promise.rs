//! The answer to a request: a promise that the driver resolves, and the future that a task awaits.
//! Both share one small allocation.

use alloc::sync::Arc;
use core::mem;
use core::pin::Pin;
use core::task::{Context, Poll, Waker};
use std::sync::{Mutex, PoisonError};

use super::inbox::{Cost, Full, Inbox, Permit};
use crate::sync::{Wakers, lock, store_waker};

enum State<T> {
    Waiting(Option<Waker>),
    Done(T),
    /// The answer was taken, or will never come.
    Over,
}

struct Slot<T> {
    state: State<T>,
    /// Released when the answer is taken, or when both sides are dropped.
    permit: Permit,
}

/// The driver's side. If it is dropped without an answer, the [`Answer`] resolves to `None`.
pub(crate) struct Promise<T>(Option<Arc<Mutex<Slot<T>>>>);

impl<T> Promise<T> {
    /// Makes a promise and the future that it resolves.
    pub(crate) fn new(permit: Permit) -> (Self, Answer<T>) {
        let shared = Arc::new(Mutex::new(Slot {
            state: State::Waiting(None),
            permit,
        }));
        (Self(Some(Arc::clone(&shared))), Answer(Some(shared)))
    }

    /// Resolves the promise. `wakers` gets the waker of the task that awaits it.
    pub(crate) fn resolve(self, answer: T, wakers: &mut Wakers) {
        self.resolve_holding(answer, 0, wakers);
    }

    /// Resolves the promise with an answer that holds `bytes` until it is fetched.
    pub(crate) fn resolve_holding(mut self, answer: T, bytes: usize, wakers: &mut Wakers) {
        wakers.push(self.put(State::Done(answer), bytes));
    }

    /// Holds `bytes` with the permit of the request.
    ///
    /// # Errors
    ///
    /// The limit, if it would be exceeded.
    pub(crate) fn try_hold(&self, bytes: usize) -> Result<(), usize> {
        match &self.0 {
            Some(shared) => lock(shared).permit.try_hold(bytes),
            None => Ok(()),
        }
    }

    /// Returns whether the [`Answer`] was dropped.
    pub(crate) fn is_abandoned(&self) -> bool {
        let shared = self.0.as_ref();
        shared.is_none_or(|shared| Arc::strong_count(shared) == 1)
    }

    fn put(&mut self, state: State<T>, bytes: usize) -> Option<Waker> {
        let shared = self.0.take()?;
        let mut slot = lock(&shared);
        slot.permit.hold(bytes);
        match mem::replace(&mut slot.state, state) {
            State::Waiting(waker) => waker,
            State::Done(_) | State::Over => None,
        }
    }
}

impl<T> Drop for Promise<T> {
    fn drop(&mut self) {
        if self.0.is_some()
            && let Some(waker) = self.put(State::Over, 0)
        {
            waker.wake();
        }
    }
}

impl<R> Inbox<R> {
    /// Queues a request with a new promise, and returns the future of its answer.
    pub(crate) fn ask<T>(
        &self,
        cost: Cost,
        request: impl FnOnce(Promise<T>) -> R,
    ) -> Result<Answer<T>, Full> {
        self.push(cost, |permit| {
            let (promise, answer) = Promise::new(permit);
            (request(promise), answer)
        })
    }
}

/// The application's side: a future of the answer, or of `None` if the promise was dropped.
///
/// Dropping it does not cancel the request, which keeps its permit until it is decided.
pub(crate) struct Answer<T>(Option<Arc<Mutex<Slot<T>>>>);

impl<T> Answer<T> {
    /// Drops the future and releases the permit at once, for requests that cost nothing without it.
    pub(crate) fn abandon(self) {
        if let Some(shared) = &self.0 {
            lock(shared).permit.release();
        }
    }
}

impl<T> Future for Answer<T> {
    type Output = Option<T>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        let Some(shared) = self.0.take() else {
            return Poll::Ready(None);
        };
        // The driver releases the slot before it wakes the task, so mostly no lock is needed.
        let state = match Arc::try_unwrap(shared) {
            Ok(mutex) => {
                let slot = mutex.into_inner();
                slot.unwrap_or_else(PoisonError::into_inner).state
            }
            Err(shared) => {
                let mut slot = lock(&shared);
                if let State::Waiting(waker) = &mut slot.state {
                    store_waker(waker, cx.waker());
                    drop(slot);
                    self.0 = Some(shared);
                    return Poll::Pending;
                }
                // The task may send its next request as soon as it has the answer.
                slot.permit.release();
                mem::replace(&mut slot.state, State::Over)
            }
        };
        match state {
            State::Done(answer) => Poll::Ready(Some(answer)),
            State::Waiting(_) | State::Over => Poll::Ready(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::executor::block_on;

    #[test]
    fn an_answer_arrives() {
        let (promise, answer) = Promise::new(Permit::FREE);
        promise.resolve(7, &mut Wakers::default());
        assert_eq!(block_on(answer), Some(7));
    }

    #[test]
    fn a_dropped_promise_is_noticed() {
        let (promise, answer) = Promise::<u8>::new(Permit::FREE);
        let waiter = std::thread::spawn(|| block_on(answer));
        drop(promise);
        assert_eq!(waiter.join().unwrap(), None);
    }

    #[test]
    fn an_answer_that_was_dropped_is_ignored() {
        let (promise, answer) = Promise::new(Permit::FREE);
        drop(answer);
        promise.resolve(7, &mut Wakers::default());
    }
}
