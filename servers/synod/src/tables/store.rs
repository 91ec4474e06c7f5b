//! The open tables: commits, syncs and restores.

use std::io::ErrorKind;
use std::iter;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, Weak};
use std::thread::{self, JoinHandle};

use bytes::Bytes;
use lsm_tree::Slice;
use synod_core::LogIndex;
use synod_node::{DatabaseFiles, Shortage};

use super::fault::{Fault, Result};
use super::frozen::{Frozen, RECORDS, TYPES, Totals};
use super::gaps::Gaps;
use super::generation::Generation;
use super::merge::{Row, Writes};
use super::room::{Room, STEP_BYTES};
use super::upkeep::{PANICKED, Upkeep};
use super::{buffer, compactor, migration};
use crate::durable;
use crate::engine::FAILURES;
use crate::runtime::lock;

/// The bytes of commits that begin a flush. All other sizes are multiples of this one.
pub(super) const UNIT_BYTES: u64 = 16 << 20;

/// The open tables, which one thread writes and any thread reads. Their drop flushes them.
pub(super) struct Store {
    pub(super) upkeep: Arc<Upkeep>,
    /// The wrapper keeps the public types that contain a store unwind-safe.
    threads: AssertUnwindSafe<Vec<JoinHandle<()>>>,
}

/// The files of the tables, as the node sees them. It does not keep the tables open.
struct ForNode {
    upkeep: Weak<Upkeep>,
    room: Arc<Room>,
    /// A copy of the last shortage. The node must not wait for the lock of a commit each time.
    shortage: Mutex<Shortage>,
}

/// The writes of a commit, and their effect on the totals.
struct Commit {
    writes: Writes,
    totals: Totals,
    removed_bytes: u64,
}

impl Store {
    /// Opens the tables in a directory, or creates them.
    pub(super) fn open(directory: &Path, unit_bytes: u64) -> Result<Self> {
        let generation = Generation::last(directory)?;
        let latest = if !generation.counts() {
            Frozen::fill::<Fault>(generation, iter::empty())?.finish(None)?
        } else if migration::is_needed(&generation) {
            migration::run(&generation)?
        } else {
            Frozen::open(generation)?
        };
        latest.files.tree.generation.remove_others()?;

        let mut own = Self {
            upkeep: Arc::new(Upkeep::new(latest, unit_bytes)),
            threads: AssertUnwindSafe(Vec::new()),
        };
        own.spawn("synod-flush", Upkeep::run_flushes)?;
        own.spawn("synod-compact", compactor::run)?;
        Ok(own)
    }

    fn spawn(&mut self, name: &str, work: fn(&Upkeep) -> Result<()>) -> Result<()> {
        let upkeep = Arc::clone(&self.upkeep);
        let run = move || {
            // Commits would otherwise wait for this thread forever.
            let outcome = catch_unwind(AssertUnwindSafe(|| work(&upkeep)));
            if let Err(why) = outcome.unwrap_or(Err(PANICKED)) {
                crate::stderr::alert!(ERROR, "{why}");
                upkeep.fail(&why);
            }
        };
        (self.threads).push(thread::Builder::new().name(name.into()).spawn(run)?);
        Ok(())
    }

    /// Returns the tables after the last commit.
    pub(super) fn freeze(&self) -> Frozen {
        self.upkeep.lock().latest.clone()
    }

    /// Returns the same for a reader that fails if the node needs the room of its files.
    pub(super) fn lend(&self) -> Frozen {
        let mut frozen = self.freeze();
        frozen.files.claim = None;
        frozen
    }

    pub(super) fn for_node(&self) -> Box<dyn DatabaseFiles> {
        Box::new(ForNode {
            upkeep: Arc::downgrade(&self.upkeep),
            room: Arc::clone(&self.upkeep.room),
            shortage: Mutex::default(),
        })
    }

