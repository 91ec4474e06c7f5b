//! The service and the size of its storage: when it takes a snapshot and of which kind, and what it
//! keeps for peers that are behind.

use core::task::Context;
use core::time::Duration;

use synod_core::replicated_log::{Retention, TransferPhase};
use synod_core::{Instant, LogIndex, ReplicatedLog, Role, Status};

use super::budget::Pressure;
use super::markers::Shortage;
use super::snapshots::Ended;
use super::state::Service;
use crate::apply::Job;
use crate::handle::{NodeEvent, SnapshotError};

/// The time after which the transfers are read again without a new chunk.
const TRANSFER_INTERVAL: Duration = Duration::from_millis(100);

/// The most bytes of a storage that are neither its snapshot nor its entries.
const OVERHEAD_BYTES: u64 = 32 << 20;

/// Why a snapshot is due.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reason {
    /// The application or a peer needs a whole one.
    Request,
    /// The disk is short of room or damaged, or the last snapshot has failed.
    Disk,
    Schedule,
}

impl<L: ReplicatedLog> Service<'_, L> {
    /// Counts the stored entries that the state machine will not get again. The storage knows only
    /// the bytes of all entries, so these are taken to have one size.
    pub(super) fn count_stored(&mut self, log: &L, status: &Status) {
        let space = (self.space)().unwrap_or_default();
        self.snapshots.size = space.snapshot_bytes;
        self.measure_state(log);

        let stored = (space.used_bytes).saturating_sub(space.snapshot_bytes + OVERHEAD_BYTES);
        let end = self.applied.max(status.snapshot);
        let bytes_after = |start: LogIndex| {
            let all = status.last.since(status.compacted).max(1);
            (u128::from(stored) * u128::from(end.since(start)) / u128::from(all)) as u64
        };
        let (entries, state_bytes) = (end.since(status.snapshot), self.budget.state_bytes);
        self.schedule.count(entries, bytes_after(status.snapshot));
        let bytes = bytes_after(status.compacted);
        (self.budget.marks).spread((status.compacted, end), bytes, state_bytes);
    }

    /// Tells the schedule and the budget what the state and its next snapshot take.
    fn measure_state(&mut self, log: &L) {
        let in_database = self.markers.state_bytes(|| log.status());
        self.budget.has_markers = in_database.is_some();
        self.budget.state_bytes = in_database.unwrap_or(self.snapshots.size);
        let is_free = in_database.is_some() && !self.markers.are_in_vain();
        self.schedule.size = if is_free { 0 } else { self.snapshots.size };
    }

    /// Reads the progress of the transfers, and reports it.
    pub(super) fn review_transfers(&mut self, log: &L, now: Instant) {
        self.transfers_due = now + TRANSFER_INTERVAL;
        // Only the schedule knows the entries from before a restart, and only the budget those
        // that a snapshot under way covers.
        let later_bytes = self.schedule.bytes.max(self.budget.uncovered);
        let sizes = (self.snapshots.size, later_bytes);
        self.transfers.observe(log, now, sizes, |transfer| {
            self.metrics.transfers += u64::from(transfer.phase == TransferPhase::Complete);
            let event = NodeEvent::SnapshotTransfer(transfer);
            self.shared.events.emit(|| event);
        });
    }

    /// Returns the time at which an idle node must read the transfers again.
    pub(super) fn transfer_deadline(&self) -> Option<Instant> {
        let is_moving = self.transfers.under_way().next().is_some();
        (is_moving || self.snapshots.is_kept_back()).then_some(self.transfers_due)
    }

    /// Returns the entry after which a peer that is catching up needs the log, and the snapshot
    /// too. The health of this node's own disk goes first.
    fn needed_by_peer(&self, now: Instant) -> Option<LogIndex> {
        let needed = self.transfers.needed_after(now);
        needed.filter(|_| !self.budget.is_stalled() && !self.repair.is_under_way())
    }

    /// Starts a snapshot if one is due, and continues the one under way. Returns whether there was
    /// progress.
    pub(super) fn poll_snapshots(&mut self, cx: &mut Context<'_>, log: &L, now: Instant) -> bool {
        let is_needed = self.needed_by_peer(now).is_some();
        let may_begin = self.snapshots.may_begin(self.applied);
        let reason = may_begin
            .then(|| self.reason(log, now, is_needed))
            .flatten();
        let begins = reason.is_some_and(|reason| self.begin_snapshot(log, now, reason));
        if let Some(obstacle) = self.snapshots.obstacle(self.applied) {
            self.on_snapshot_ended(&Ended::Failed(obstacle));
        }

        let had_record = self.snapshots.has_record();
        // No peer can use a marker.
        let needs_last = is_needed && !self.markers.is_export_due();
        if let Some(ended) = self.snapshots.poll(cx, needs_last) {
            self.on_snapshot_ended(&ended);
        }
        begins || self.snapshots.has_record() != had_record
    }

    /// Returns why a snapshot is due, if one is. `is_needed` tells whether a peer needs the last one.
    fn reason(&mut self, log: &L, now: Instant, is_needed: bool) -> Option<Reason> {
        let sending = || is_needed || log.is_sending_snapshot();
        // A storage keeps only a snapshot that is newer than its last one.
        let is_possible = || self.applied > log.status().snapshot && !self.budget.awaits_retry();
        let can_mend = || is_possible() && !self.budget.has_failed() && !self.schedule.is_held();
        // After a failure, the budget decides when there is room for another attempt.
        let lacks_copy =
            self.markers.is_alone && self.snapshots.size == 0 && self.budget.failed.is_none();
        // An export ignores a hold, or two restarted nodes could wait for each other.
        if self.snapshots.is_requested()
            || (self.markers.is_export_due() || lacks_copy) && is_possible()
        {
            Some(Reason::Request)
        } else if self.budget.needs_snapshot(sending) || self.repair.begins_snapshot(now, can_mend)
        {
            Some(Reason::Disk)
        } else {
            let must_wait = is_needed || self.markers.is_export_fresh(now);
            let frees_room =
                self.budget.needs_marker() && !self.markers.are_in_vain() && !sending();
            (!must_wait && (frees_room || self.schedule.is_due(sending)))
                .then_some(Reason::Schedule)
        }
    }

    /// Begins a snapshot, and returns `true` unless it is better to wait for the next entries.
    fn begin_snapshot(&mut self, log: &L, now: Instant, reason: Reason) -> bool {
        let may_mark = reason != Reason::Request && self.budget.has_markers;
        let marker = may_mark.then(|| self.markers.begin(self.applied, log.status().snapshot));
        // A whole snapshot would take room, and free no more than the last marker has.
        let is_for_room = self.budget.pressure != Pressure::Low && !self.repair.is_under_way();
        if let Some((index, sync)) = marker.flatten() {
            self.snapshots.begin(true);
            self.frozen = Some((index, Ok(sync)));
        } else if may_mark && (reason == Reason::Schedule || is_for_room) {
            return false;
        } else {
            self.snapshots.begin(false);
            self.push_job(Job::Freeze, now);
        }
        self.schedule.begin();
        self.budget.on_freeze();
        true
    }

    /// Reads the space on the disk, limits the log to it, and reports when the disk becomes full or
    /// has room again.
    pub(super) fn review_budget(&mut self, log: &mut L, now: Instant) {
        self.measure_state(log);
        let files = self.markers.files();
        let mut allowed_bytes = None;
        let space = (self.space)().map_or_else(Default::default, |mut space| {
            allowed_bytes = (space.limit_bytes).map(|it| it.saturating_sub(space.used_bytes));
            space.used_bytes += files.map_or(0, |it| it.bytes());
            space
        });
        let was_full = self.budget.pressure == Pressure::Full;
        // Commands wait for a compaction as for a snapshot, and are not refused meanwhile.
        let compacted = files.filter(|it| it.is_shrinking()).map(|_| 0);
        let staged = self.snapshots.progress().or(compacted);
        let uncommitted = || match log.status() {
            // A witness delivers no entries, but keeps room for them in its next copy.
            status if status.role == Role::Witness => status.witnessed_bytes,
            status => status.uncommitted_bytes as u64,
        };
        let mut limit = self.budget.review(now, space, staged, uncommitted);
        (self.budget.overdraft).take_if(|_| log.status().role == Role::Leader);
        if let Some(files) = files {
            let shortage = match self.budget.pressure {
                Pressure::Low => Shortage::None,
                Pressure::Short => Shortage::Mild,
                Pressure::Stalled(_) | Pressure::Full => Shortage::Severe,
            };
            let staged = self.snapshots.progress_of_whole();
            let snapshot_bytes = staged.map_or(0, |it| self.budget.rest_of_snapshot(it));
            files.note_room(shortage, allowed_bytes, snapshot_bytes);
        }
        let was_gone = self.repair.is_gone();
        self.review_damage();
        if self.repair.is_gone()
            && !was_gone
            && let Some(to) = log.successor()
        {
            // If this fails, the log replaces its leader as for a disk that hangs.
            _ = log.transfer(now, to);
        }
        if self.repair.is_under_way() {
            limit.retention = Retention::Nothing;
        }
        let needed = limit.needed_after.into_iter();
        limit.needed_after = needed.chain(self.needed_by_peer(now)).min();
        limit.lacks_state = self.markers.lacks_state();
        log.limit_storage(limit);
        let is_full = self.budget.pressure == Pressure::Full;
        let used = space.used_bytes;
        let free = space.room_bytes().unwrap_or(0);
        self.metrics.disk_used_bytes = used;
        self.metrics.disk_free_bytes = free;
        self.metrics.disk_reserved_bytes = self.budget.reserved_bytes;
        self.metrics.disk_full = u64::from(is_full);
        if is_full && !was_full {
            let why = format!(
                "the disk is full: the node uses {used} bytes and has {free} left, too few for its \
                 next snapshot and its margin; it refuses commands while it leads"
            );
            self.shared.events.emit(|| NodeEvent::DiskFull(why));
        } else if was_full && !is_full {
            self.shared.events.emit(|| NodeEvent::DiskHasRoom);
        }
    }

    /// Reads the damage of the storage, and reports a change.
    pub(super) fn review_damage(&mut self) {
        if let Some(event) = self.repair.observe((self.damage)()) {
            self.shared.events.emit(|| event);
        }
        self.metrics.disk_damaged = self.repair.damage.is_some().into();
    }

    /// Reports the end of a snapshot to subscribers and to all requests for it.
    pub(super) fn on_snapshot_ended(&mut self, ended: &Ended) {
        self.budget.on_snapshot_ended();
        self.monitor.snapshot.last_error = None;
        let result = match ended {
            Ended::Taken(meta) => {
                self.metrics.snapshots += 1;
                self.metrics.snapshot_written_bytes += meta.size;
                if meta.size == 0 && self.snapshots.size == 0 {
                    self.markers.on_unused();
                }
                self.snapshots.size = meta.size;
                self.monitor.snapshot.size_bytes = Some(meta.size);
                let event = NodeEvent::SnapshotTaken(meta.clone());
                self.shared.events.emit(|| event);
                Ok(meta.clone())
            }
            Ended::Failed(error) => {
                if !matches!(error, SnapshotError::Superseded | SnapshotError::Nothing) {
                    self.budget.on_snapshot_failed(self.requests.now);
                    self.metrics.snapshot_failures += 1;
                    self.monitor.snapshot.last_error = Some(error.to_string());
                }
                let event = NodeEvent::SnapshotFailed(error.to_string());
                self.shared.events.emit(|| event);
                Err(error.clone())
            }
        };
        for promise in self.snapshots.take_answered() {
            promise.resolve(result.clone(), &mut self.wakers);
        }
    }
}
