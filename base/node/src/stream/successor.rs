//! The next connection of a link, on its way from the handshake to the task that runs the link.

use core::mem;
use core::sync::atomic::{AtomicBool, Ordering};
use core::task::Waker;
use std::sync::Mutex;

use futures::task::AtomicWaker;
use synod_core::Instant;

use super::{BoxStream, Refusal};
use crate::sync::lock;

/// The next connection of a link, which a handshake passes to the task of the link.
pub(crate) struct Successor {
    /// Whether `state` has changed since the link's task has read it.
    changed: AtomicBool,
    state: Mutex<State>,
    link: AtomicWaker,
}

struct State {
    /// The time of the last security handshake.
    since: Instant,
    next: Next,
}

enum Next {
    None,
    /// The peer may already use the next connection.
    Announced,
    Ready(BoxStream),
}

impl Successor {
    pub(crate) fn new(since: Instant) -> Self {
        Self {
            changed: AtomicBool::new(false),
            state: Mutex::new(State {
                since,
                next: Next::None,
            }),
            link: AtomicWaker::new(),
        }
    }

    /// Announces a new connection before the peer can use it. From then on, the end of the old
    /// connection is not the end of the link. Dropping the result withdraws the announcement.
    ///
    /// # Errors
    ///
    /// [`Refusal::Superseded`] if another new connection is under way.
    pub(crate) fn announce(&self) -> Result<Announced<'_>, Refusal> {
        let mut state = lock(&self.state);
        if !matches!(state.next, Next::None) {
            return Err(Refusal::Superseded);
        }
        state.next = Next::Announced;
        Ok(Announced(Some(self)))
    }

    /// Returns the time of the last security handshake.
    pub(super) fn since(&self) -> Instant {
        lock(&self.state).since
    }

    /// Returns whether a new connection is announced or ready.
    pub(super) fn is_expected(&self) -> bool {
        !matches!(lock(&self.state).next, Next::None)
    }

    /// Returns whether there was a change since the last [`take`](Self::take).
    pub(super) fn has_changed(&self) -> bool {
        self.changed.load(Ordering::Acquire)
    }

    /// Takes the new connection if it is ready.
    pub(super) fn take(&self) -> Option<BoxStream> {
        if !self.has_changed() {
            return None;
        }
        self.changed.store(false, Ordering::Release);
        let next = &mut lock(&self.state).next;
        match mem::replace(next, Next::None) {
            Next::Ready(stream) => Some(stream),
            other => {
                *next = other;
                None
            }
        }
    }

    /// Registers the link's task to be woken by the next change.
    pub(super) fn register(&self, waker: &Waker) {
        self.link.register(waker);
    }

    fn set(&self, next: Next) {
        lock(&self.state).next = next;
        self.changed.store(true, Ordering::Release);
        self.link.wake();
    }
}

/// An announced connection.
pub(crate) struct Announced<'a>(Option<&'a Successor>);

impl Announced<'_> {
    /// Passes the connection to the link's task.
    pub(crate) fn ready(mut self, stream: BoxStream, now: Instant) {
        if let Some(successor) = self.0.take() {
            lock(&successor.state).since = now;
            successor.set(Next::Ready(stream));
        }
    }
}

impl Drop for Announced<'_> {
    fn drop(&mut self) {
        if let Some(successor) = self.0 {
            successor.set(Next::None);
        }
    }
}
