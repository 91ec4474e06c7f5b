//! The queue of results from the worker to the driver.

use core::task::{Context, Waker};
use std::sync::Mutex;

use super::worker::Done;
use crate::sync::{lock, move_all, store_waker, wake_unlocked};

#[derive(Default)]
struct State {
    done: Vec<Done>,
    /// The waker of the driver, while there are no results.
    waker: Option<Waker>,
}

/// A queue of results.
#[derive(Default)]
pub(crate) struct Results(Mutex<State>);

impl Results {
    /// Adds a result and wakes the driver.
    pub(super) fn push(&self, done: Done) {
        let mut state = lock(&self.0);
        state.done.push(done);
        wake_unlocked(state.waker.take(), state);
    }

    /// Moves all results in `done` to the queue and wakes the driver.
    pub(super) fn append(&self, done: &mut Vec<Done>) {
        if done.is_empty() {
            return;
        }
        let mut state = lock(&self.0);
        move_all(done, &mut state.done);
        wake_unlocked(state.waker.take(), state);
    }

    /// Takes all results. If there are none, the next result wakes the caller.
    pub(super) fn take(&self, into: &mut Vec<Done>, cx: &Context<'_>) {
        let mut state = lock(&self.0);
        if !state.done.is_empty() {
            into.append(&mut state.done);
            return;
        }
        store_waker(&mut state.waker, cx.waker());
    }
}
