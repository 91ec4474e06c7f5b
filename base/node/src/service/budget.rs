//! The budget of the disk: when a snapshot is due early, and which commands and entries have room.
//! [Inside a server][server] has the formulas.
//!
//! [server]: https://docs.rs/synod/latest/synod/manual/internals/server/index.html

use core::mem;
use core::time::Duration;

use synod_core::io::StorageSpace;
use synod_core::machine::Batch;
use synod_core::replicated_log::{Allowance, LogRecord, Retention, StorageLimit};
use synod_core::{Instant, LogIndex};
use synod_time::Backoff;

use super::Config;
use super::retention::Marks;
use crate::wal::BLOCK;

/// The time after which the space is read again without a write.
const INTERVAL: Duration = Duration::from_millis(100);

/// How long a node is stalled without a snapshot before its disk counts as full. The storage needs
/// some time to delete the files that a snapshot has made obsolete.
const GRACE: Duration = Duration::from_secs(1);

/// The time between two attempts at a failed snapshot while the disk is full.
const RETRY: Duration = Duration::from_secs(10);

/// The same while the disk has room. Some state machines never take a snapshot, so the pauses grow.
const RETRIES: Backoff = Backoff::new(RETRY, Duration::from_secs(600));

/// The free bytes that a snapshot leaves for the records of the protocol.
const FLOOR_BYTES: u64 = 128 << 10;

/// The room below which a node refuses commands even if it accepts them on a full disk. It is less
/// than the part of the reserve that a running node releases.
const LAST_BYTES: u64 = 1 << 20;

/// The bytes of commands that such a node accepts on a full disk for each write.
const TRICKLE_BYTES: usize = 16 << 10;

/// How close a node is to the end of its room.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Pressure {
    /// The policy for snapshots leaves enough room.
    #[default]
    Low,
    /// The entries since the last snapshot have taken half of the slack.
    Short,
    /// No slack is left, so commands wait. The time is the last at which a snapshot was under way.
    Stalled(Instant),
    /// A snapshot has not made room, so commands are refused.
    Full,
}

/// The space on the disk, and the part of it that the next snapshot needs.
#[derive(Default)]
pub(super) struct Budget {
    margin_bytes: Option<u64>,
    /// Whether the node takes snapshots by itself.
    is_automatic: bool,
    accepts_on_full_disk: bool,
    /// The time of the last review, and that of the last review before a snapshot began.
    reviewed: Instant,
    began: Instant,
    /// The last measurement; empty if the storage has none.
    pub(super) space: StorageSpace,
    pub(super) pressure: Pressure,
    /// The room that the node keeps for its margin and for a snapshot, without the later entries.
    pub(super) reserved_bytes: u64,
    /// The bytes that the log may still write while the node is stalled, before its messages wait.
    /// A leader has no such limit, because it refuses commands.
    pub(super) overdraft: Option<u64>,
    /// The bytes of committed entries that the current snapshot does not cover.
    pub(super) uncovered: u64,
    /// Those of them that the snapshot under way covers.
    frozen: u64,
    /// The free bytes at the start of the last snapshot, if they were not enough.
    lacked: Option<u64>,
    /// The time at which the last snapshot has failed, until the next one begins.
    pub(super) failed: Option<Instant>,
    /// The number of consecutive snapshots that have failed.
    failures: u32,
    /// The size of the state, by its last snapshot or its database.
    pub(super) state_bytes: u64,
    /// Whether the next regular snapshot is a marker.
    pub(super) has_markers: bool,
    pub(super) marks: Marks,
    /// The earliest time of the next review.
    next: Instant,
    /// Whether a write is under way. The space does not include it, so no review takes place.
    pub(super) is_writing: bool,
    /// The number of writes since entries were last committed.
    writes: u64,
}

