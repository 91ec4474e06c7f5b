//! The deadline of a future and of all calls in it.

use alloc::sync::Arc;
use core::cell::RefCell;
use core::fmt;
use core::future::poll_fn;
use core::pin::pin;
use core::time::Duration;

use synod_time::timeout_at;

use super::value::Deadline;
use crate::Clock;

std::thread_local! {
    /// The innermost scope whose future this thread is polling.
    static CURRENT: RefCell<Option<Scope>> = const { RefCell::new(None) };
}

/// A [`Deadline`] with its clock, which applies to a future and to all calls in it.
#[derive(Clone)]
pub struct Scope {
    clock: Arc<dyn Clock>,
    deadline: Deadline,
}

impl Scope {
    /// Creates a scope that ends `timeout` from now.
    #[must_use]
    pub fn new(clock: impl Clock + 'static, timeout: Duration) -> Self {
        Self::on_shared_clock(Arc::new(clock), timeout)
    }

    pub(crate) fn on_shared_clock(clock: Arc<dyn Clock>, timeout: Duration) -> Self {
        let deadline = Deadline::after(clock.now(), timeout);
        Self { clock, deadline }
    }

    /// Returns the innermost scope in which the calling future runs, to pass it to a spawned task.
    #[must_use]
    pub fn current() -> Option<Self> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Returns a scope that ends earlier by `margin`, which leaves the caller time to handle a failure.
    #[must_use]
    pub fn reserve(mut self, margin: Duration) -> Self {
        self.deadline = self.deadline.reserve(margin);
        self
    }

    /// Returns the time that is left, which is zero once the deadline has passed.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.deadline.remaining(self.clock.now())
    }

    /// Runs `work` until this deadline or that of an enclosing scope, whichever is earlier.
    ///
    /// A result that is ready is returned even if the deadline has passed, since it says more than "unknown".
    ///
    /// # Errors
    ///
    /// The deadline passed before `work` was polled, or `work` was dropped at an await.
    pub async fn run<F: Future>(mut self, work: F) -> Result<F::Output, DeadlineExceeded> {
        // The enclosing scope may have another clock, so only its remaining time is comparable.
        let enclosing = remaining();
        let now = self.clock.now();
        if let Some(enclosing) = enclosing {
            self.deadline = self.deadline.min(Deadline::after(now, enclosing));
        }
        if self.deadline.has_passed(now) {
            return Err(DeadlineExceeded::NotStarted);
        }
        let mut work = pin!(work);
        let scoped = poll_fn(|context| {
            let _restore = Restore(CURRENT.replace(Some(self.clone())));
            work.as_mut().poll(context)
        });
        let output = timeout_at(&*self.clock, self.deadline.instant(), scoped).await;
        output.ok_or(DeadlineExceeded::Interrupted)
    }
}

/// Returns the time that is left to the calling future, or `None` outside of every [`Scope`].
#[must_use]
pub fn remaining() -> Option<Duration> {
    CURRENT.with_borrow(|scope| scope.as_ref().map(Scope::remaining))
}

/// The error of work whose deadline has passed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DeadlineExceeded {
    /// The work was never polled, and so had no effect.
    #[error("the deadline passed before the call started")]
    NotStarted,
    /// The work was dropped at an await, and its effect is unknown.
    #[error("the deadline passed during the call, whose effect is unknown")]
    Interrupted,
}

impl DeadlineExceeded {
    /// Returns whether the work may have taken effect, or may still.
    #[must_use]
    pub const fn may_have_effect(&self) -> bool {
        match self {
            Self::Interrupted => true,
            Self::NotStarted => false,
        }
    }
}

/// A guard that restores the enclosing scope after a poll. Without it, a panic would leave a deadline to the thread's other tasks.
struct Restore(Option<Scope>);

impl Drop for Restore {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

impl fmt::Debug for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scope")
            .field("remaining", &self.remaining())
            .finish_non_exhaustive()
    }
}
