//! The congestion window (RFC 9002 §7).

use synod_core::Instant;

/// The initial and least window, in bytes. It is larger than in RFC 9002 §7.2: heartbeats and small
/// commands fit into it, so a medium that loses datagrams without being congested slows down only
/// large transfers.
const MINIMUM_WINDOW: usize = 16 << 10;

pub(super) struct NewReno {
    /// The most bytes of datagrams in flight.
    window: usize,
    /// The window at which slow start ends.
    ssthresh: usize,
    /// The last stamp before the window shrank. The losses up to it count as one.
    recovery_start_time: Instant,
    /// The window and the threshold before they shrank, and the losses since then that have not
    /// proved spurious.
    prior: (usize, usize),
    losses: usize,
}

impl NewReno {
    pub(super) const fn new() -> Self {
        Self {
            window: MINIMUM_WINDOW,
            ssthresh: usize::MAX,
            recovery_start_time: Instant::START,
            prior: (MINIMUM_WINDOW, usize::MAX),
            losses: 0,
        }
    }

    pub(super) const fn window(&self) -> usize {
        self.window
    }

    /// Widens the window for `bytes` that are newly acknowledged. `mtu` is the longest datagram.
    pub(super) fn on_ack(&mut self, bytes: usize, in_flight: usize, mtu: usize) {
        // A window that is mostly unused says nothing about the path (RFC 9002 §7.8).
        if in_flight < self.window / 2 {
            return;
        }
        self.window += if self.window < self.ssthresh {
            // Slow start (RFC 9002 §7.3.1).
            bytes
        } else {
            // Congestion avoidance: one datagram for each window (RFC 9002 §7.3.3).
            bytes.min(self.window) / 16 * mtu.min(MINIMUM_WINDOW) / (self.window / 16)
        };
    }

    /// Returns the name of the latest recovery period.
    pub(super) const fn recovery_start_time(&self) -> Instant {
        self.recovery_start_time
    }

    /// Shrinks the window for the loss of the segment that was `sent` at this stamp, once in a
    /// recovery period (RFC 9002 §7.3.2). The factor is that of CUBIC (RFC 9438 §4.6). Returns
    /// whether a period begins.
    pub(super) fn on_congestion_event(&mut self, sent: Instant, last_stamp: Instant) -> bool {
        let begins = sent > self.recovery_start_time;
        if begins {
            self.prior = (self.window, self.ssthresh);
            self.losses = 0;
            self.window = (self.window / 10 * 7).max(MINIMUM_WINDOW);
            self.ssthresh = self.window;
            self.recovery_start_time = last_stamp;
        }
        self.losses += 1;
        begins
    }

    /// Takes back a loss of this recovery `period`. The window returns once all of them have proved
    /// spurious (RFC 9438 §4.9).
    pub(super) fn on_spurious_loss(&mut self, period: Instant) {
        if period != self.recovery_start_time {
            return;
        }
        self.losses -= 1;
        if self.losses == 0 {
            self.window = self.window.max(self.prior.0);
            self.ssthresh = self.prior.1;
        }
    }

    /// Returns to the least window, when nothing seems to arrive (RFC 9002 §7.6.2).
    pub(super) const fn on_persistent_congestion(&mut self) {
        self.window = MINIMUM_WINDOW;
    }
}
