//! The entries that a log keeps for slow peers although its snapshot covers them.

use alloc::collections::VecDeque;

use synod_core::LogIndex;
use synod_core::replicated_log::Retention;

use super::config::default_interval;

/// The bytes of committed entries between two marks.
const MARK_BYTES: u64 = 1 << 20;

/// The positions of the last bytes of a log. The log itself counts only entries.
#[derive(Default)]
pub(super) struct Marks {
    /// The last entry of each recent `MARK_BYTES`, and the bytes since the last mark.
    recent: VecDeque<LogIndex>,
    unmarked: u64,
}

impl Marks {
    /// Counts committed entries of `bytes` that end at `last`.
    pub(super) fn count(&mut self, last: LogIndex, bytes: u64, state_bytes: u64) {
        self.unmarked += bytes;
        while self.unmarked >= MARK_BYTES {
            self.unmarked -= MARK_BYTES;
            self.recent.push_back(last);
            let needed = most_bytes(state_bytes).max(least_bytes(state_bytes)) / MARK_BYTES + 1;
            let surplus = self.recent.len().saturating_sub(needed as usize);
            self.recent.drain(..surplus);
        }
    }

    /// Counts the entries in `(after, last]`, whose bytes are known only in total.
    pub(super) fn spread(&mut self, (after, last): (LogIndex, LogIndex), bytes: u64, state: u64) {
        let (entries, marks) = (u128::from(last.since(after)), bytes / MARK_BYTES);
        for mark in 1..=marks {
            let part = entries * u128::from(mark) / u128::from(marks);
            self.count(LogIndex(after.0 + part as u64), MARK_BYTES, state);
        }
    }

    /// Returns the limit on the entries that the log retains by their number.
    pub(super) fn retention(&self, state_bytes: u64) -> Retention {
        let start = self.start_of(most_bytes(state_bytes));
        start.map_or(Retention::Configured, Retention::After)
    }

    /// Returns the entry after which the log retains all entries, whatever their number is.
    pub(super) fn needed_after(&self, state_bytes: u64) -> Option<LogIndex> {
        let bytes = least_bytes(state_bytes);
        (bytes >= MARK_BYTES).then(|| self.start_of(bytes).unwrap_or(LogIndex::START))
    }

    /// Returns the most bytes that are retained.
    pub(super) fn bytes(&self) -> u64 {
        self.recent.len().saturating_sub(1) as u64 * MARK_BYTES
    }

    /// Returns the entry that precedes the last `bytes`, if so many are known.
    fn start_of(&self, bytes: u64) -> Option<LogIndex> {
        let mut marks = self.recent.iter().copied();
        marks.nth_back(usize::try_from(bytes / MARK_BYTES).ok()?)
    }
}

fn most_bytes(state_bytes: u64) -> u64 {
    default_interval(state_bytes) / 2
}

/// A peer that lacks more gets the snapshot, which then costs at most four times what it has missed.
const fn least_bytes(state_bytes: u64) -> u64 {
    state_bytes / 4
}
