//! Deleted files, whose space is freed on another thread.
//!
//! A file system frees the blocks of a file when its last name or handle goes. That can take a
//! millisecond for each MiB, in which the log would write nothing, on all nodes at the same time.
//! So the log deletes a file while it is open, and leaves it to another thread to close it.

use core::mem;
use std::thread::{self, JoinHandle};

use synod_core::io::{StorageError, StorageSpace};

use super::log_files::{LogDirectory, LogFile};

/// The length of a segment from which its deletion is worth a thread, in bytes.
const LARGE: u64 = 1 << 20;

/// The most deleted files that are open. A snapshot of a large state makes 17 obsolete.
const MAX_OPEN: usize = 24;

/// The least ratio of the free space to the size of the log, at which a late release cannot matter.
const PLENTY: u64 = 8;

/// The deleted files that are still open.
#[derive(Debug, Default)]
pub(super) struct Deleted {
    /// Whether the space of a file may become free late. Never for an engine without threads.
    may_wait: bool,
    open: Vec<LogFile>,
    closing: Option<JoinHandle<()>>,
}

impl Deleted {
    /// Lets the space become free late only if there is plenty, because the node acts on its amount.
    pub(super) fn fit_to(&mut self, space: &StorageSpace, segment_bytes: u64) {
        let has_plenty = space.free_bytes >= Some(space.used_bytes.saturating_mul(PLENTY));
        self.may_wait = has_plenty && segment_bytes >= LARGE;
    }

    /// Deletes a file. Its name is gone at once.
    pub(super) fn delete(&mut self, dir: &LogDirectory, name: &str) -> Result<(), StorageError> {
        if self.may_wait && self.open.len() < MAX_OPEN {
            // Only this kind of handle takes no descriptor from the reserve for the next segment.
            self.open.extend(dir.open_direct(name));
        }
        dir.remove(name)
    }

    /// Closes the files on a thread, unless the last one is still at work.
    pub(super) fn close(&mut self) {
        if self.open.is_empty() || self.closing.as_ref().is_some_and(|it| !it.is_finished()) {
            return;
        }
        let files = mem::take(&mut self.open);
        let thread = thread::Builder::new().name("wal-delete".into());
        // If the thread cannot be started, the files are closed here.
        self.closing = thread.spawn(move || drop(files)).ok();
    }
}

impl Drop for Deleted {
    fn drop(&mut self) {
        // The next start may need the space.
        _ = self.closing.take().map(JoinHandle::join);
    }
}
