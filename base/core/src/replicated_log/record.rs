//! The records that a replicated log keeps on disk. All protocols use the same record type, so that
//! one storage, one write-ahead log and one simulated disk serve them all.

use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use crate::machine::LogIndex;
use crate::replicated_log::{Entries, Stamp};

/// A record to make durable. The machine orders the records of a write so that a crash after any of
/// them is safe.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum LogRecord {
    /// The protocol's own state (Raft: term and vote; Paxos: promise). It replaces the previous
    /// one.
    State(Bytes),
    /// Entries at their indexes. They replace entries that are already there. Raft and ZAB only
    /// append, and truncate the log before they replace an entry; Multi-Paxos writes slots in any
    /// order.
    Put(Entries),
    /// Removes every entry from this index on.
    Truncate {
        /// The first entry to remove.
        from: LogIndex,
    },
    /// A chunk of a snapshot that is being taken or received. The snapshot has no effect until
    /// [`Activate`](Self::Activate). A chunk at offset 0 discards the unfinished snapshot of the
    /// same source. A restart discards a taken snapshot, so its chunks need not be durable before
    /// it is activated.
    Stage {
        /// The writer of the snapshot. A storage keeps one unfinished snapshot for each.
        lane: SnapshotSource,
        /// The snapshot that the chunk belongs to.
        id: SnapshotId,
        /// The offset of the chunk, in bytes. Chunks arrive in order and without gaps.
        offset: u64,
        /// The chunk.
        chunk: Bytes,
    },
    /// Makes the snapshot that was staged under this id, by either source, the current one. The
    /// storage may delete the previous one. If the current snapshot already covers as much, the
    /// storage only drops the staged one.
    Activate {
        /// The description of the snapshot.
        meta: SnapshotMeta,
        /// Whether the stored log is kept.
        log: LogDisposition,
    },
    /// Removes the entries up to and including `through`, which may be beyond the end of the log.
    /// No load or start returns them, but the storage may free their space later. The current
    /// snapshot covers them, and no later record changes them.
    Compact {
        /// The last entry to delete.
        through: LogIndex,
        /// The term of that entry. It is kept, because the next entry is checked against it.
        stamp: Stamp,
    },
}

/// The writer of a snapshot. The driver may take a snapshot of the state machine while the machine
/// receives one from its leader, so each source has an unfinished snapshot of its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum SnapshotSource {
    /// The driver, which takes a snapshot of this node's state machine.
    Taken,
    /// The protocol, which receives a snapshot from a peer.
    Received,
}

/// The handling of the stored log when a snapshot is activated. Activation and removal are one
/// record, so that no crash leaves a snapshot together with a log that does not belong to it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum LogDisposition {
    /// The log is kept: the snapshot covers a part of it.
    Keep,
    /// The whole log is removed, as if compacted through the last entry that the snapshot covers.
    Replace,
}

/// The identity of a snapshot. Two nodes may take snapshots at the same index that differ in bytes,
/// so chunks of one must never complete the other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SnapshotId {
    /// The storage on which the snapshot was taken.
    pub origin: crate::machine::StorageId,
    /// The last entry that it covers. It is at least 1: no storage gets a snapshot of nothing.
    pub index: LogIndex,
}

impl fmt::Display for SnapshotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.index, self.origin)
    }
}

/// The description of a snapshot, without its contents.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SnapshotMeta {
    /// The identity.
    pub id: SnapshotId,
    /// The term of the last entry that the snapshot covers; the index of that entry is in
    /// [`id`](Self::id). Only the protocol interprets it: in Multi-Paxos two nodes may hold the
    /// same entry with different ballots.
    pub stamp: Stamp,
    /// The configuration in force at that entry, as encoded by the protocol.
    pub config: Bytes,
    /// The length of the contents, in bytes.
    pub size: u64,
}

impl SnapshotMeta {
    /// Returns the last entry that the snapshot covers.
    #[must_use]
    pub const fn index(&self) -> LogIndex {
        self.id.index
    }
}

/// A request of a replicated log for stored data.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum LogLoad {
    /// Entries after `after`, up to and including `through`, or up to the first gap. They weigh at
    /// most `max_bytes` by [`Entry::weight`](crate::replicated_log::Entry::weight), but there is
    /// always at least one. There is no answer if `after` is earlier than the last compacted entry,
    /// if the first requested entry is missing, or if none is requested.
    Entries {
        /// The entry before the first requested one.
        after: LogIndex,
        /// The last requested entry.
        through: LogIndex,
        /// The limit, in bytes.
        max_bytes: usize,
    },
    /// A chunk of the current snapshot. There is no answer if the current snapshot is not `id`.
    Snapshot {
        /// The snapshot to read.
        id: SnapshotId,
        /// The offset to read from, in bytes.
        offset: u64,
        /// The limit, in bytes.
        max_bytes: usize,
    },
}

/// The answer to a [`LogLoad`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum LogLoaded {
    /// Entries without a gap, in runs of one term each.
    Entries {
        /// The term of the entry before the first one. It is [`Stamp::START`], which no entry has,
        /// at the start of the log and after a gap.
        before: Stamp,
        /// The entries.
        runs: Vec<Entries>,
    },
    /// A chunk of a snapshot.
    Snapshot {
        /// The description of the snapshot.
        meta: SnapshotMeta,
        /// The offset of the chunk, in bytes.
        offset: u64,
        /// The chunk; empty at the end of the snapshot.
        chunk: Bytes,
    },
}

/// Consecutive entries of one term in a stored log, without their contents.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Run {
    /// The first entry.
    pub first: LogIndex,
    /// The last entry.
    pub last: LogIndex,
    /// The term of all these entries.
    pub stamp: Stamp,
}

/// The content of a storage that a replicated log starts from.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Restored {
    /// The last [`LogRecord::State`]; `None` in an empty storage.
    pub state: Option<Bytes>,
    /// The current snapshot.
    pub snapshot: Option<SnapshotMeta>,
    /// The id of the snapshot that was being received, and the number of bytes that are stored, so
    /// that the transfer resumes there. A snapshot that was being taken is dropped.
    pub staged: Option<(SnapshotId, u64)>,
    /// The last compacted entry and its term, or index 0 if there is none.
    pub compacted: (LogIndex, Stamp),
    /// The stored log as runs, in order. A run ends only at a gap or where the term changes.
    pub runs: Vec<Run>,
    /// The configuration entries of the stored log, in order.
    pub configs: Vec<(LogIndex, Bytes)>,
    /// The last entries of the stored log. The storage decides how many to load into memory, and
    /// may load none. They have no gap unless the protocol writes gaps.
    pub tail: Vec<Entries>,
}

impl Restored {
    /// Returns the last entry of the stored log, or the last compacted one if the log is empty.
    #[must_use]
    pub fn last(&self) -> LogIndex {
        self.runs.last().map_or(self.compacted.0, |run| run.last)
    }
}
