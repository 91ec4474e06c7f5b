//! The detector with a fixed time-out.

use core::time::Duration;

use synod_core::Instant;

/// A failure detector that suspects a peer after a fixed time without a heartbeat.
///
/// ```
/// use std::time::Duration;
///
/// use synod_core::Instant;
/// use synod_gossip::detector::HeartbeatDetector;
///
/// let mut peer = HeartbeatDetector::new(Duration::from_secs(3), Instant::START);
/// peer.heartbeat(Instant::from_millis(1_000));
/// assert!(!peer.is_suspected(Instant::from_millis(3_999)));
/// assert!(peer.is_suspected(Instant::from_millis(4_000)));
/// ```
#[derive(Clone, Debug)]
pub struct HeartbeatDetector {
    pub(super) timeout: Duration,
    /// The last heartbeat, moved later by the observer's pauses since then.
    silent_since: Instant,
    /// The end of the last pause, or the last heartbeat if that is later.
    running_since: Instant,
}

impl HeartbeatDetector {
    /// Creates a detector. The first heartbeat is due within `timeout` after `now`.
    #[must_use]
    pub const fn new(timeout: Duration, now: Instant) -> Self {
        Self {
            timeout,
            silent_since: now,
            running_since: now,
        }
    }

    /// Records a heartbeat, which ends any suspicion.
    pub fn heartbeat(&mut self, now: Instant) {
        self.silent_since = self.silent_since.max(now);
        self.running_since = self.running_since.max(now);
    }

    /// Records that the observer did not run between `from` and `to`. That time does not count as
    /// silence, since the observer could not have received a heartbeat.
    ///
    /// Run a periodic timer that is much shorter than the time-out. At each tick, call this method
    /// with the time for which the tick was set and the present time, and only then ask for a
    /// verdict. Otherwise an observer that was not scheduled would suspect all its peers at once.
    /// Pauses must be reported in order; an overlap counts once.
    pub fn observer_paused(&mut self, from: Instant, to: Instant) {
        self.silent_since = self.silent_since + to.since(from.max(self.running_since));
        self.running_since = self.running_since.max(to);
    }

    /// Returns whether the deadline has been reached.
    #[must_use]
    pub fn is_suspected(&self, now: Instant) -> bool {
        now >= self.deadline()
    }

    /// Returns the time from which the peer is suspected, unless a heartbeat arrives earlier.
    #[must_use]
    pub fn deadline(&self) -> Instant {
        self.silent_since + self.timeout
    }

    /// Returns the time for which the observer has run without a heartbeat.
    pub(super) const fn silence(&self, now: Instant) -> Duration {
        now.since(self.silent_since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Instant {
        Instant::from_millis(seconds * 1_000)
    }

    fn detector() -> HeartbeatDetector {
        HeartbeatDetector::new(Duration::from_secs(3), at(10))
    }

    #[test]
    fn a_peer_that_never_sends_is_suspected_until_it_does() {
        let mut peer = detector();
        assert!(!peer.is_suspected(at(12)));
        assert!(peer.is_suspected(at(13)));
        peer.heartbeat(at(20));
        assert_eq!(peer.deadline(), at(23));
    }

    #[test]
    fn a_heartbeat_with_an_earlier_time_changes_nothing() {
        let mut peer = detector();
        peer.heartbeat(at(5));
        assert_eq!(peer.deadline(), at(13));
    }

    #[test]
    fn a_pause_of_the_observer_counts_once_and_only_after_the_last_heartbeat() {
        let mut peer = detector();
        peer.observer_paused(at(11), at(71));
        assert_eq!(peer.deadline(), at(73));
        peer.observer_paused(at(11), at(72));
        assert_eq!(peer.deadline(), at(74));

        // The observer reads its socket before its timer reports the pause.
        peer.heartbeat(at(100));
        peer.observer_paused(at(73), at(100));
        assert_eq!(peer.deadline(), at(103));
    }

    #[test]
    fn an_observer_that_pauses_often_still_suspects_a_dead_peer() {
        let mut peer = detector();
        peer.observer_paused(at(11), at(20));
        peer.observer_paused(at(21), at(30));
        assert!(peer.is_suspected(at(31)));
    }
}
