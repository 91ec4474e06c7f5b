//! The part of the engine that other threads read.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};
use std::task::{Poll, Waker};

use synod_core::LogIndex;

use super::records::Records;
use crate::runtime::lock;

/// The progress of an engine.
#[derive(Default)]
pub(crate) struct Shared {
    pub(super) version: AtomicU32,
    /// Whether an entry has carried a time, as the first request of a client does.
    pub(super) has_begun: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) records: Records,
    pub(crate) news: Vec<News>,
    pub(crate) has_ended: bool,
    waiting: Vec<Waker>,
}

/// An event on which the server acts.
#[derive(Debug)]
pub(crate) enum News {
    Upgraded {
        index: LogIndex,
        version: u32,
        /// Whether the cluster is new, so that no command has had other rules.
        is_first: bool,
    },
    Skipped(LogIndex),
    Warning(String),
}

impl Shared {
    /// Returns the version of the cluster, as far as this node has applied the log.
    pub(crate) fn version(&self) -> u32 {
        self.version.load(Relaxed)
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.has_begun.load(Relaxed)
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Waits until `find` returns a value. It runs again after each change of the records or the news. Returns `None` once
    /// the engine has ended.
    pub(crate) async fn wait<T>(&self, mut find: impl FnMut(&mut State) -> Option<T>) -> Option<T> {
        poll_fn(move |cx| {
            let mut state = self.lock();
            let found = find(&mut state);
            if found.is_some() || state.has_ended {
                return Poll::Ready(found);
            }
            if !state.waiting.iter().any(|it| it.will_wake(cx.waker())) {
                state.waiting.push(cx.waker().clone());
            }
            Poll::Pending
        })
        .await
    }

    /// Changes the state, and wakes all that wait.
    pub(crate) fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.lock();
        change(&mut state);
        let waiting = std::mem::take(&mut state.waiting);
        drop(state);
        waiting.into_iter().for_each(Waker::wake);
    }

    pub(crate) fn tell(&self, news: News) {
        self.change(|state| state.news.push(news));
    }
}
