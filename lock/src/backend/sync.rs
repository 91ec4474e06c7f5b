//! Helpers for shared state and time-outs.

use core::pin::pin;
use core::time::Duration;
use std::sync::{Mutex, MutexGuard, PoisonError};

use futures::future::{Either, select};
use synod_core::Clock;

use crate::error::ServerError;

/// Locks a mutex, also in a `Drop` during a panic.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Drops a request that takes longer than `limit`.
pub(crate) async fn within<T>(
    clock: &dyn Clock,
    limit: Duration,
    request: impl Future<Output = Result<T, ServerError>>,
) -> Result<T, ServerError> {
    match select(pin!(request), clock.sleep_until(clock.now() + limit)).await {
        Either::Left((result, _)) => result,
        Either::Right(_) => Err(ServerError::Unknown(alloc::format!(
            "no answer within {limit:?}"
        ))),
    }
}
