//! The crash of a node in a test.

use futures::future::{Abortable, BoxFuture, Either, Pending, Shared, select};

pub(crate) const CRASHED: &str = "the test has crashed the node";

/// The signal of a crash. The start, the log, the state and its views hold clones, so the last drop
/// tells the test that the node is gone.
pub(crate) type Crash = Shared<Abortable<Pending<()>>>;

/// Runs `work`, or drops it at the crash.
pub(crate) async fn unless_crashed<T>(crash: Option<Crash>, work: BoxFuture<'_, T>) -> Option<T> {
    let Some(crash) = crash else {
        return Some(work.await);
    };
    match select(crash, work).await {
        Either::Left(_) => None,
        Either::Right((outcome, _)) => Some(outcome),
    }
}
