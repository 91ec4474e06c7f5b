//! Snapshots that are read from the storage for the state machine.

use alloc::collections::VecDeque;

use bytes::Bytes;
use synod_core::replicated_log::{LogLoad, SnapshotMeta};

use crate::apply::{ChunkSender, MAX_CHUNKS};

struct Restore {
    /// The key of its loads, which tells late answers from those for the next restore.
    serial: u64,
    meta: SnapshotMeta,
    sender: ChunkSender,
    offset: u64,
    /// The number of chunks that the state machine has not taken yet.
    waiting: usize,
    /// Whether a load is under way.
    loading: bool,
    /// Whether the snapshot is read to its end.
    read: bool,
}

/// The restores in order. The state machine works on the first one.
#[derive(Default)]
pub(super) struct Restores {
    queue: VecDeque<Restore>,
    serial: u64,
}

impl Restores {
    pub(super) fn push(&mut self, meta: SnapshotMeta, sender: ChunkSender) {
        self.serial += 1;
        self.queue.push_back(Restore {
            serial: self.serial,
            meta,
            sender,
            offset: 0,
            waiting: 0,
            loading: false,
            read: false,
        });
    }

    /// Returns the next load, with a key for its answer, if there is room for another chunk.
    pub(super) fn next_load(&mut self, max_bytes: usize) -> Option<(u64, LogLoad)> {
        let restore = self.queue.front_mut()?;
        if restore.loading || restore.read || restore.waiting >= MAX_CHUNKS {
            return None;
        }
        restore.loading = true;
        let load = LogLoad::Snapshot {
            id: restore.meta.id,
            offset: restore.offset,
            max_bytes,
        };
        Some((restore.serial, load))
    }

    /// Passes a chunk to the state machine; `None` if the snapshot no longer exists.
    pub(super) fn loaded(&mut self, serial: u64, chunk: Option<Bytes>) {
        let Some(restore) = self.queue.front_mut().filter(|r| r.serial == serial) else {
            return;
        };
        restore.loading = false;
        let Some(chunk) = chunk else {
            restore.read = true;
            restore.sender.supersede();
            return;
        };
        restore.offset += chunk.len() as u64;
        restore.waiting += 1;
        restore.read = chunk.is_empty();
        restore.sender.push(chunk);
    }

    /// Makes room for the next chunk after the state machine has taken one.
    pub(super) fn chunk_taken(&mut self) {
        if let Some(restore) = self.queue.front_mut() {
            restore.waiting = restore.waiting.saturating_sub(1);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Removes the first restore, which has ended.
    pub(super) fn ended(&mut self) {
        self.queue.pop_front();
    }
}
