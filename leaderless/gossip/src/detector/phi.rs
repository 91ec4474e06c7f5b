//! The phi-accrual detector.

use alloc::collections::VecDeque;
use core::time::Duration;

use synod_core::Instant;

use super::heartbeat::HeartbeatDetector;
use super::normal;

/// The number of recent intervals from which mean and deviation are estimated.
const WINDOW: usize = 100;

/// The accrual failure detector of Hayashibara et al., "The φ Accrual Failure Detector" (2004).
///
/// It fits a normal distribution to the last 100 intervals between heartbeats. Phi is -log10 of
/// the probability that an interval is as long as the present silence. If the intervals follow
/// that distribution, a threshold of 3 suspects a live peer once in 1,000 heartbeats. Real
/// networks have longer tails, so 8 is the usual threshold.
///
/// Akka has the same definition, but approximates the tail. Cassandra and chitchat assume an
/// exponential distribution, so their thresholds do not carry over.
///
/// ```
/// use std::time::Duration;
///
/// use synod_core::Instant;
/// use synod_gossip::detector::PhiDetector;
///
/// let mut peer = PhiDetector::new(Duration::from_secs(1), 8.0, Instant::START)?;
/// for second in 1..=10 {
///     peer.heartbeat(Instant::from_millis(second * 1_000));
/// }
/// assert!(peer.phi(Instant::from_millis(11_000)) < 1.0);
/// assert!(!peer.is_suspected(Instant::from_millis(12_000)));
/// assert!(peer.is_suspected(Instant::from_millis(12_500)));
/// # Ok::<(), synod_gossip::detector::PhiError>(())
/// ```
#[derive(Clone, Debug)]
pub struct PhiDetector {
    /// Its time-out is the silence at which phi reaches the threshold.
    timer: HeartbeatDetector,
    /// The threshold, in deviations beyond the mean.
    threshold_z: f64,
    /// `None` before the first heartbeat, which ends no interval.
    intervals: Option<VecDeque<Duration>>,
    floor: Distribution,
    estimate: Distribution,
}

/// A normal distribution of intervals, in seconds.
#[derive(Clone, Copy, Debug)]
struct Distribution {
    mean: f64,
    deviation: f64,
}

/// An invalid setting of a [`PhiDetector`].
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum PhiError {
    /// The interval is zero.
    #[error("the interval between heartbeats must be greater than zero")]
    ZeroInterval,
    /// The threshold is out of range, or not a number.
    #[error("the threshold of phi ({0}) must be between 1 and 1000")]
    Threshold(f64),
}

impl PhiDetector {
    /// Creates a detector for a peer that sends a heartbeat every `interval`, from `now` on.
    ///
    /// The estimate starts with `interval` as its mean and a quarter of it as its deviation, and
    /// never falls below these. With a threshold of 8, the time-out is thus at least 2.4
    /// intervals, which tolerates one lost heartbeat.
    ///
    /// # Errors
    ///
    /// Fails if `interval` is zero, or if `threshold` is not between 1 and 1000.
    pub fn new(interval: Duration, threshold: f64, now: Instant) -> Result<Self, PhiError> {
        if interval.is_zero() {
            return Err(PhiError::ZeroInterval);
        }
        if !(1.0..=1000.0).contains(&threshold) {
            return Err(PhiError::Threshold(threshold));
        }
        let floor = Distribution {
            mean: interval.as_secs_f64(),
            deviation: interval.as_secs_f64() / 4.0,
        };
        let mut detector = Self {
            timer: HeartbeatDetector::new(interval, now),
            threshold_z: normal::z_of(threshold),
            intervals: None,
            floor,
            estimate: floor,
        };
        detector.refit();
        Ok(detector)
    }

    /// Sets the least deviation of the estimate, in place of a quarter of the interval. Zero
    /// counts as one nanosecond.
    ///
    /// A very regular sender has a deviation near zero, so without this floor its first late
    /// heartbeat would raise a suspicion. Increase the floor to tolerate longer pauses of the peer.
    #[must_use]
    pub fn min_deviation(mut self, deviation: Duration) -> Self {
        self.floor.deviation = deviation.max(Duration::from_nanos(1)).as_secs_f64();
        self.refit();
        self
    }

