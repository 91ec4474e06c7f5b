//! The status that the driver last published, for [`Handle::status`](crate::Handle::status) and
//! [`Handle::wait_for_status`](crate::Handle::wait_for_status).

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::future::poll_fn;
use core::mem;
use core::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use core::task::{Context, Poll, Waker};
use std::sync::{Mutex, MutexGuard};

use synod_core::Status;

use crate::sync::lock;

struct State<T> {
    version: u64,
    status: Option<Arc<T>>,
    /// By the id of the watcher, which removes its entry when it is dropped.
    wakers: BTreeMap<u64, Waker>,
    watchers: u64,
    ended: bool,
}

/// Wakes all watchers after it has released the lock: a task may poll as soon as it is woken.
fn wake_all<T>(mut state: MutexGuard<'_, State<T>>) {
    let wakers = mem::take(&mut state.wakers);
    drop(state);
    wakers.into_values().for_each(Waker::wake);
}

/// A watch channel for the status or the report of a node. The driver publishes only while there
/// are watchers. Drivers without a status use the channel only to announce their end.
pub(crate) struct StatusWatch<T = Status> {
    state: Mutex<State<T>>,
    watchers: AtomicUsize,
    /// Whether a watcher needs the present status. One status answers all requests.
    requested: AtomicBool,
}

impl<T: PartialEq + Clone> StatusWatch<T> {
    pub(crate) const fn new() -> Self {
        Self {
            state: Mutex::new(State {
                version: 0,
                status: None,
                wakers: BTreeMap::new(),
                watchers: 0,
                ended: false,
            }),
            watchers: AtomicUsize::new(0),
            requested: AtomicBool::new(false),
        }
    }

    pub(crate) fn is_watched(&self) -> bool {
        self.watchers.load(Ordering::Relaxed) > 0
    }

    /// Requests the present status, even if it has not changed. The caller must wake the driver.
    pub(crate) fn request(&self) {
        self.requested.store(true, Ordering::Release);
    }

    /// Returns whether there was a request since the last call. The driver must read the status
    /// after this call.
    pub(crate) fn take_request(&self) -> bool {
        self.requested.swap(false, Ordering::Acquire)
    }

    /// Publishes `status` if it has changed or was requested.
    pub(crate) fn publish(&self, status: T, requested: bool) {
        let mut state = lock(&self.state);
        if requested || state.status.as_deref() != Some(&status) {
            state.version += 1;
            state.status = Some(Arc::new(status));
            wake_all(state);
        }
    }

    /// Tells all watchers that the node has ended.
    pub(crate) fn end(&self) {
        let mut state = lock(&self.state);
        state.ended = true;
        wake_all(state);
    }

    pub(crate) fn has_ended(&self) -> bool {
        lock(&self.state).ended
    }

    /// Waits until the node has ended.
    pub(crate) async fn ended(&self) {
        let mut watcher = self.watch();
        while poll_fn(|cx| watcher.poll(cx)).await.is_some() {}
    }

    pub(crate) fn watch(&self) -> StatusWatcher<'_, T> {
        self.watchers.fetch_add(1, Ordering::Relaxed);
        let mut state = lock(&self.state);
        state.watchers += 1;
        StatusWatcher {
            watch: self,
            id: state.watchers,
            // A status that was published for an earlier watcher may be outdated.
            seen: state.version,
            last: None,
        }
    }
}

/// A receiver of statuses that are published after it was made.
pub(crate) struct StatusWatcher<'a, T> {
    watch: &'a StatusWatch<T>,
    id: u64,
    seen: u64,
    pub(crate) last: Option<Arc<T>>,
}

impl<T: Clone> StatusWatcher<'_, T> {
    /// Returns the next status, or `None` once the node has ended.
    pub(crate) fn poll(&mut self, cx: &Context<'_>) -> Poll<Option<Arc<T>>> {
        let mut state = lock(&self.watch.state);
        if state.ended {
            return Poll::Ready(None);
        }
        if state.version > self.seen {
            self.seen = state.version;
            self.last.clone_from(&state.status);
            return Poll::Ready(state.status.clone());
        }
        state.wakers.insert(self.id, cx.waker().clone());
        Poll::Pending
    }

    /// Returns the last status that was received.
    pub(crate) fn into_last(mut self) -> Option<Box<T>> {
        let last = self.last.take()?;
        Some(Box::new(Arc::unwrap_or_clone(last)))
    }
}

impl<T> Drop for StatusWatcher<'_, T> {
    fn drop(&mut self) {
        self.watch.watchers.fetch_sub(1, Ordering::Relaxed);
        lock(&self.watch.state).wakers.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::task::noop_waker;

    #[test]
    fn a_dropped_watcher_is_forgotten() {
        let watch = StatusWatch::<Status>::new();
        for _ in 0..100 {
            let mut watcher = watch.watch();
            let waker = noop_waker();
            assert!(watcher.poll(&Context::from_waker(&waker)).is_pending());
        }
        assert!(lock(&watch.state).wakers.is_empty());
        assert!(!watch.is_watched());
    }
}
