//! Combinators of futures, without a runtime.

use core::future::{Future, poll_fn};
use core::panic::AssertUnwindSafe;
use core::pin::pin;
use core::task::Poll;

/// The result of the future that was ready first, or of the first one if both were.
pub(super) enum Race<A, B> {
    First(A),
    Second(B),
}

/// Polls both futures until one is ready, and drops the other.
pub(super) async fn race<A: Future, B: Future>(first: A, second: B) -> Race<A::Output, B::Output> {
    let (mut first, mut second) = (pin!(first), pin!(second));
    poll_fn(|context| {
        if let Poll::Ready(value) = first.as_mut().poll(context) {
            return Poll::Ready(Race::First(value));
        }
        second.as_mut().poll(context).map(Race::Second)
    })
    .await
}

/// Polls both futures until both are ready.
pub(super) async fn both<A: Future, B: Future>(first: A, second: B) -> (A::Output, B::Output) {
    let (mut first, mut second) = (pin!(first), pin!(second));
    match race(first.as_mut(), second.as_mut()).await {
        Race::First(one) => (one, second.await),
        Race::Second(other) => (first.await, other),
    }
}

/// Polls a future until it is ready. Returns `None` if it panics.
pub(super) async fn catching<A: Future>(future: A) -> Option<A::Output> {
    let mut future = pin!(future);
    poll_fn(|context| {
        let poll = AssertUnwindSafe(|| future.as_mut().poll(context).map(Some));
        std::panic::catch_unwind(poll).unwrap_or(Poll::Ready(None))
    })
    .await
}
