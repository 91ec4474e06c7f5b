//! Short forms of the requests that tests make of a log's storage.

use synod_core::LogIndex;
use synod_core::replicated_log::{
    Entries, Entry, LogDisposition, LogLoad, LogRecord, SnapshotId, SnapshotMeta, Stamp,
};

/// Returns the record that stores a command of `len` bytes with the stamp 1.
pub fn put(index: u64, len: usize) -> LogRecord {
    put_entries(index, [Entry::command(vec![7; len].into())])
}

/// Returns the record that stores entries with the stamp 1.
pub fn put_entries(first: u64, entries: impl IntoIterator<Item = Entry>) -> LogRecord {
    LogRecord::Put(Entries::new(LogIndex(first), Stamp::of(1), entries))
}

/// Returns the record that activates a snapshot and keeps the log.
pub const fn activate(meta: SnapshotMeta) -> LogRecord {
    let log = LogDisposition::Keep;
    LogRecord::Activate { meta, log }
}

/// Returns the record that compacts the log through an entry with the stamp 1.
pub const fn compact(through: u64) -> LogRecord {
    LogRecord::Compact {
        through: LogIndex(through),
        stamp: Stamp::of(1),
    }
}

/// Returns a request for entries.
pub const fn load_entries(after: u64, through: u64, max_bytes: usize) -> LogLoad {
    LogLoad::Entries {
        after: LogIndex(after),
        through: LogIndex(through),
        max_bytes,
    }
}

/// Returns a request for a chunk of a snapshot.
pub const fn load_chunk(id: SnapshotId, offset: u64, max_bytes: usize) -> LogLoad {
    LogLoad::Snapshot {
        id,
        offset,
        max_bytes,
    }
}
