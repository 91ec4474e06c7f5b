//! The content of a disk of one replicated log, as a value. It defines the meaning of
//! [`LogRecord`], [`LogLoad`] and [`Restored`].
//!
//! The simulator's disks and the storage in memory use this type, and the tests compare the
//! write-ahead log with it.

mod chunks;
mod slots;

use bytes::Bytes;

use crate::machine::LogIndex;
use crate::replicated_log::{
    Entries, Entry, LogDisposition, LogLoad, LogLoaded, LogRecord, Restored, SnapshotId,
    SnapshotMeta, SnapshotSource, Stamp,
};
use chunks::ChunkedBytes;
use slots::Slots;

/// The content of a disk of one replicated log. Two of them are equal if they hold the same data,
/// however it was divided into writes.
///
/// ```
/// use synod_core::LogIndex;
/// use synod_core::replicated_log::{Entries, Entry, LogRecord, MemoryLog, Stamp};
///
/// let mut image = MemoryLog::new();
/// let entries = Entries::new(LogIndex(1), Stamp::of(1), [Entry::blank(), Entry::blank()]);
/// image.apply(LogRecord::Put(entries))?;
/// image.apply(LogRecord::Truncate { from: LogIndex(2) })?;
/// assert_eq!(image.restored(usize::MAX).last(), LogIndex(1));
/// # Ok::<(), synod_core::replicated_log::MemoryLogError>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct MemoryLog {
    state: Option<Bytes>,
    snapshot: Option<(SnapshotMeta, ChunkedBytes)>,
    /// The snapshot that is being taken, and the one that is being received.
    staged: [Option<(SnapshotId, ChunkedBytes)>; 2],
    compacted: (LogIndex, Stamp),
    slots: Slots,
}

impl MemoryLog {
    /// Creates an empty disk.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Writes one record.
    ///
    /// # Errors
    ///
    /// [`MemoryLogError`] if the record breaks a rule of the contract. The content is then
    /// unchanged.
    pub fn apply(&mut self, record: LogRecord) -> Result<(), MemoryLogError> {
        match record {
            LogRecord::State(state) => self.state = Some(state),
            LogRecord::Put(entries) => return self.put(entries),
            LogRecord::Truncate { from } => {
                self.above_compacted("truncate", from)?;
                self.slots.truncate(from);
            }
            LogRecord::Stage {
                lane,
                id,
                offset,
                chunk,
            } => {
                return self.stage(lane, id, offset, chunk);
            }
            LogRecord::Activate { meta, log } => return self.activate(meta, log),
            LogRecord::Compact { through, stamp } => return self.compact(through, stamp),
        }
        Ok(())
    }

    fn put(&mut self, entries: Entries) -> Result<(), MemoryLogError> {
        if !entries.is_empty() {
            self.above_compacted("put", entries.first())?;
        }
        self.slots.put(entries);
        Ok(())
    }

    fn stage(
        &mut self,
        lane: SnapshotSource,
        id: SnapshotId,
        offset: u64,
        chunk: Bytes,
    ) -> Result<(), MemoryLogError> {
        let staged = &mut self.staged[slot(lane)];
        if offset == 0 {
            *staged = Some((id, ChunkedBytes::default()));
        }
        match staged {
            Some((staged, chunks)) if *staged == id && chunks.len() == offset => chunks.push(chunk),
            staged => {
                let staged = staged.as_ref().map(|(id, chunks)| (*id, chunks.len()));
                return Err(MemoryLogError::StageGap { id, offset, staged });
            }
        }
        Ok(())
    }

    fn activate(&mut self, meta: SnapshotMeta, log: LogDisposition) -> Result<(), MemoryLogError> {
        let complete = |staged: &Option<(SnapshotId, ChunkedBytes)>| {
            staged
                .as_ref()
                .is_some_and(|(id, chunks)| *id == meta.id && chunks.len() == meta.size)
        };
        let Some(position) = self.staged.iter().position(complete) else {
            let staged = self.staged.iter().flatten().find(|(id, _)| *id == meta.id);
            let staged = staged.map(|(id, chunks)| (*id, chunks.len()));
            return Err(MemoryLogError::NotStaged {
                id: meta.id,
                size: meta.size,
                staged,
            });
        };
        // No machine writes a snapshot at index 0, so other storages may keep or drop one.
        let current = self
            .snapshot()
            .map(SnapshotMeta::index)
            .max(Some(self.compacted.0));
        let newer = Some(meta.index()) > current;
        if !newer && log == LogDisposition::Replace {
            let compacted = self.compacted.0;
            return Err(MemoryLogError::ActivateBehind {
                id: meta.id,
                compacted,
            });
        }
        let Some((_, chunks)) = self.staged[position].take() else {
            return Ok(());
        };
        if !newer {
            return Ok(());
        }
        if log == LogDisposition::Replace {
            self.slots = Slots::default();
            self.compacted = (meta.index(), meta.stamp);
        }
        self.snapshot = Some((meta, chunks));
        Ok(())
    }

