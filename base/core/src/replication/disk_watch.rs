//! The detection of a disk that hangs. For authors of protocols.

use core::time::Duration;

use crate::machine::Instant;

/// A timer that detects a disk that completes no writes. A disk that hangs does not stop its node:
/// the node still receives and sends messages, but whatever depends on a write waits forever.
///
/// ```
/// use core::time::Duration;
/// use synod_core::Instant;
/// use synod_core::replication::DiskWatch;
///
/// let (mut watch, limit) = (DiskWatch::default(), Duration::from_millis(100));
/// watch.begins(Instant::from_millis(10));
/// assert!(!watch.hangs(Instant::from_millis(110), limit));
/// assert!(watch.hangs(Instant::from_millis(111), limit));
///
/// watch.ends(Instant::from_millis(120), false); // nothing more is under way
/// assert!(!watch.hangs(Instant::from_millis(900), limit));
/// ```
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct DiskWatch(Option<Instant>);

impl DiskWatch {
    /// Records that a write has started.
    pub fn begins(&mut self, now: Instant) {
        self.0.get_or_insert(now);
    }

    /// Records that a write has completed. `more` says whether others are in flight.
    pub fn ends(&mut self, now: Instant, more: bool) {
        self.0 = more.then_some(now);
    }

    /// Returns whether writes are in flight and none has completed for longer than `limit`. Always
    /// `false` if `limit` is zero, which is for tests in which time does not advance.
    #[inline]
    #[must_use]
    pub fn hangs(&self, now: Instant, limit: Duration) -> bool {
        let since = self.0.filter(|_| !limit.is_zero());
        since.is_some_and(|since| now > since + limit)
    }
}
