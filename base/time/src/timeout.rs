//! The time limit of a future.

use alloc::boxed::Box;
use core::future::poll_fn;
use core::pin::{Pin, pin};
use core::task::{Context, Poll};
use core::time::Duration;

use crate::{Clock, Instant};

/// Returns the output of `work`, or drops the work after `limit`, counted from the first poll.
///
/// An output that is ready is returned even if the limit has passed, since it says more than a
/// time-out. The limit also ends work that always has more to do, as long as it returns to the
/// executor.
///
/// ```
/// use std::{future, time::Duration};
/// use synod_time::{TokioClock, timeout};
///
/// # let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
/// # runtime.block_on(async {
/// let clock = TokioClock::new();
/// let late = timeout(&clock, Duration::from_millis(2), future::pending::<()>()).await;
/// assert_eq!(late.unwrap_err().to_string(), "no answer within 2ms");
/// # });
/// ```
///
/// # Errors
///
/// [`TimedOut`]. The work has been polled, so it may have had an effect.
pub async fn timeout<F: Future>(
    clock: &(impl Clock + ?Sized),
    limit: Duration,
    work: F,
) -> Result<F::Output, TimedOut> {
    let output = race(clock, clock.now() + limit, pin!(work)).await;
    output.ok_or(TimedOut(limit))
}

/// Runs `work` as [`timeout`] does, and returns `None` at `deadline`. Use it for the end of a lease:
/// a pause of the process between two readings of the clock would prolong a relative limit.
pub async fn timeout_at<F: Future>(
    clock: &(impl Clock + ?Sized),
    deadline: Instant,
    work: F,
) -> Option<F::Output> {
    race(clock, deadline, pin!(work)).await
}

/// Borrows the work, or the future of a time-out would have room for several copies of it.
fn race<F: Future>(
    clock: &(impl Clock + ?Sized),
    deadline: Instant,
    mut work: Pin<&mut F>,
) -> impl Future<Output = Option<F::Output>> {
    // Work that is ready at once needs no timer.
    let mut timer = None;
    poll_fn(move |context| match work.as_mut().poll(context) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending if has_passed(clock, deadline, &mut timer, context) => Poll::Ready(None),
        Poll::Pending => Poll::Pending,
    })
}

/// Returns whether `deadline` has passed, and otherwise wakes the task at that time.
fn has_passed<'a>(
    clock: &'a (impl Clock + ?Sized),
    deadline: Instant,
    timer: &mut Option<Pin<Box<dyn Future<Output = ()> + Send + 'a>>>,
    context: &mut Context<'_>,
) -> bool {
    // The timer alone is not enough: in tokio it stays pending whenever busy work has used up the
    // budget of the task (`the_limit_ends_work_that_is_always_busy`).
    if clock.now() >= deadline {
        return true;
    }
    let timer = timer.get_or_insert_with(|| clock.sleep_until(deadline));
    timer.as_mut().poll(context).is_ready()
}

/// The error of a [`timeout`], with its limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimedOut(pub Duration);

impl core::fmt::Display for TimedOut {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "no answer within {:?}", self.0)
    }
}

impl core::error::Error for TimedOut {}
