//! The room that the files of all generations take, and the room that their disk has left.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use synod_node::wal::{Directory as _, OsDirectory};

use super::fault::Result;

/// The beginning of the name of each generation.
pub(super) const PREFIX: &str = "fjall-";

/// The bytes that a compaction or a restore writes between two looks at the disk.
pub(super) const STEP_BYTES: u64 = 256 << 10;

/// The measurements of the directory of the tables. The node reads them without a lock.
pub(super) struct Room {
    path: PathBuf,
    directory: OsDirectory,
    /// The bytes of all files at the last measurement, and those that a restore has added since.
    pub(super) file_bytes: AtomicU64,
    /// The bytes that the node's `limit_bytes` allows them.
    pub(super) allowed_bytes: AtomicU64,
    /// The bytes of the flush under way, to which a compaction must yield.
    pub(super) flush_bytes: AtomicU64,
    /// The bytes that the node's snapshot under way still needs. A compaction yields to it, too.
    pub(super) snapshot_bytes: AtomicU64,
    /// Whether a compaction is under way that may free room, or has just done so.
    pub(super) is_shrinking: AtomicBool,
    /// The free bytes that a test pretends, or 0.
    #[cfg(test)]
    pub(super) pretended: AtomicU64,
}

impl Room {
    pub(super) fn new(path: &Path) -> Result<Self> {
        Ok(Self {
            path: path.into(),
            directory: OsDirectory::new(path)?,
            file_bytes: AtomicU64::default(),
            allowed_bytes: u64::MAX.into(),
            flush_bytes: AtomicU64::default(),
            snapshot_bytes: AtomicU64::default(),
            is_shrinking: AtomicBool::default(),
            #[cfg(test)]
            pretended: AtomicU64::default(),
        })
    }

    /// Measures the files.
    pub(super) fn measure(&self) {
        if let Ok(entries) = fs::read_dir(&self.path) {
            // The directory may also hold the log, which counts its own files.
            let is_own = |it: &fs::DirEntry| it.file_name().to_string_lossy().starts_with(PREFIX);
            let own = entries.flatten().filter(is_own);
            (self.file_bytes).store(own.map(|it| size(&it.path())).sum(), Relaxed);
        }
    }

    /// Returns whether the disk has room for so many bytes, or does not tell.
    pub(super) fn has(&self, bytes: u64) -> bool {
        let space = self.directory.space().ok().flatten();
        let free = space.and_then(|it| it.free_bytes);
        #[cfg(test)]
        let free = (Some(self.pretended.load(Relaxed)).filter(|it| *it > 0)).or(free);
        free.is_none_or(|free| free > bytes.saturating_add(STEP_BYTES))
    }

    /// Returns whether a copy of rows may take so many bytes. It must leave room for a flush, a
    /// snapshot and the log. The log's is less than the default margin, so a full leader can compact.
    pub(super) fn can_spare(&self, bytes: u64) -> bool {
        let for_log = (self.file_bytes.load(Relaxed) / 16).clamp(1 << 20, 64 << 20);
        let under_way = self.flush_bytes.load(Relaxed) + self.snapshot_bytes.load(Relaxed);
        self.has(bytes + for_log + under_way)
    }

    /// Returns whether a restore may take so many bytes. Unlike a compaction, which is the only way
    /// back below the limit, it must also keep that limit.
    pub(super) fn can_restore(&self, bytes: u64) -> bool {
        let taken = self.file_bytes.load(Relaxed) + STEP_BYTES;
        self.can_spare(bytes) && taken + taken / 16 < self.allowed_bytes.load(Relaxed)
    }
}

fn size(path: &Path) -> u64 {
    match fs::symlink_metadata(path) {
        Ok(it) if it.is_dir() => {
            let entries = fs::read_dir(path).into_iter().flatten().flatten();
            entries.map(|it| size(&it.path())).sum()
        }
        other => other.map_or(0, |it| it.len()),
    }
}