    /// Records a heartbeat, which ends any suspicion.
    pub fn heartbeat(&mut self, now: Instant) {
        if let Some(intervals) = &mut self.intervals {
            if intervals.len() == WINDOW {
                intervals.pop_front();
            }
            // At its full length, one outage would hide the next for a whole window. If it were
            // left out, a peer that has become slower would be suspected at every heartbeat.
            intervals.push_back(self.timer.silence(now).min(self.timer.timeout));
        } else {
            self.intervals = Some(VecDeque::new());
        }
        self.timer.heartbeat(now);
        self.refit();
    }

    /// Records that the observer did not run between `from` and `to`, as
    /// [`HeartbeatDetector::observer_paused`] describes.
    pub fn observer_paused(&mut self, from: Instant, to: Instant) {
        self.timer.observer_paused(from, to);
    }

    /// Returns the level of suspicion. It is finite, and grows from zero with the silence.
    #[must_use]
    pub fn phi(&self, now: Instant) -> f64 {
        let lateness = self.timer.silence(now).as_secs_f64() - self.estimate.mean;
        normal::phi(lateness / self.estimate.deviation)
    }

    /// Returns whether phi has reached the threshold.
    #[must_use]
    pub fn is_suspected(&self, now: Instant) -> bool {
        self.timer.is_suspected(now)
    }

    /// Returns the time at which phi reaches the threshold, unless a heartbeat arrives earlier.
    #[must_use]
    pub fn deadline(&self) -> Instant {
        self.timer.deadline()
    }

    fn refit(&mut self) {
        let sample = self.intervals.as_ref().and_then(Distribution::fit);
        let sample = sample.unwrap_or(self.floor);
        self.estimate = Distribution {
            // Heartbeats that have queued up arrive in a burst, which would bring the mean to zero.
            mean: sample.mean.max(self.floor.mean),
            deviation: sample.deviation.max(self.floor.deviation),
        };
        let timeout = self.estimate.mean + self.threshold_z * self.estimate.deviation;
        self.timer.timeout = Duration::try_from_secs_f64(timeout).unwrap_or(Duration::MAX);
    }
}

impl Distribution {
    /// Returns the mean and the standard deviation of `intervals`, unless there are none.
    fn fit(intervals: &VecDeque<Duration>) -> Option<Self> {
        if intervals.is_empty() {
            return None;
        }
        let count = intervals.len() as f64;
        let seconds = || intervals.iter().map(Duration::as_secs_f64);
        let mean = seconds().sum::<f64>() / count;
        let variance = seconds().map(|x| (x - mean) * (x - mean)).sum::<f64>() / count;
        // `core` has a square root only for integers. The square of any `u64` of nanoseconds fits.
        let deviation_nanos = ((variance * 1e18) as u128).isqrt();
        let deviation = deviation_nanos as f64 / 1e9;
        Some(Self { mean, deviation })
    }
}

#[cfg(test)]
mod tests {
    //! The expected figures come from Python's `statistics.NormalDist` and `statistics.pstdev`.

    use alloc::string::ToString;
    use core::iter::repeat_n;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// A detector for an interval of one second, with the time of its last heartbeat.
    struct Peer {
        detector: PhiDetector,
        now: Instant,
    }

    impl Peer {
        fn new() -> Self {
            let now = Instant::START;
            let mut detector = PhiDetector::new(SECOND, 8.0, now).unwrap();
            detector.heartbeat(now);
            Self { detector, now }
        }

        /// Sends a heartbeat after each interval, and returns the number of suspicions.
        fn send(&mut self, intervals_ms: impl IntoIterator<Item = u64>) -> usize {
            let mut suspicions = 0;
            for interval in intervals_ms {
                self.now = self.now + Duration::from_millis(interval);
                suspicions += usize::from(self.detector.is_suspected(self.now));
                self.detector.heartbeat(self.now);
            }
            suspicions
        }

