//! Short forms of the records of a replicated log.

use bytes::Bytes;
use synod_core::LogIndex;
use synod_core::machine::StorageId;
use synod_core::replicated_log::{
    Entry, EntryKind, LogDisposition, LogRecord, SnapshotId, SnapshotMeta, SnapshotSource, Stamp,
};

/// Returns an entry with a configuration.
pub const fn config_entry(payload: Bytes) -> Entry {
    let kind = EntryKind::Config;
    Entry { kind, payload }
}

/// Returns the id of the snapshot that the storage `origin` has taken at `index`.
pub const fn snapshot_id(origin: u64, index: u64) -> SnapshotId {
    SnapshotId {
        origin: StorageId(origin),
        index: LogIndex(index),
    }
}

/// Describes a snapshot of `size` bytes whose last entry has the stamp 1.
pub fn snapshot_meta(id: SnapshotId, config: impl Into<Bytes>, size: u64) -> SnapshotMeta {
    SnapshotMeta {
        id,
        stamp: Stamp::of(1),
        config: config.into(),
        size,
    }
}

/// Returns the record that stores a chunk of a snapshot.
pub fn stage(
    lane: SnapshotSource,
    id: SnapshotId,
    offset: u64,
    chunk: impl Into<Bytes>,
) -> LogRecord {
    LogRecord::Stage {
        lane,
        id,
        offset,
        chunk: chunk.into(),
    }
}

/// Returns the records that store a whole snapshot, activate it, and keep the log.
pub fn whole_snapshot(
    lane: SnapshotSource,
    id: SnapshotId,
    contents: impl Into<Bytes>,
) -> [LogRecord; 2] {
    let contents = contents.into();
    let meta = snapshot_meta(id, "members", contents.len() as u64);
    let log = LogDisposition::Keep;
    let activate = LogRecord::Activate { meta, log };
    [stage(lane, id, 0, contents), activate]
}