    pub(super) fn records(&self) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        if self.freeze().files.check().is_err() {
            // A restore has taken their room.
            return Ok(Vec::new());
        }
        let copy = |(key, value): (Slice, Option<Slice>)| {
            Some((key[RECORDS.start.len()..].into(), value?.to_vec()))
        };
        let records = self.freeze().read(&RECORDS)?;
        Ok(records.into_iter().filter_map(copy).collect())
    }

    /// Stores the `writes` to the rows of `base`, together with the records. `found` has gaps in the
    /// rows after these writes.
    pub(super) fn commit(
        &self,
        mut base: Frozen,
        writes: Writes,
        found: &Gaps,
        records: &[(Vec<u8>, Option<Bytes>)],
    ) -> Result<()> {
        base.files.check()?;
        let commit = Commit::new(&base, writes, records)?;
        if !base.files.tree.generation.counts() {
            commit.apply(&mut base);
            return self.replace(base);
        }

        // The buffer would otherwise be shared, and could not change in place.
        drop(base);
        let mut state = self.upkeep.await_room(buffer::size(&commit.writes))?;
        let latest = &mut state.latest;
        let removed_before = latest.removed_bytes;
        // After a crash, another build needs the stored types to repeat the commands as they were.
        // It must not repeat an entry that has failed, because it might succeed.
        let must_last = commit.writes.keys().any(|it| it.starts_with(TYPES.start))
            || (records.iter()).any(|(key, value)| key == FAILURES && value.is_some());
        commit.apply(latest);
        found.iter().for_each(|gap| _ = latest.gaps.add(gap));

        let is_due = latest.active.bytes >= self.upkeep.unit_bytes;
        let step = self.upkeep.unit_bytes / 16;
        let has_shrunk = latest.removed_bytes / step > removed_before / step;
        drop(state);
        if is_due || has_shrunk {
            self.upkeep.tell(|state| {
                state.wants_flush |= is_due;
                state.wants_compaction |= has_shrunk;
            });
        }
        if must_last {
            self.upkeep.flush()?;
        }
        Ok(())
    }

    /// Keeps the gaps that a query has found in `base`, apart from the rows that were inserted since.
    pub(super) fn keep_gaps(&self, base: &Frozen, found: &Gaps) {
        for gap in found.iter() {
            let latest = &mut self.upkeep.lock().latest;
            // The buffers have all later commits, unless a flush has ended.
            if latest.flushes != base.flushes || !Arc::ptr_eq(&latest.files.tree, &base.files.tree)
            {
                return;
            }
            let buffered = latest.buffered(Box::new(iter::empty()), &gap).flatten();
            let rows = Vec::from_iter(buffered.filter(|(_, value)| value.is_some()));
            latest.gaps.add(gap);
            rows.iter().for_each(|(key, _)| latest.gaps.cut(key));
        }
    }

    /// Makes all commits durable, and returns the bytes of the rows.
    pub(super) fn sync(&self) -> Result<u64> {
        self.upkeep.flush()?;
        Ok(self.upkeep.lock().latest.totals.bytes)
    }

    /// Stores `rows`, which are in order, as the next generation. They count from its commit on. An
    /// earlier such generation must be dropped.
    ///
    /// If the disk or the limit has no room for both, the present tables go first. The node has no
    /// use for them after a restore has begun.
    pub(super) fn fill(
        &self,
        rows: impl Iterator<Item = durable::Result<Row>>,
    ) -> durable::Result<Frozen> {
        let (earlier, room) = (self.freeze().files, &self.upkeep.room);
        let discard = || {
            let _flushing = lock(&self.upkeep.flushing);
            earlier.tree.discard().inspect(|()| room.measure())
        };
        let generation = earlier.tree.generation.create_next()?;
        let mut unchecked = 0;
        let rows = rows.map(|row| -> durable::Result<Row> {
            let (key, value) = row?;
            let bytes = (key.len() + value.len()) as u64;
            unchecked += bytes;
            if unchecked >= STEP_BYTES {
                (room.file_bytes).fetch_add(std::mem::take(&mut unchecked), Relaxed);
                let lacks_room = || earlier.check().is_ok() && !room.can_restore(bytes);
                if lacks_room() && self.upkeep.discard_replaced().map(|_| lacks_room())? {
                    discard()?;
                }
            }
            Ok((key, value))
        });
        let filled = Frozen::fill(generation, rows);
        // Only a failed write shows a quota. The restore at the next start would fail again.
        let fault = filled.as_ref().err().and_then(|it| it.downcast_ref());
        if let Some(Fault::NoRoom(_, ErrorKind::QuotaExceeded)) = fault {
            discard()?;
        }
        filled
    }

    /// Switches to a filled generation.
    fn replace(&self, filled: Frozen) -> Result<()> {
        let _flushing = lock(&self.upkeep.flushing);
        self.upkeep.lock().check()?;
        let earlier = self.freeze().files.tree;
        let latest = filled.finish(Some(&earlier.generation))?;
        let runs = latest.files.tree.runs();
        self.upkeep.tell(|state| {
            earlier.progress.is_cancelled.store(true, Relaxed);
            state.become_restored(latest, runs);
        });
        Ok(())
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.upkeep.tell(|state| {
            let progress = &state.latest.files.tree.progress;
            progress.is_cancelled.store(true, Relaxed);
            state.is_closed = true;
        });
        self.threads.drain(..).for_each(|it| _ = it.join());
        // After a failure, the log repeats the commits.
        _ = self.upkeep.flush();
    }
}

