//! Time-outs for open slots, from the measured time between votes.

use core::time::Duration;

use synod_core::machine::Backoff;
use synod_core::{Instant, LogIndex};

/// The time-out for the slots that are open, and the measurement that it follows. A lost offer or vote delays all
/// later slots, and the node that made the offer repeats it only after an election round. The leader knows earlier
/// that no more votes will come, because it has measured how long they take.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Watch {
    /// The last slot that was open when the time-out began, and when it ends.
    late: Option<(LogIndex, Instant)>,
    /// The last chosen slot at the last time-out, and how many time-outs in a row it was the same.
    attempts: (LogIndex, u32),
    /// The slot that is measured, and when its first vote arrived.
    sample: Option<(LogIndex, Instant)>,
    /// The mean time from the first vote to a fast quorum, and its deviation, smoothed like round trips in TCP
    /// (Jacobson, 1988).
    pace: Option<(Duration, Duration)>,
}

impl Watch {
    /// Begins to measure a slot whose first vote has arrived, unless another one is being measured.
    pub(super) fn begin_sample(&mut self, at: LogIndex, now: Instant) {
        self.sample.get_or_insert((at, now));
    }

    /// Returns the slot that is measured.
    pub(super) fn sample(&self) -> Option<LogIndex> {
        self.sample.map(|(at, _)| at)
    }

    /// Ends the measurement of a slot that is decided. `recovered` says that the leader has decided it.
    pub(super) fn end_sample(&mut self, now: Instant, recovered: bool) {
        let Some((_, since)) = self.sample.take() else {
            return;
        };
        if recovered {
            // Perhaps the leader was too early. If it always were, there would never be a measurement.
            if let Some((mean, _)) = &mut self.pace {
                *mean += *mean / 8;
            }
            return;
        }
        let took = now.since(since);
        self.pace = Some(match self.pace {
            None => (took, took / 2),
            Some((mean, deviation)) => {
                let off = took.abs_diff(mean);
                ((mean * 7 + took) / 8, (deviation * 3 + off) / 4)
            }
        });
    }

    /// Returns how long votes may take: at most a heartbeat, after which the leader asks in any case.
    fn timeout(&self, heartbeat: Duration) -> Duration {
        self.pace.map_or(heartbeat, |(mean, deviation)| {
            (mean + deviation * 4).clamp(heartbeat / 16, heartbeat)
        })
    }

    /// Begins a time-out for the slots up to `last`, if they are beyond `chosen` and none is under way.
    pub(super) fn begin(
        &mut self,
        last: LogIndex,
        chosen: LogIndex,
        now: Instant,
        heartbeat: Duration,
    ) {
        self.late = self.late.filter(|(late, _)| *late > chosen);
        if self.late.is_none() && last > chosen {
            self.late = Some((last, now + self.timeout(heartbeat)));
        }
    }

    /// Returns the last late slot, if the time-out has ended.
    pub(super) fn late(&self, now: Instant) -> Option<LogIndex> {
        let late = self.late.filter(|(_, at)| *at <= now);
        late.map(|(last, _)| last)
    }

    /// Ends the time-out without a new one.
    pub(super) const fn stop(&mut self) {
        self.late = None;
    }

    /// Returns how many time-outs in a row, with this one, have ended while `chosen` was the last chosen slot.
    pub(super) fn count_attempt(&mut self, chosen: LogIndex) -> u32 {
        let same = self.attempts.0 == chosen;
        self.attempts = (chosen, if same { self.attempts.1 + 1 } else { 1 });
        self.attempts.1
    }

    /// Begins the next time-out, for the answers to what the leader has just asked: each one is longer.
    pub(super) fn retry(&mut self, last: LogIndex, now: Instant, heartbeat: Duration) {
        let timeout = Backoff::up_to_times(self.timeout(heartbeat), 256).ceiling(self.attempts.1);
        self.late = Some((last, now + timeout.min(heartbeat)));
    }

    /// Returns when the time-out ends.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.late.map(|(_, at)| at)
    }
}
