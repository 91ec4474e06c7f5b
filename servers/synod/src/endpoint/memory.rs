//! The bound on all memory of the connections of clients.
//!
//! The [budgets](super::budget) delay long requests and answers, and let small ones pass. They
//! cannot delay a watch, which never ends, or the result of a command, which exists already. So
//! each connection also reports all that it holds, and beyond the limit the largest one ends.

use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;
use std::task::{Context, Poll, Waker};

use crate::runtime::lock;
use crate::wire::SMALL;

/// The memory of all connections.
#[derive(Default)]
pub(super) struct Memory {
    used: usize,
    /// The task of each connection, by its bytes and its id.
    by_size: BTreeMap<(usize, u64), Waker>,
}

/// The memory of one connection, which counts until this value is dropped.
pub(super) struct Usage<'a> {
    all: &'a Mutex<Memory>,
    limit: usize,
    /// The entry in `by_size`.
    key: (usize, u64),
}

impl<'a> Usage<'a> {
    pub(super) const fn new(all: &'a Mutex<Memory>, limit: usize, id: u64) -> Self {
        let key = (0, id);
        Self { all, limit, key }
    }

    /// Records that the connection holds `bytes`, and is ready while all are within the limit.
    /// Call it before and after each turn of the connection.
    ///
    /// # Errors
    ///
    /// `OutOfMemory` if the limit is exceeded, and no other connection holds more.
    pub(super) fn poll_hold(&mut self, cx: &Context<'_>, bytes: usize) -> Poll<io::Result<()>> {
        let mut all = lock(self.all);
        let (before, id) = self.key;
        if bytes != before {
            all.by_size.remove(&self.key);
            self.key = (bytes, id);
            all.by_size.insert(self.key, cx.waker().clone());
            all.used = all.used - before + bytes;
        }

        // The last eighth is for small connections. A crowd that takes all memory as soon as it is
        // free would otherwise starve ordinary clients.
        let reserve = if bytes > SMALL { self.limit / 8 } else { 0 };
        if all.used + reserve <= self.limit {
            return Poll::Ready(Ok(()));
        }

        // Yield until the largest connection has run. Otherwise each of the thousands that are
        // scheduled before it could take more memory.
        if let Some((_, largest)) = all.by_size.range((bytes + 1, 0)..).next_back() {
            largest.wake_by_ref();
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let why = format!("it holds most, {bytes} of {} bytes", self.limit);
        Poll::Ready(Err(io::Error::new(io::ErrorKind::OutOfMemory, why)))
    }
}

impl Drop for Usage<'_> {
    fn drop(&mut self) {
        let mut all = lock(self.all);
        let (bytes, _) = self.key;
        all.by_size.remove(&self.key);
        all.used -= bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_connection_does_not_wait_for_large_ones() {
        let all = Mutex::default();
        let cx = Context::from_waker(Waker::noop());
        let mut usages = [1, 2, 3].map(|id| Usage::new(&all, 16 * SMALL, id));
        assert!(usages[0].poll_hold(&cx, 10 * SMALL).is_ready());
        assert!(usages[1].poll_hold(&cx, 5 * SMALL).is_pending());
        assert!(usages[2].poll_hold(&cx, SMALL).is_ready());
    }

    #[test]
    fn the_largest_connection_ends_and_the_others_wait_for_that() {
        let all = Mutex::default();
        let cx = Context::from_waker(Waker::noop());
        let hold = |usage: &mut Usage<'_>, bytes| usage.poll_hold(&cx, bytes).map(|it| it.is_ok());
        let [mut large, mut small] = [1, 2].map(|id| Usage::new(&all, 10, id));
        assert_eq!(hold(&mut large, 7), Poll::Ready(true));
        assert_eq!(hold(&mut small, 3), Poll::Ready(true));

        assert_eq!(hold(&mut small, 4), Poll::Pending);
        assert_eq!(hold(&mut large, 7), Poll::Ready(false));
        assert_eq!(hold(&mut small, 4), Poll::Pending);
        drop(large);
        assert_eq!(hold(&mut small, 10), Poll::Ready(true));
        assert_eq!(lock(&all).by_size.len(), 1);
    }
}