        fn timeout_ms(&self) -> u128 {
            self.detector.deadline().since(self.now).as_millis()
        }
    }

    #[test]
    fn phi_and_the_deadline_follow_the_last_hundred_intervals() {
        let mut peer = Peer::new();
        peer.send(repeat_n(2_000, 50));
        peer.send([700, 1_900, 1_000, 1_400].repeat(25));
        assert_eq!(peer.timeout_ms(), 3_775);
        for (silence, expected) in [(500, 0.02127), (2_000, 1.32066), (3_000, 4.29798)] {
            let phi = peer.detector.phi(peer.now + Duration::from_millis(silence));
            assert!((phi - expected).abs() < 1e-4, "{silence} ms: {phi}");
        }
        assert!((peer.detector.phi(peer.detector.deadline()) - 8.0).abs() < 1e-6);
    }

    #[test]
    fn the_wait_for_the_first_heartbeat_has_a_deadline_and_is_not_an_interval() {
        let mut detector = PhiDetector::new(SECOND, 8.0, Instant::START).unwrap();
        assert_eq!(detector.deadline().since(Instant::START).as_millis(), 2_403);
        let now = Instant::from_millis(2_000);
        detector.heartbeat(now);
        assert_eq!(Peer { detector, now }.timeout_ms(), 2_403);
    }

    #[test]
    fn a_very_regular_sender_may_lose_a_heartbeat() {
        let mut peer = Peer::new();
        assert_eq!(peer.send(repeat_n(1_000, 200)), 0);
        assert_eq!(peer.timeout_ms(), 2_403);
        peer.detector = peer.detector.min_deviation(SECOND);
        assert_eq!(peer.timeout_ms(), 6_612);
    }

    #[test]
    fn an_outage_does_not_hide_the_next_one() {
        let mut peer = Peer::new();
        peer.send(repeat_n(1_000, 100));
        assert_eq!(peer.send([3_600_000]), 1);
        assert_eq!(peer.timeout_ms(), 2_417);
    }

    #[test]
    fn suspicions_of_a_peer_that_has_become_slower_end() {
        let mut peer = Peer::new();
        peer.send(repeat_n(1_000, 100));
        assert_eq!(peer.send(repeat_n(5_000, 100)), 11);
        assert_eq!(peer.send(repeat_n(5_000, 100)), 0);
    }

    #[test]
    fn a_pause_of_the_observer_and_the_burst_after_it_raise_no_suspicion() {
        let mut peer = Peer::new();
        peer.send(repeat_n(1_000, 100));
        let resumed = peer.now + 200 * SECOND;
        peer.detector.observer_paused(peer.now + SECOND, resumed);
        assert!(peer.detector.phi(resumed) < 1.0);
        peer.now = resumed;
        assert_eq!(peer.send(repeat_n(0, 200)), 0);
        assert_eq!(peer.timeout_ms(), 2_403);
    }

    #[test]
    fn extreme_times_and_settings_give_a_finite_phi() {
        for interval in [Duration::from_nanos(1), Duration::MAX] {
            for deviation in [Duration::ZERO, Duration::MAX] {
                let detector = PhiDetector::new(interval, 1000.0, Instant::START).unwrap();
                let mut detector = detector.min_deviation(deviation);
                for now in [0, 0, u64::MAX / 2, 1, u64::MAX].map(Instant::from_nanos) {
                    assert!((0.0..f64::MAX).contains(&detector.phi(now)));
                    detector.heartbeat(now);
                    assert!(detector.deadline() >= now);
                }
            }
        }
    }

    #[test]
    fn invalid_settings_are_errors() {
        let error = |interval, phi| PhiDetector::new(interval, phi, Instant::START).unwrap_err();
        assert_eq!(error(Duration::ZERO, 8.0), PhiError::ZeroInterval);
        assert_eq!(error(SECOND, 0.5), PhiError::Threshold(0.5));
        assert_eq!(
            error(SECOND, f64::NAN).to_string(),
            "the threshold of phi (NaN) must be between 1 and 1000"
        );
    }
}