impl Budget {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            margin_bytes: config.disk_margin_bytes,
            is_automatic: config.snapshot_every_entries.is_some()
                || config.snapshot_every_bytes.is_some(),
            accepts_on_full_disk: config.accepts_on_full_disk,
            ..Self::default()
        }
    }

    /// Counts committed entries of `bytes` that end at `last`.
    pub(super) fn count(&mut self, last: LogIndex, bytes: u64) {
        self.uncovered += bytes;
        self.marks.count(last, bytes, self.state_bytes);
    }

    /// Returns the bytes that the log has taken beyond `bytes` of newly committed entries, because
    /// each write takes at least a block.
    pub(super) fn take_padding(&mut self, bytes: u64) -> u64 {
        (mem::take(&mut self.writes) * BLOCK).saturating_sub(bytes)
    }

    /// Counts a write of the log.
    pub(super) fn on_write(&mut self, records: &Batch<LogRecord>) {
        let bytes = |record: &LogRecord| match record {
            LogRecord::Put(entries) => entries.weight() as u64,
            LogRecord::Stage { chunk, .. } => chunk.len() as u64,
            _ => 0,
        };
        if let Some(left) = &mut self.overdraft {
            let bytes: u64 = records.iter().map(bytes).sum();
            *left = left.saturating_sub(bytes.next_multiple_of(BLOCK));
        }
    }

    /// Returns whether the log has kept growing although the node is stalled.
    pub(super) fn is_overdrawn(&self) -> bool {
        self.overdraft == Some(0)
    }

    /// Makes a review due, because a write has changed the space.
    pub(super) const fn on_synced(&mut self) {
        self.is_writing = false;
        self.writes += 1;
        self.next = Instant::START;
    }

    /// Returns whether the caller must call [`review`](Self::review).
    pub(super) fn is_due(&self, now: Instant) -> bool {
        !self.is_writing && now >= self.next
    }

    /// Returns the time of the next review, if the node must notice room without any input.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let stalled = self.is_stalled().then_some(self.next);
        let retry = self.retry().map(|at| at.max(self.next));
        stalled.or(retry).filter(|_| !self.is_writing)
    }

    /// Takes a measurement and returns the limit for the log. `staged` has the bytes so far of the
    /// snapshot under way. `uncommitted` returns the bytes of the entries that are not committed.
    pub(super) fn review(
        &mut self,
        now: Instant,
        space: StorageSpace,
        staged: Option<u64>,
        uncommitted: impl FnOnce() -> u64,
    ) -> StorageLimit {
        self.reviewed = now;
        self.next = now + INTERVAL;
        self.space = space;
        let mut limit = StorageLimit::default();
        if space.used_bytes > 0 {
            limit.retention = self.marks.retention(self.state_bytes);
            limit.needed_after = self.marks.needed_after(self.state_bytes);
        }
        let Some(room) = space.room_bytes() else {
            self.pressure = Pressure::Low;
            self.reserved_bytes = 0;
            self.overdraft = None;
            return limit;
        };
        limit.room_bytes = Some(room.saturating_sub(LAST_BYTES));
        let eighth = (space.used_bytes.saturating_add(room) / 8).min(256 << 20);
        let margin = self.margin_bytes.unwrap_or(eighth);
        // Asking the log allocates, and a few entries do not matter in plenty of room.
        let is_ample = room / 2 > space.used_bytes + (1 << 30);
        let uncommitted = if is_ample { 0 } else { uncommitted() };
        let last = if self.has_markers {
            // A peer may ask for a whole snapshot, and a marker frees the present one before that.
            self.state_bytes.saturating_sub(space.snapshot_bytes)
        } else {
            space.snapshot_bytes
        };
        self.reserved_bytes = margin.saturating_add(if self.is_automatic { last } else { 0 });
        // The state is taken to grow by no more than the bytes of its commands.
        let state = last.saturating_add(self.uncovered + uncommitted);
        let needed = state.saturating_sub(staged.unwrap_or(0));
        let needed = if self.is_automatic { needed } else { 0 };
        let slack = room.saturating_sub(needed).saturating_sub(margin);
        // Without a higher mark for resuming, a node at its limit would take a snapshot after
        // every few commands.
        let has_slack = slack > if self.is_stalled() { margin / 4 } else { 0 };
        self.pressure = match self.pressure {
            // Each byte of an entry takes two of the slack: in the log, and in the next snapshot.
            _ if has_slack && 2 * self.uncovered < slack.max(margin / 8) => Pressure::Low,
            _ if has_slack => Pressure::Short,
            Pressure::Stalled(since) if staged.is_none() && now < since + GRACE => self.pressure,
            Pressure::Stalled(_) if staged.is_none() => Pressure::Full,
            Pressure::Low | Pressure::Short | Pressure::Stalled(_) => Pressure::Stalled(now),
            Pressure::Full => Pressure::Full,
        };
        // A leader with a disk of the same size stalls at about the same entry. Its followers then
        // stay within this amount, and go on confirming its reads. One that accepts commands on a
        // full disk goes further, and must not lose its followers for each of their snapshots.
        let is_limited = self.is_stalled() && !self.accepts_on_full_disk;
        self.overdraft = is_limited.then(|| self.overdraft.unwrap_or(margin / 8));
        // The commands of two allowances may be unwritten at the same time.
        let bytes = usize::try_from(slack.div_ceil(4)).unwrap_or(usize::MAX);
        let retained = self.marks.bytes();
        (limit.allowance, limit.retention) = match self.pressure {
            Pressure::Low if slack > retained => (Allowance::Bytes(bytes), limit.retention),
            Pressure::Low | Pressure::Short => (Allowance::Bytes(bytes), Retention::Nothing),
            Pressure::Stalled(_) => (Allowance::Bytes(0), Retention::Nothing),
            Pressure::Full if self.accepts_on_full_disk && room > LAST_BYTES => {
                (Allowance::Bytes(TRICKLE_BYTES), Retention::Nothing)
            }
            Pressure::Full => (Allowance::Full, Retention::Nothing),
        };
        limit
    }

    /// Returns whether a snapshot is due before its time. While the last one is being sent to a
    /// peer, the node waits until it is stalled.
    pub(super) fn needs_snapshot(&self, sending: impl FnOnce() -> bool) -> bool {
        // Entries keep arriving, and each would begin another snapshot.
        let is_busy_on_full_disk = self.accepts_on_full_disk && self.pressure == Pressure::Full;
        if is_busy_on_full_disk && self.reviewed < self.began + RETRY {
            return false;
        }

        // A marker needs no room, whatever a whole snapshot has lacked.
        let is_marker = self.has_markers && self.pressure != Pressure::Low;
        let has_gained = |lacked: u64| self.space.free_bytes > Some(lacked + FLOOR_BYTES);
        // An idle or full node gets no further entry that would begin a snapshot.
        let is_repeated = self.retry().is_some_and(|at| self.reviewed >= at);
        let is_wanted = is_repeated || self.uncovered > 0 && self.pressure != Pressure::Low;
        self.is_automatic
            && is_wanted
            && (self.is_stalled() || !sending())
            && (is_marker || self.lacked.is_none_or(has_gained))
    }

    /// Returns whether a marker should replace a whole snapshot. That has the room which the database
    /// borrows for its compactions.
    pub(super) fn needs_marker(&self) -> bool {
        let held = self.space.snapshot_bytes;
        let is_tight = |room: u64| room < self.reserved_bytes.saturating_add(held);
        self.is_automatic
            && self.has_markers
            && held > 0
            && self.space.room_bytes().is_some_and(is_tight)
    }

    /// Takes note that the state machine freezes its state.
    pub(super) const fn on_freeze(&mut self) {
        self.frozen = self.uncovered;
        self.began = self.reviewed;
        if self.failed.take().is_none() {
            self.failures = 0;
        }
    }

    /// Estimates the bytes that a whole snapshot needs beyond its `staged` ones.
    pub(super) const fn rest_of_snapshot(&self, staged: u64) -> u64 {
        (self.state_bytes + self.frozen).saturating_sub(staged) + FLOOR_BYTES
    }

    /// Returns whether the file system has room for `bytes` of a snapshot. If not, the caller gives
    /// up the snapshot, of which `staged` bytes are written. The limit of the storage does not
    /// count, because only a snapshot leads back below it.
    pub(super) fn admit_chunk(&mut self, staged: u64, bytes: u64) -> bool {
        let lacking = |free: &u64| *free < bytes + FLOOR_BYTES;
        self.lacked = self
            .space
            .free_bytes
            .filter(lacking)
            .map(|free| free + staged);
        if self.lacked.is_some() {
            self.frozen = 0;
        }
        self.lacked.is_none()
    }

    /// Takes note that a snapshot has ended. The entries of a failed one no longer count either, or
    /// a state machine without snapshots could use only half of its disk.
    pub(super) fn on_snapshot_ended(&mut self) {
        self.uncovered = self.uncovered.saturating_sub(mem::take(&mut self.frozen));
    }

    /// Takes note that the snapshot that has ended was a failure.
    pub(super) const fn on_snapshot_failed(&mut self, now: Instant) {
        self.failed = Some(now);
        self.failures = self.failures.saturating_add(1);
    }

    /// Takes note that a snapshot from the storage replaces the state machine.
    pub(super) const fn on_restore(&mut self) {
        self.uncovered = 0;
        self.frozen = 0;
    }

    /// Returns whether the last snapshot has failed, and the budget decides on the next attempt.
    pub(super) fn has_failed(&self) -> bool {
        self.retry().is_some()
    }

    /// Returns whether it is too early to repeat a failed snapshot.
    pub(super) fn awaits_retry(&self) -> bool {
        self.retry().is_some_and(|at| self.reviewed < at)
    }

    /// Returns the time at which the node repeats a failed snapshot.
    fn retry(&self) -> Option<Instant> {
        let failed = self.failed.filter(|_| self.is_automatic)?;
        let lacks_room = self.is_stalled() || self.lacked.is_some();
        Some(failed + RETRIES.ceiling(if lacks_room { 0 } else { self.failures - 1 }))
    }

    /// Returns whether commands wait for room, or are refused.
    pub(super) const fn is_stalled(&self) -> bool {
        matches!(self.pressure, Pressure::Stalled(_) | Pressure::Full)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reviews a log of 100 MiB, and returns the allowance.
    fn review(budget: &mut Budget, second: u64, free_bytes: Option<u64>) -> Allowance {
        let mut space = StorageSpace::default();
        space.used_bytes = 100 << 20;
        space.free_bytes = free_bytes;
        budget.review(at(second), space, None, || 0).allowance
    }

    fn at(second: u64) -> Instant {
        Instant::START + Duration::from_secs(second)
    }

    fn full() -> Budget {
        let mut budget = Budget::new(&Config::default());
        budget.count(LogIndex(100), 100 << 20);
        review(&mut budget, 0, Some(1 << 20));
        assert_eq!(review(&mut budget, 1, Some(1 << 20)), Allowance::Full);
        budget
    }

    #[test]
    fn a_full_disk_repeats_a_failed_snapshot_until_it_succeeds() {
        let mut budget = full();
        let is_due = |budget: &mut Budget, second| {
            review(budget, second, Some(1 << 20));
            budget.needs_snapshot(|| false)
        };
        budget.on_freeze();
        budget.on_snapshot_ended();
        budget.on_snapshot_failed(at(1));
        assert!(!is_due(&mut budget, 10));
        assert!(is_due(&mut budget, 11));
        budget.on_freeze();
        budget.on_snapshot_ended();
        assert!(!is_due(&mut budget, 100));
    }

    #[test]
    fn a_full_disk_that_accepts_commands_keeps_its_last_bytes_and_rests_between_snapshots() {
        let mut budget = full();
        budget.accepts_on_full_disk = true;
        assert_eq!(review(&mut budget, 2, Some(LAST_BYTES)), Allowance::Full);
        assert!(matches!(
            review(&mut budget, 2, Some(2 << 20)),
            Allowance::Bytes(1..)
        ));
        budget.on_freeze();
        budget.on_snapshot_ended();
        budget.count(LogIndex(101), 50);
        for (second, is_due) in [(11, false), (12, true)] {
            review(&mut budget, second, Some(2 << 20));
            assert_eq!(budget.needs_snapshot(|| false), is_due);
        }
    }

    #[test]
    fn a_snapshot_that_lacked_room_is_repeated_when_there_is_plenty() {
        let mut budget = full();
        budget.on_freeze();
        assert!(!budget.admit_chunk(0, 2 << 20));
        budget.on_snapshot_ended();
        budget.on_snapshot_failed(at(1));
        for (second, free_bytes, is_due) in [(20, 1 << 20, false), (21, 1 << 40, true)] {
            review(&mut budget, second, Some(free_bytes));
            assert_eq!(budget.needs_snapshot(|| false), is_due);
        }
    }

    #[test]
    fn a_snapshot_that_lacked_room_holds_back_no_marker() {
        for has_markers in [false, true] {
            let mut budget = full();
            budget.has_markers = has_markers;
            budget.on_freeze();
            assert!(!budget.admit_chunk(0, 2 << 20));
            budget.on_snapshot_ended();
            budget.on_snapshot_failed(at(1));
            review(&mut budget, 2, Some(1 << 20));
            assert_eq!(budget.needs_snapshot(|| false), has_markers);
        }
    }

    #[test]
    fn a_disk_whose_room_becomes_unknown_is_no_longer_full() {
        let mut budget = full();
        assert_eq!(review(&mut budget, 2, None), Allowance::Unlimited);
        assert!(!budget.needs_snapshot(|| false));
        assert_eq!(budget.deadline(), None);
    }
}
