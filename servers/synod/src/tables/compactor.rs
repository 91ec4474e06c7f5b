//! The thread that compacts the files, and frees their room.
//!
//! | the node's shortage of room | the compactor also |
//! |---|---|
//! | none | rewrites all files if they have many removed or replaced rows |
//! | mild | rewrites them if that frees a quarter of the rows' size |
//! | severe | rewrites them for a sixteenth, and ends the oldest views that keep replaced files |

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use synod_core::LogIndex;
use synod_node::Shortage;

use super::fault::{Fault, PATIENCE, Result, patiently};
use super::tree::Tree;
use super::upkeep::{MOST_RUNS, SLOWEST_PACE, State, USUAL_RUNS, Upkeep};
use crate::runtime::lock;

/// The pause while the compactor waits for readers or for room.
const PAUSE: Duration = Duration::from_millis(200);

/// The compactions of one tree.
struct Compactor<'a> {
    upkeep: &'a Upkeep,
    tree: Arc<Tree>,
    /// The bytes of the last rewrite beyond those of its rows, such as indexes and records.
    overhead: u64,
    /// The time of the next attempt after one that has lacked room.
    retry: Option<Instant>,
    /// The number of such attempts, since the last success, after which the next one seemed to fit.
    misjudged: u64,
    /// The time since which commits wait for such an attempt.
    blocked: Option<Instant>,
    /// The last purge whose rewrite has ended, and the number of the files after it.
    purge: (LogIndex, u64),
}

/// Compacts on request, until the tables close.
pub(super) fn run(upkeep: &Upkeep) -> Result<()> {
    let is_open = |it: &State| !it.latest.files.tree.progress.is_cancelled.load(Relaxed);
    while let Some(state) = upkeep.wait(Duration::MAX, is_open) {
        let mut compactor = Compactor {
            upkeep,
            tree: Arc::clone(&state.latest.files.tree),
            overhead: 0,
            retry: None,
            misjudged: 0,
            blocked: None,
            purge: (state.purged, 0),
        };
        drop(state);
        let outcome = compactor.run();
        if !compactor.is_cancelled() {
            outcome?;
        }
    }
    Ok(())
}

