//! The limit on the bytes in flight to a peer, as measured on the link.

use core::time::Duration;

use crate::machine::{Instant, LogIndex};
use crate::replication::Round;

/// The most bytes that a leader may have in flight to a peer. The limit is what the link delivers
/// in a fraction of the election time-out, because heartbeats arrive in order after these bytes and
/// must not be late.
///
/// Two kinds of answers measure the link. An acknowledged entry shows that everything up to it was
/// delivered and stored. If that was quick, twice as many bytes may be in flight. A late
/// acknowledgement may be caused by a slow disk, which smaller batches would only make slower. The
/// window therefore shrinks only by the answer to a round, which a follower sends at once, whatever
/// its disk does.
///
/// ```
/// use std::time::Duration;
/// use synod_core::{Instant, LogIndex};
/// use synod_core::replication::{LinkWindow, Round};
///
/// let mut window = LinkWindow::new(Duration::from_millis(40));
/// let before = window.bytes();
/// window.sent(Instant::START, before, LogIndex(1), Round(1));
/// // 400 ms for one window: 40 ms are worth a tenth.
/// window.answered(Instant::START + Duration::from_millis(400), Round(1));
/// assert_eq!(window.bytes(), before / 10);
/// ```
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LinkWindow {
    /// How long the bytes in flight may delay a heartbeat.
    budget: Duration,
    bytes: usize,
    /// How long an answer takes when almost nothing else is in flight.
    latency: Option<Duration>,
    entries: Option<Sample>,
    /// The last entry of that sample. A heartbeat repeats it, and the answer to an earlier
    /// heartbeat must not count for the chunks that were sent between the two.
    measured: LogIndex,
    round: Option<(Round, Sample)>,
    /// The newest round that was sent. Only the first message of a round is measured.
    newest: Option<Round>,
}

/// The time at which a message was sent, and the bytes in flight then, including the message.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Sample {
    at: Instant,
    bytes: usize,
}

impl LinkWindow {
    /// The window of a link that is not measured yet.
    const START: usize = 64 << 10;

    /// Fewer bytes measure only the latency of a link, not its throughput.
    const SMALL: usize = 4 << 10;

    /// Creates a window for a new link on which heartbeats may be late by `budget`. If `budget` is
    /// zero, the link is neither measured nor limited.
    #[must_use]
    pub const fn new(budget: Duration) -> Self {
        Self {
            budget,
            bytes: if budget.is_zero() {
                usize::MAX
            } else {
                Self::START
            },
            latency: None,
            entries: None,
            measured: LogIndex::START,
            round: None,
            newest: None,
        }
    }

    /// Returns the most bytes that may be in flight. A single entry may exceed it.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether an answer to a round would measure the link, which needs bytes in flight.
    #[must_use]
    pub const fn wants_round(&self, under_way: usize) -> bool {
        under_way > 0 && !self.budget.is_zero()
    }

    /// Resets the window for a new incarnation of the link, which may take another route.
    pub const fn restart(&mut self) {
        *self = Self::new(self.budget);
    }

    /// Records a message that ends with the entry `last` and has the number `round`. With it,
    /// `under_way` bytes are in flight.
    #[inline]
    pub fn sent(&mut self, now: Instant, under_way: usize, last: LogIndex, round: Round) {
        if self.budget.is_zero() {
            return;
        }
        let sample = Sample {
            at: now,
            bytes: under_way,
        };
        if self.entries.is_none() && last != self.measured && last > LogIndex::START {
            self.measured = last;
            self.entries = Some(sample);
        }
        if self.newest < Some(round) {
            self.newest = Some(round);
            self.round.get_or_insert((round, sample));
        }
    }

    /// Records that the peer has stored every entry up to `through`.
    #[inline]
    pub fn stored(&mut self, now: Instant, through: LogIndex) {
        if let Some(sample) = self.entries.take_if(|_| self.measured <= through)
            && now <= sample.at + self.budget
        {
            self.grow(sample);
        }
    }

    /// Records that the peer has answered `round`.
    #[inline]
    pub fn answered(&mut self, now: Instant, round: Round) {
        if let Some((_, sample)) = self.round.take_if(|(asked, _)| *asked <= round) {
            self.measure(now, sample);
        }
    }

    fn measure(&mut self, now: Instant, sample: Sample) {
        let took = now.since(sample.at);
        if sample.bytes <= Self::SMALL {
            // A single late answer does not mean that the latency has grown.
            let longest = self.latency.map_or(took, |latency| (latency + took) / 2);
            self.latency = Some(took.min(longest));
            return self.grow(sample);
        }
        // The first answer on a link may have waited for a slow sync of the term.
        self.latency = self.latency.min(Some(took));
        let queued = took.saturating_sub(self.latency.unwrap_or_default());
        if queued <= self.budget {
            return self.grow(sample);
        }
        let delivered = sample.bytes as u128 * self.budget.as_nanos() / queued.as_nanos();
        self.bytes = usize::try_from(delivered)
            .unwrap_or(usize::MAX)
            .max(Self::SMALL);
    }

    #[inline]
    fn grow(&mut self, sample: Sample) {
        self.bytes = self.bytes.max(sample.bytes.saturating_mul(2));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: Duration = Duration::from_millis(40);

    /// Sends one window after another over a link with `rate` bytes a second and a `latency`, to a
    /// disk that takes `disk` for each. Returns the window at the end.
    fn settled(rate: u64, latency: Duration, disk: Duration) -> usize {
        let (mut window, mut now) = (LinkWindow::new(BUDGET), Instant::START);
        for step in 1..=40_u64 {
            // Every fourth message is alone on the link, as when a leader is idle.
            let bytes = if step % 4 == 1 {
                0
            } else {
                window.bytes().min(8 << 20)
            };
            window.sent(now, bytes, LogIndex(step), Round(step));
            now = now + latency + Duration::from_nanos(bytes as u64 * 1_000_000_000 / rate);
            window.answered(now, Round(step));
            now = now + disk;
            window.stored(now, LogIndex(step));
        }
        window.bytes()
    }

    #[test]
    fn a_slow_link_has_under_way_what_it_delivers_in_the_budget() {
        let fits = 400_000 * 40 / 1000;
        let bytes = settled(400_000, Duration::from_millis(1), Duration::ZERO);
        assert!((fits / 2..=fits * 2).contains(&bytes), "{bytes}");
    }

    #[test]
    fn neither_a_slow_disk_nor_a_long_link_makes_batches_small() {
        let late = Duration::from_millis(200);
        assert!(settled(1 << 30, Duration::ZERO, late) >= 8 << 20);
        assert!(settled(1 << 30, late, Duration::ZERO) >= 8 << 20);
    }

    #[test]
    fn without_a_budget_nothing_is_limited() {
        let mut window = LinkWindow::new(Duration::ZERO);
        window.sent(Instant::START, 1 << 30, LogIndex(1), Round(1));
        window.answered(Instant::START + Duration::from_secs(9), Round(1));
        assert_eq!(window, LinkWindow::new(Duration::ZERO));
        assert!(!window.wants_round(1 << 30));
    }
}