    fn compact(&mut self, through: LogIndex, stamp: Stamp) -> Result<(), MemoryLogError> {
        let covered = self.snapshot.as_ref().map(|(meta, _)| meta.index());
        if covered.is_none_or(|covered| covered < through) {
            return Err(MemoryLogError::NotCovered {
                through,
                snapshot: covered,
            });
        }
        if through < self.compacted.0 || (through == self.compacted.0 && stamp != self.compacted.1)
        {
            return Err(MemoryLogError::Recompacted {
                through,
                compacted: self.compacted.0,
            });
        }
        self.slots.compact(through);
        self.compacted = (through, stamp);
        Ok(())
    }

    const fn above_compacted(
        &self,
        what: &'static str,
        index: LogIndex,
    ) -> Result<(), MemoryLogError> {
        if index.0 <= self.compacted.0.0 {
            return Err(MemoryLogError::Compacted {
                what,
                index,
                compacted: self.compacted.0,
            });
        }
        Ok(())
    }

    /// Returns the content for a start, with the last entries that weigh at most `tail_bytes` in
    /// total.
    #[must_use]
    pub fn restored(&self, tail_bytes: usize) -> Restored {
        Restored {
            state: self.state.clone(),
            snapshot: self.snapshot().cloned(),
            staged: self.staged(),
            compacted: self.compacted,
            runs: self.slots.term_runs(),
            configs: self.slots.configs(),
            tail: self.slots.tail(tail_bytes),
        }
    }

    /// Returns the requested data. Returns `None` if the first requested entry is missing
    /// (compacted, truncated or never written), if the entry before it was compacted and its term
    /// is not known, or if the snapshot is not the current one. Entries may end early, at a gap or
    /// at the end of the log.
    #[must_use]
    pub fn load(&self, load: &LogLoad) -> Option<LogLoaded> {
        match *load {
            LogLoad::Entries {
                after,
                through,
                max_bytes,
            } if after >= self.compacted.0 => Some(LogLoaded::Entries {
                before: self.stamp_at(after).unwrap_or(Stamp::START),
                runs: self.slots.load(after, through, max_bytes)?,
            }),
            LogLoad::Entries { .. } => None,
            LogLoad::Snapshot {
                id,
                offset,
                max_bytes,
            } => {
                let (meta, chunks) = self.snapshot.as_ref().filter(|(meta, _)| meta.id == id)?;
                Some(LogLoaded::Snapshot {
                    meta: meta.clone(),
                    offset,
                    chunk: chunks.read(offset, max_bytes)?,
                })
            }
        }
    }

    /// Returns the term of the entry at `index`. The term of the last compacted entry is still
    /// known.
    #[must_use]
    pub fn stamp_at(&self, index: LogIndex) -> Option<Stamp> {
        if index == self.compacted.0 {
            return Some(self.compacted.1);
        }
        Some(self.slots.get(index)?.0)
    }

    /// Returns the entry at `index` and its term.
    #[must_use]
    pub fn get(&self, index: LogIndex) -> Option<(Stamp, &Entry)> {
        self.slots.get(index)
    }

    /// Returns all entries in order, with their indexes and terms.
    pub fn iter(&self) -> impl Iterator<Item = (LogIndex, Stamp, &Entry)> {
        self.slots.iter()
    }

    /// Returns the number of entries.
    #[must_use]
    pub const fn len(&self) -> u64 {
        self.slots.len()
    }