impl DatabaseFiles for ForNode {
    fn bytes(&self) -> u64 {
        self.room.file_bytes.load(Relaxed)
    }

    fn is_shrinking(&self) -> bool {
        self.room.is_shrinking.load(Relaxed)
    }

    fn note_room(&self, shortage: Shortage, allowed_bytes: Option<u64>, snapshot_bytes: u64) {
        self.room.snapshot_bytes.store(snapshot_bytes, Relaxed);
        (self.room.allowed_bytes).store(allowed_bytes.unwrap_or(u64::MAX), Relaxed);
        if std::mem::replace(&mut *lock(&self.shortage), shortage) != shortage
            && let Some(upkeep) = self.upkeep.upgrade()
        {
            upkeep.tell(|state| {
                state.wants_compaction |= shortage > state.shortage;
                state.shortage = shortage;
            });
        }
    }

    fn purge(&self, through: LogIndex) -> bool {
        let mut is_done = false;
        if let Some(upkeep) = self.upkeep.upgrade() {
            upkeep.tell(|state| {
                state.wants_compaction |= through > state.wants_purge;
                state.wants_purge = through.max(state.wants_purge);
                is_done = state.purged >= through;
            });
        }
        is_done
    }
}

impl Commit {
    /// Reads the rows that the writes replace.
    fn new(
        base: &Frozen,
        mut writes: Writes,
        records: &[(Vec<u8>, Option<Bytes>)],
    ) -> Result<Self> {
        let (mut totals, mut removed_bytes) = (base.totals, 0);
        for (key, value) in &writes {
            let before = totals.bytes;
            base.get(key)?.inspect(|old| totals.remove(key, old));
            value.iter().for_each(|new| totals.add(key, new));
            removed_bytes += before.saturating_sub(totals.bytes);
        }
        writes.extend(records.iter().map(|(key, value)| {
            let key = [RECORDS.start, key].concat().into();
            (key, value.as_deref().map(Slice::from))
        }));
        Ok(Self {
            writes,
            totals,
            removed_bytes,
        })
    }

    fn apply(self, to: &mut Frozen) {
        for (key, value) in self.writes.iter().filter(|(_, value)| value.is_some()) {
            to.gaps.cut(key);
            if key.starts_with(TYPES.start) {
                Arc::make_mut(&mut to.types).insert(key.clone(), value.clone());
            }
        }
        to.active.push(self.writes);
        to.totals = self.totals;
        to.removed_bytes += self.removed_bytes;
    }
}
