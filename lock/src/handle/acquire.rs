//! The options of an acquisition, and its future.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::marker::PhantomData;
use core::time::Duration;

use futures::future::BoxFuture;
use synod_core::io::{Calls as _, NoEvent};

use super::held::{ClaimGuard, Held};
use super::shared::Session;
use crate::client::{Command, Event};
use crate::error::Error;
use crate::fence::{Fence, Strength};
use crate::request::{LockRequest, Mode};

/// A request for a lock. Await it for a [`Held`] or an [`Error`]. Dropping the future withdraws the request.
#[derive(Clone, Debug)]
#[must_use = "await the request"]
pub struct Acquire<S> {
    pub(super) session: Arc<Session>,
    pub(super) request: LockRequest,
    pub(super) strength: PhantomData<S>,
}

impl<S> Acquire<S> {
    /// Sets how the lock is shared. Default: [`Mode::Exclusive`].
    pub const fn mode(mut self, mode: Mode) -> Self {
        self.request.mode = mode;
        self
    }

    /// Gives up after `limit`, with the error of the last attempt. Zero makes exactly one attempt. Default: no limit.
    pub const fn within(mut self, limit: Duration) -> Self {
        self.request.wait = Some(limit);
        self
    }

    /// Sets the description of the holder in a status, such as the address of a leader. Default: the host and the process id.
    pub fn label(mut self, label: &str) -> Self {
        self.request.label = label.into();
        self
    }

    /// Keeps the lock taken for this long after its grant, even if it is released. At most the time-to-live. Default: zero.
    pub const fn hold_at_least(mut self, time: Duration) -> Self {
        self.request.min_hold = time;
        self
    }

    /// Releases the lock this long after its grant, so that a job that hangs does not keep it. The
    /// holder gets [`Lost::HeldTooLong`](crate::Lost::HeldTooLong). A stopped process releases
    /// nothing, so its lease lasts for its time-to-live. Default: no limit.
    pub const fn hold_at_most(mut self, time: Duration) -> Self {
        self.request.max_hold = Some(time);
        self
    }
}

impl<S: Strength> IntoFuture for Acquire<S> {
    type Output = Result<Held<S>, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let (name, mode) = (self.request.name.clone(), self.request.mode);
            let claim = Arc::new(ClaimGuard::new(self.session));
            let command = Command::Acquire(claim.id, self.request);
            match claim.session.call(command).await {
                Ok(Event::Acquired(_, token)) => Ok(Held {
                    claim,
                    fence: Fence::new(name, token?, mode == Mode::Exclusive),
                    mode,
                }),
                Err(NoEvent::Replied(Err(error))) => Err(error),
                Ok(_) | Err(_) => Err(Error::Stopped),
            }
        })
    }
}
