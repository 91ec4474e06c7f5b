//! Retries with a clock.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::error::Error;
use core::fmt;
use core::mem;
use core::task::Poll;
use std::sync::Mutex;

use super::config::Config;
use super::machine::{Failure, Idempotency, RetryMachine, Status, Stop};
use crate::deadline::{self, Deadline};
use crate::sync::lock;
use crate::{Clock, DefaultClock, Instant};

/// A [`RetryMachine`] that tasks share, and that waits between attempts. Clones share the budget.
#[derive(Clone)]
pub struct Retry(Arc<Shared>);

struct Shared {
    machine: Mutex<RetryMachine>,
    clock: Box<dyn Clock>,
}

impl From<Config> for Retry {
    fn from(config: Config) -> Self {
        Self::new(config, DefaultClock::new())
    }
}

impl Retry {
    /// Creates the policy with a random seed, so that the processes of a fleet do not retry in step.
    /// `Retry::from(config)` has the [`DefaultClock`].
    #[must_use]
    pub fn new(config: Config, clock: impl Clock + 'static) -> Self {
        let seed = synod_time::lockstep::random();
        Self(Arc::new(Shared {
            machine: Mutex::new(RetryMachine::new(config, seed)),
            clock: Box::new(clock),
        }))
    }

    /// Runs `attempt`, and repeats it only after errors that `classify` calls [`Failure::NOT_EXECUTED`].
    ///
    /// # Errors
    ///
    /// The last error, and the reason for which the call ended.
    pub async fn call<T, E, F: Future<Output = Result<T, E>>>(
        &self,
        attempt: impl FnMut() -> F,
        classify: impl FnMut(&E) -> Failure,
    ) -> Result<T, RetryError<E>> {
        self.run(Idempotency::NotIdempotent, attempt, classify)
            .await
    }

    /// Runs `attempt`, and repeats it also after errors that `classify` calls [`Failure::UNKNOWN`].
    ///
    /// # Errors
    ///
    /// The last error, and the reason for which the call ended.
    pub async fn call_idempotent<T, E, F: Future<Output = Result<T, E>>>(
        &self,
        attempt: impl FnMut() -> F,
        classify: impl FnMut(&E) -> Failure,
    ) -> Result<T, RetryError<E>> {
        self.run(Idempotency::Idempotent, attempt, classify).await
    }

    /// Returns the counters since the start.
    #[must_use]
    pub fn status(&self) -> Status {
        lock(&self.0.machine).status()
    }

    pub(super) async fn run<T, E, F: Future<Output = Result<T, E>>>(
        &self,
        idempotency: Idempotency,
        mut attempt: impl FnMut() -> F,
        mut classify: impl FnMut(&E) -> Failure,
    ) -> Result<T, RetryError<E>> {
        let Shared { machine, clock } = &*self.0;
        let now = clock.now();
        let deadline = deadline::remaining().map(|left| Deadline::after(now, left));
        let mut attempts = lock(machine).begin(now, idempotency, deadline);
        let (error, stop) = loop {
            let error = match attempt().await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            let (failure, now) = (classify(&error), clock.now());
            let decision = lock(machine).failed(now, &mut attempts, failure);
            let charge = decision.is_ok().then(|| Charge(machine, now));
            match decision {
                Ok(wait) if wait.is_zero() => yield_now().await,
                Ok(wait) => clock.sleep_until(now + wait).await,
                Err(stop) => break (error, stop),
            }
            if attempts.has_deadline_passed(clock.now()) {
                break (error, Stop::Deadline);
            }
            // The retry starts, so the budget keeps its charge.
            mem::forget(charge);
        };
        Err(RetryError {
            error,
            stop,
            attempts: attempts.failed(),
            may_have_executed: attempts.may_have_executed(),
        })
    }
}

/// The charge for a retry that has not started, with its time. Dropping it refunds the budget.
struct Charge<'a>(&'a Mutex<RetryMachine>, Instant);

impl Drop for Charge<'_> {
    fn drop(&mut self) {
        lock(self.0).recent_retries.take_back(self.1);
    }
}

/// Lets other tasks run. Attempts that fail at once would otherwise block the thread if the delay is zero.
async fn yield_now() {
    let mut has_yielded = false;
    core::future::poll_fn(|context| {
        if mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

impl fmt::Debug for Retry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Retry").field(&self.status()).finish()
    }
}

/// The error of a call that is not repeated again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct RetryError<E> {
    /// The error of the last attempt.
    pub error: E,
    /// The reason for which the call ended.
    pub stop: Stop,
    /// The number of attempts.
    pub attempts: u32,
    /// Whether any attempt may have had an effect, even if the last had none.
    pub may_have_executed: bool,
}

impl<E> RetryError<E> {
    /// Returns whether the call may have taken effect, or may still. It covers all attempts.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        self.may_have_executed
    }
}

impl<E: fmt::Display> fmt::Display for RetryError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let effect = match self.may_have_executed {
            true => "the call's effect is unknown",
            false => "the call had no effect",
        };
        let (error, attempts, stop) = (&self.error, self.attempts, self.stop);
        write!(f, "{error} (attempt {attempts}; {stop}; {effect})")
    }
}

impl<E: Error> Error for RetryError<E> {
    /// Returns the source of the last error, whose own text is part of this error's.
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.error.source()
    }
}