    /// Returns whether there are no entries.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.slots.len() == 0
    }

    /// Returns the sum of the entries' [`Entry::weight`]s, in bytes.
    #[must_use]
    pub const fn weight(&self) -> usize {
        self.slots.weight()
    }

    /// Returns the last entry, or the last compacted one if there are no entries.
    #[must_use]
    pub fn last(&self) -> LogIndex {
        self.slots.last().unwrap_or(self.compacted.0)
    }

    /// Returns the last compacted entry and its term.
    #[must_use]
    pub const fn compacted(&self) -> (LogIndex, Stamp) {
        self.compacted
    }

    /// Returns the protocol's own state.
    #[must_use]
    pub const fn state(&self) -> Option<&Bytes> {
        self.state.as_ref()
    }

    /// Returns the description of the current snapshot.
    #[must_use]
    pub fn snapshot(&self) -> Option<&SnapshotMeta> {
        self.snapshot.as_ref().map(|(meta, _)| meta)
    }

    /// Returns the contents of the current snapshot, copied into one buffer.
    #[must_use]
    pub fn snapshot_contents(&self) -> Option<Bytes> {
        self.snapshot.as_ref().map(|(_, chunks)| chunks.whole())
    }

    /// Returns the id of the snapshot that is being received, and the number of bytes that are
    /// stored.
    #[must_use]
    pub fn staged(&self) -> Option<(SnapshotId, u64)> {
        self.staged_in(SnapshotSource::Received)
    }

    /// Returns the id of the unfinished snapshot of a source, and the number of bytes that are
    /// stored.
    #[must_use]
    pub fn staged_in(&self, lane: SnapshotSource) -> Option<(SnapshotId, u64)> {
        let (id, chunks) = self.staged[slot(lane)].as_ref()?;
        Some((*id, chunks.len()))
    }

    /// Applies the effect of a restart: the snapshot that was being taken is dropped, because the
    /// state machine that it was taken from is gone.
    pub fn restart(&mut self) {
        self.staged[slot(SnapshotSource::Taken)] = None;
    }
}

const fn slot(lane: SnapshotSource) -> usize {
    match lane {
        SnapshotSource::Taken => 0,
        SnapshotSource::Received => 1,
    }
}

/// A record that breaks a rule of the contract. Either the machine or the driver is broken, or a
/// storage has replayed a record that was never written.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MemoryLogError {
    /// The record changes compacted entries.
    #[error("{what} at {index}, but everything up to {compacted} is compacted")]
    Compacted {
        /// The operation.
        what: &'static str,
        /// The first entry that the operation would change.
        index: LogIndex,
        /// The last compacted entry.
        compacted: LogIndex,
    },
    /// The chunk does not continue the staged snapshot. Chunks come in order and without gaps, from
    /// offset 0 on.
    #[error("a piece of snapshot {id} at {offset} does not continue what is staged ({staged:?})")]
    StageGap {
        /// The snapshot that the chunk belongs to.
        id: SnapshotId,
        /// The offset of the chunk, in bytes.
        offset: u64,
        /// The staged snapshot, and the number of its bytes that are stored.
        staged: Option<(SnapshotId, u64)>,
    },
    /// The snapshot to activate is not staged completely. An empty snapshot is staged as one empty
    /// chunk.
    #[error("snapshot {id} of {size} bytes is not what is staged ({staged:?})")]
    NotStaged {
        /// The snapshot to activate.
        id: SnapshotId,
        /// Its size, in bytes.
        size: u64,
        /// The staged snapshot, and the number of its bytes that are stored.
        staged: Option<(SnapshotId, u64)>,
    },
    /// The snapshot would replace the log, but covers no more than the current snapshot or the
    /// compacted entries.
    #[error("snapshot {id} cannot replace a log that is compacted through {compacted}")]
    ActivateBehind {
        /// The snapshot to activate.
        id: SnapshotId,
        /// The last compacted entry.
        compacted: LogIndex,
    },
    /// The current snapshot does not cover all entries to compact.
    #[error("compaction through {through}, but the current snapshot covers {snapshot:?}")]
    NotCovered {
        /// The last entry to compact.
        through: LogIndex,
        /// The last entry that the current snapshot covers.
        snapshot: Option<LogIndex>,
    },
    /// The compaction goes back, or changes the term of the last compacted entry.
    #[error("compaction through {through}, but it has been compacted through {compacted}")]
    Recompacted {
        /// The last entry to compact.
        through: LogIndex,
        /// The last compacted entry.
        compacted: LogIndex,
    },
}
