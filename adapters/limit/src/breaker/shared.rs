//! The breaker with a clock.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::borrow::Borrow;
use core::fmt;
use core::time::Duration;
use std::sync::Mutex;

use super::config::Config;
use super::machine::{BreakerMachine, Outcome, Permit, Refused};
use super::status::Status;
use crate::sync::lock;
use crate::{DefaultClock, Instant, TimeSource, deadline};

/// A [`BreakerMachine`] that threads and tasks share. Clones are the same breaker. It needs no runtime.
#[derive(Clone)]
pub struct Breaker(Arc<Shared>);

struct Shared {
    machine: Mutex<BreakerMachine>,
    clock: Box<dyn TimeSource>,
    listener: Box<dyn Fn(Status) + Send + Sync>,
}

impl Breaker {
    /// Creates a closed breaker with a clock. `Breaker::from(config)` has the [`DefaultClock`].
    #[must_use]
    pub fn new(config: Config, clock: impl TimeSource + 'static) -> Self {
        Self::with_listener(config, clock, |_| {})
    }

    /// Creates a closed breaker that calls `listener` after a change of state, for logs and alarms.
    ///
    /// The listener runs without a lock, in the first call that notices the change. That call reports only the latest of several
    /// changes, and calls on different threads may report out of order. [`Status::transitions`] numbers the changes.
    #[must_use]
    pub fn with_listener(
        config: Config,
        clock: impl TimeSource + 'static,
        listener: impl Fn(Status) + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(Shared {
            machine: Mutex::new(BreakerMachine::new(config, clock.read())),
            clock: Box::new(clock),
            listener: Box::new(listener),
        }))
    }

    /// Runs `work` if the breaker permits it, and counts every error as a failure. Dropping the future cancels the call.
    ///
    /// # Errors
    ///
    /// The breaker refused the call and never polled `work`, or `work` failed.
    pub async fn call<T, E>(
        &self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, CallError<E>> {
        self.call_with(work, Outcome::of).await
    }

    /// Runs `work` if the breaker permits it, and counts the outcome that `classify` returns.
    ///
    /// Use it if clients can cause errors, such as "not found". Otherwise one client could open the breaker for all.
    ///
    /// # Errors
    ///
    /// The breaker refused the call and never polled `work`, or `work` failed.
    pub async fn call_with<T, E>(
        &self,
        work: impl Future<Output = Result<T, E>>,
        classify: impl FnOnce(&Result<T, E>) -> Outcome,
    ) -> Result<T, CallError<E>> {
        let mut call = Call::start(self)?;
        let result = work.await;
        call.outcome = match classify(&result) {
            // Nested scopes inherit the caller's deadline and fail at it. A client must not open the breaker by a short deadline.
            Outcome::Failure if deadline::remaining() == Some(Duration::ZERO) => Outcome::Cancelled,
            outcome => outcome,
        };
        result.map_err(CallError::Failed)
    }

    /// Issues the permit for work that is not one future, such as a blocking call.
    ///
    /// # Errors
    ///
    /// As for [`BreakerMachine::acquire`].
    pub fn acquire(&self) -> Result<Guard, Refused> {
        Call::start(self.clone()).map(Guard)
    }

    /// Returns the state with its age and cause.
    #[must_use]
    pub fn status(&self) -> Status {
        self.update(BreakerMachine::status)
    }

    /// Refuses all calls until [`reset`](Self::reset).
    pub fn force_open(&self) {
        self.update(BreakerMachine::force_open);
    }

    /// Lets calls pass, whatever their outcomes, until [`reset`](Self::reset). The status still counts them, as a dry run.
    pub fn force_closed(&self) {
        self.update(BreakerMachine::force_closed);
    }

    /// Closes the breaker with an empty window, from any state. Later failures open it again.
    pub fn reset(&self) {
        self.update(BreakerMachine::reset);
    }

    fn update<T>(&self, change: impl FnOnce(&mut BreakerMachine, Instant) -> T) -> T {
        let now = self.0.clock.read();
        let mut machine = lock(&self.0.machine);
        let before = machine.transitions;
        let result = change(&mut machine, now);
        if machine.transitions != before {
            let status = machine.status(now);
            drop(machine);
            (self.0.listener)(status);
        }
        result
    }
}

impl From<Config> for Breaker {
    fn from(config: Config) -> Self {
        Self::new(config, DefaultClock::new())
    }
}

impl Default for Breaker {
    fn default() -> Self {
        Config::default().into()
    }
}

impl fmt::Debug for Breaker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Breaker").field(&self.status()).finish()
    }
}

/// A permit of a [`Breaker`]. Dropping it without [`finish`](Self::finish) cancels the call.
#[derive(Debug)]
#[must_use = "dropping the guard cancels the call"]
pub struct Guard(Call<Breaker>);

impl Guard {
    /// Counts the outcome of the call.
    pub fn finish(mut self, outcome: Outcome) {
        self.0.outcome = outcome;
    }
}

/// A call that counts its outcome when it is dropped. Threads would contend for the count of the
/// `Arc`, so it borrows the breaker where it can.
#[derive(Debug)]
struct Call<B: Borrow<Breaker>> {
    breaker: B,
    permit: Option<Permit>,
    outcome: Outcome,
}

impl<B: Borrow<Breaker>> Call<B> {
    fn start(breaker: B) -> Result<Self, Refused> {
        Ok(Self {
            permit: Some(breaker.borrow().update(BreakerMachine::acquire)?),
            breaker,
            outcome: Outcome::Cancelled,
        })
    }
}

impl<B: Borrow<Breaker>> Drop for Call<B> {
    fn drop(&mut self) {
        if let Some(permit) = self.permit.take() {
            let breaker = self.breaker.borrow();
            breaker.update(|machine, now| machine.finish(now, permit, self.outcome));
        }
    }
}

/// The error of a call through a [`Breaker`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CallError<E> {
    /// The call was not started.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The call returned this error.
    #[error(transparent)]
    Failed(E),
}

impl<E> CallError<E> {
    /// Returns whether the call was started. Only its own error can tell more.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        match self {
            Self::Failed(_) => true,
            Self::Refused(_) => false,
        }
    }
}
