//! The estimate of the round-trip time (RTT), and the timers that follow from it (RFC 9002 §5, §6).

use core::time::Duration;

use synod_time::Backoff;

/// How long an ack waits for a segment that could carry it. Without the delay, a medium that pays
/// for each datagram would need about three times as many.
pub(super) const MAX_ACK_DELAY: Duration = Duration::from_millis(5);

/// The longest time in which an end sends nothing.
pub(super) const KEEPALIVE: Duration = Duration::from_millis(500);

/// The inaccuracy of a timer (RFC 9002 §6.1.2).
const GRANULARITY: Duration = Duration::from_millis(1);

/// The RTT that is assumed until one is measured (RFC 9002 §6.2.2).
const INITIAL_RTT: Duration = Duration::from_millis(50);

pub(super) struct RttEstimator {
    /// The latest sample, if there is one.
    latest: Option<Duration>,
    /// The moving average of the samples, and their mean deviation from it.
    smoothed: Duration,
    var: Duration,
    /// The longest time by which a segment has recently been later than the estimate, and was taken
    /// for lost.
    reordering: Duration,
}

impl RttEstimator {
    pub(super) fn new() -> Self {
        Self {
            latest: None,
            smoothed: INITIAL_RTT,
            var: INITIAL_RTT / 2,
            reordering: Duration::ZERO,
        }
    }

    /// Takes a sample into the estimate (RFC 9002 §5.3). An ack does not tell its delay, so the
    /// sample includes it.
    pub(super) fn update(&mut self, rtt: Duration) {
        if self.latest.replace(rtt).is_none() {
            self.smoothed = rtt;
            self.var = rtt / 2;
        }
        self.var = (self.var * 3 + self.smoothed.abs_diff(rtt)) / 4;
        self.smoothed = (self.smoothed * 7 + rtt) / 8;
    }

    /// Returns the age at which a segment is lost if a later datagram has arrived (RFC 9002 §6.1.2).
    pub(super) fn loss_delay(&self) -> Duration {
        let least = self.var.max(self.smoothed / 8).max(GRANULARITY);
        // The samples are those of the datagrams that overtake, so the bound is twice that of
        // RFC 8985 §6.2.
        let reordering_window = least.max(self.reordering.min(self.smoothed * 2));
        self.latest.unwrap_or(self.smoothed).max(self.smoothed) + reordering_window
    }

    /// Widens the reordering window, because a segment that was taken for lost has arrived at this
    /// `age` (RFC 8985 §6.2, step 4).
    pub(super) fn on_spurious_loss(&mut self, age: Duration) {
        let late = age.saturating_sub(self.smoothed);
        self.reordering = self.reordering.max(late + late / 4);
    }

    /// Narrows that window again, to half of it in eleven recovery periods.
    pub(super) fn on_recovery(&mut self) {
        self.reordering -= self.reordering / 16;
    }

    /// Returns the probe time-out (PTO): how long the sender waits for an ack after `pto_count`
    /// probes without one (RFC 9002 §6.2.1). Unlike there, the first two waits are equal, because a
    /// single lost probe does not show congestion.
    pub(super) fn pto(&self, pto_count: u32) -> Duration {
        let base = self.smoothed + (self.var * 4).max(MAX_ACK_DELAY + GRANULARITY);
        Backoff::new(base, base.max(KEEPALIVE)).ceiling(pto_count.saturating_sub(1))
    }
}