impl Compactor<'_> {
    /// Works until the tree is closed or replaced.
    fn run(&mut self) -> Result<()> {
        let is_shrinking = &self.upkeep.room.is_shrinking;
        let mut is_due = true;
        while !self.is_cancelled() {
            is_due |= std::mem::take(&mut self.upkeep.lock().wants_compaction);
            let has_ended_views = self.end_views()?;
            let may_fit = self.may_fit();
            let is_time = self.retry.is_some_and(|it| it <= Instant::now());
            if is_due && (may_fit || has_ended_views || is_time) {
                is_shrinking.fetch_or(may_fit, Relaxed);
                is_due = self.try_to_compact()?;
            }
            let is_kept = self.release()?;
            if is_due && self.retry.is_none() {
                continue;
            }

            // A flush may have stored runs that a compaction has merged since.
            let runs = self.tree.runs();
            // Commits must not wait for a compaction that is not due. But one that later flushes
            // make due paces them, however late this thread wakes.
            let is_ready = runs <= USUAL_RUNS && self.retry.is_none();
            let pace = if is_ready { SLOWEST_PACE } else { 0 };
            self.upkeep
                .tell(|it| (it.runs, it.slowest_pace) = (runs, pace));
            // The node needs some time to notice the room that is free now.
            let pause = match is_due || is_kept || is_shrinking.load(Relaxed) {
                true => PAUSE,
                false => Duration::MAX,
            };
            let yields = self.yields();
            let state = self.upkeep.wait(pause, |it| it.wants_compaction);
            let is_wanted = state.is_some_and(|it| it.wants_compaction);
            is_shrinking.fetch_and(is_wanted || yields, Relaxed);
        }
        Ok(())
    }

    fn is_cancelled(&self) -> bool {
        self.tree.progress.is_cancelled.load(Relaxed)
    }

    /// Returns whether the next compaction is likely to find room. A follower delays entries only for
    /// such a one. Otherwise they would take the room that has returned, and no later one would fit.
    fn may_fit(&self) -> bool {
        // Each misjudged attempt raises the estimate. Many show a limit such as a quota.
        let estimate = || self.row_bytes() / 8 * (8 + self.misjudged) + self.overhead;
        self.retry.is_none() || self.misjudged < 4 && self.upkeep.room.can_spare(estimate())
    }

    /// Returns whether a compaction waits for the end of the node's snapshot.
    fn yields(&self) -> bool {
        self.retry.is_some() && self.upkeep.room.snapshot_bytes.load(Relaxed) > 0
    }

    /// Returns the node's shortage, or a severe one if a flush or a compaction waits for room.
    fn shortage(&self) -> Shortage {
        match self.retry.is_some() || self.upkeep.lock().flush_waits {
            true => Shortage::Severe,
            false => self.upkeep.lock().shortage,
        }
    }

    /// Ends the oldest views if the node needs their room. Returns whether there were any. An export
    /// may be the snapshot that frees the log, so it ends only if the tables cannot go on.
    fn end_views(&self) -> Result<bool> {
        let is_stuck = !self.yields() && !self.may_fit() || self.upkeep.lock().flush_waits;
        let is_needed = is_stuck || self.upkeep.lock().shortage == Shortage::Severe;
        Ok(is_needed
            && (self.upkeep.discard_replaced()? || self.tree.end_oldest_views(is_stuck)?))
    }

    /// Deletes the replaced files that no reader needs. Returns whether readers keep others.
    fn release(&self) -> Result<bool> {
        // A transaction or a query ends soon, and the next compaction may need its room.
        let is_short = self.shortage() > Shortage::None;
        let end = Instant::now() + PAUSE * is_short.into();
        while self.tree.keeps_files_in_use() && Instant::now() < end {
            std::thread::sleep(Duration::from_millis(2));
        }
        let earliest = self.tree.release()?;
        let has_replaced = !self.upkeep.replaced_trees().is_empty();
        self.upkeep.room.measure();
        if !has_replaced && earliest.is_none_or(|it| it >= self.purge.1) {
            self.upkeep.lock().purged = self.purge.0;
        }
        Ok(has_replaced || earliest.is_some())
    }

    /// Runs a compaction if one is due, and returns whether another one may be.
    fn try_to_compact(&mut self) -> Result<bool> {
        let began = Instant::now();
        let outcome = self.compact();
        let Err(why @ Fault::NoRoom(..)) = outcome else {
            (self.retry, self.misjudged, self.blocked) = (None, 0, None);
            return outcome;
        };
        let retry = Instant::now() + PAUSE + 4 * began.elapsed();
        if self.retry.replace(retry).is_none() {
            crate::stderr::alert!(
                WARN,
                "the tables keep their old rows until the disk has room for a compaction"
            );
        }
        self.misjudged += u64::from(self.may_fit());
        self.merge_runs()?;
        // At that number of runs, commits wait, and they must not do so without an end.
        let is_blocked = self.tree.runs() >= MOST_RUNS;
        self.blocked = is_blocked.then(|| self.blocked.unwrap_or_else(Instant::now));
        match self.blocked {
            Some(since) if since.elapsed() > PATIENCE => Err(why),
            _ => Ok(true),
        }
    }

    /// Merges the runs of level 0 if they are many, and if that fits. A node that is short of room
    /// flushes after each entry, so they are much smaller than the level below.
    fn merge_runs(&self) -> Result<()> {
        let merge = || {
            let _flushing = lock(&self.upkeep.flushing);
            self.tree.merge_runs().map(|()| true)
        };
        match (self.tree.runs() >= MOST_RUNS / 4).then(|| self.attempt(merge)) {
            None | Some(Ok(_) | Err(Fault::NoRoom(..))) => Ok(()),
            Some(Err(why)) => Err(why),
        }
    }

    /// Runs at most one compaction, and returns whether any file has changed.
    fn compact(&mut self) -> Result<bool> {
        let unit_bytes = self.upkeep.unit_bytes;
        // The engine's choice takes time that grows with the cube of the files in a level.
        let file_bytes = (self.tree.bytes() / 256).clamp(unit_bytes, 16 * unit_bytes);
        let wants_rewrite = self.wants_rewrite();
        if !wants_rewrite || !self.has_room_to_rewrite() {
            self.upkeep.lock().slowest_pace = SLOWEST_PACE;
            let runs = self.tree.runs();
            if self.attempt(|| self.tree.compact(file_bytes))? {
                return Ok(true);
            }
            // The engine does nothing if it cannot compact the fullest level, whatever level 0 has.
            if !wants_rewrite && runs <= 2 * USUAL_RUNS {
                return Ok(false);
            }
        }
        self.rewrite(file_bytes)?;
        Ok(true)
    }

    /// Returns whether all files should be rewritten. Tombstones are small and fill no level, so
    /// ordinary compactions would never drop removed rows. Without a shortage, a rewrite writes at
    /// most two bytes for each one that it frees.
    fn wants_rewrite(&self) -> bool {
        let (stored, unit_bytes) = (self.tree.bytes(), self.upkeep.unit_bytes);
        let shortage = self.shortage();
        let state = self.upkeep.lock();
        let live = state.latest.totals.bytes;
        let removed = (state.latest.removed_bytes).min(stored.saturating_sub(live));
        let most_dead = match shortage {
            Shortage::None => 2 * live + 8 * unit_bytes,
            Shortage::Mild => live / 4 + unit_bytes / 256,
            Shortage::Severe => live / 16 + unit_bytes / 256,
        };
        if state.wants_purge > self.purge.0 || stored > live + self.overhead + most_dead {
            return true;
        }
        drop(state);
        let has_shrunk = removed >= (live / 2).max(unit_bytes / 4);
        if has_shrunk {
            self.await_end_of_removal(live);
        }
        has_shrunk
    }

    /// Waits while the rows shrink quickly from `live` bytes, unless level 0 needs a compaction. A
    /// rewrite beside a mass removal would slow it down, and copy rows that are about to go.
    fn await_end_of_removal(&self, mut live: u64) {
        while let Some(state) = self.upkeep.wait(PAUSE, |it| it.runs > USUAL_RUNS)
            && state.latest.totals.bytes + self.upkeep.unit_bytes / 16 < live
        {
            live = state.latest.totals.bytes;
        }
    }

    /// Returns the bytes of the rows that a rewrite writes.
    fn row_bytes(&self) -> u64 {
        // Its flush must not wait for room, because only this thread frees any.
        let state = self.upkeep.lock();
        state.latest.totals.bytes + state.latest.active.bytes
    }

    fn has_room_to_rewrite(&self) -> bool {
        self.upkeep.room.can_spare(self.row_bytes())
    }

    /// Writes all rows into new files.
    fn rewrite(&mut self, file_bytes: u64) -> Result<()> {
        if !self.has_room_to_rewrite() {
            let why = "a copy of the rows does not fit".into();
            return Err(Fault::NoRoom(why, ErrorKind::StorageFull));
        }
        // The room may have returned since the attempt began.
        (self.upkeep.room.is_shrinking).fetch_or(self.may_fit(), Relaxed);
        let state = self.upkeep.lock();
        let (live, removed_bytes) = (state.latest.totals.bytes, state.latest.removed_bytes);
        let purge = state.wants_purge;
        drop(state);
        self.upkeep.flush()?;
        // No other compaction can run meanwhile. At this pace, level 0 gains at most 64 runs.
        self.upkeep.lock().slowest_pace = live / (64 * self.upkeep.unit_bytes);
        self.attempt(|| self.tree.rewrite(file_bytes).map(|()| true))?;

        self.overhead = self.tree.rewritten_bytes().saturating_sub(live);
        let latest = &mut self.upkeep.lock().latest;
        if Arc::ptr_eq(&latest.files.tree, &self.tree) {
            latest.removed_bytes -= removed_bytes;
            if purge > self.purge.0 {
                self.purge = (purge, latest.files.number());
            }
        }
        Ok(())
    }

    /// Runs a compaction, and repeats it while it lacks a file descriptor. If it has changed the
    /// files, later readers get the new ones.
    fn attempt(&self, compact: impl Fn() -> Result<bool>) -> Result<bool> {
        let has_changed = patiently(|| {
            let before = self.tree.present()?;
            let outcome = compact();
            if let Err(Fault::NoDescriptor(_) | Fault::NoRoom(..)) = outcome {
                let _flushing = lock(&self.upkeep.flushing);
                self.tree.remove_abandoned(&before)?;
            }
            outcome
        })?;
        if has_changed {
            self.tree.secure_list()?;
            let (files, runs) = (self.tree.files(), self.tree.runs());
            let state = &mut *self.upkeep.lock();
            if Arc::ptr_eq(&state.latest.files.tree, &self.tree) {
                state.latest.files.advance(files);
                state.runs = runs;
            }
        }
        Ok(has_changed)
    }
}
