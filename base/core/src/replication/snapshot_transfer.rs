//! The two ends of a snapshot transfer.
//!
//! The sender keeps a window of chunks in flight, so no chunk waits for a round trip. The receiver
//! acknowledges chunks before they are durable, as long as its next write has room, so no chunk
//! waits for a sync. That is safe: a staged chunk has no effect, and a receiver that has restarted
//! names the offset that its disk has reached.

use bytes::Bytes;

use crate::machine::NodeId;
use crate::replicated_log::{
    LogLimits, LogLoad, LogLoaded, LogRecord, SnapshotId, SnapshotMeta, SnapshotSource,
    SnapshotTransfer,
};
use crate::replication::Replica;

/// With several chunks in a window, the link stays busy while an answer returns.
const CHUNKS_PER_WINDOW: usize = 4;

/// The sender's view of a snapshot transfer.
///
/// It starts with the bytes of one chunk in flight, because the receiver may have a part of the
/// snapshot. Each acknowledged byte then allows one more, as in the slow start of TCP.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct SnapshotSender {
    /// The snapshot.
    pub id: SnapshotId,
    /// Its length in bytes, or an upper bound.
    pub size: u64,
    /// The next byte that the receiver needs, by its last answer.
    pub acked: u64,
    /// The end of the chunks in flight, if there are any. A last chunk may be empty.
    sent: Option<u64>,
    /// The offset from which the window grows. Earlier bytes may have been sent twice, so a
    /// repeated answer to them shows no loss (RFC 6582: `recover`).
    recover: u64,
    /// The length of the last chunk that was loaded.
    chunk_bytes: usize,
}

impl SnapshotSender {
    /// Starts a transfer at `offset`.
    #[must_use]
    pub const fn new(id: SnapshotId, size: u64, offset: u64) -> Self {
        Self {
            id,
            size,
            acked: offset,
            sent: None,
            recover: offset,
            chunk_bytes: 0,
        }
    }

    /// Continues a transfer at the request of a receiver that has `staged`, or starts one. A
    /// receiver repeats its request if no chunk arrives.
    #[must_use]
    pub fn requested(
        earlier: Option<Self>,
        snapshot: &SnapshotMeta,
        staged: Option<(SnapshotId, u64)>,
    ) -> Self {
        let staged = staged.filter(|(id, bytes)| *id == snapshot.id && *bytes <= snapshot.size);
        let offset = staged.map_or(0, |(_, bytes)| bytes);
        let Some(mut sender) = earlier.filter(|sender| sender.id == snapshot.id) else {
            return Self::new(snapshot.id, snapshot.size, offset);
        };

        if offset <= sender.acked {
            sender.rewind();
        }
        sender.acknowledged(sender.id, offset);
        sender
    }

    /// Returns the progress of this transfer to the node `to`.
    #[must_use]
    pub fn progress(&self, to: NodeId) -> SnapshotTransfer {
        SnapshotTransfer::new(Some(to), self.id, self.offset(), self.size)
    }

    /// Returns the offset of the next chunk.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.sent.unwrap_or(self.acked)
    }

    /// Returns whether a chunk is in flight.
    #[must_use]
    pub const fn is_waiting(&self) -> bool {
        self.sent.is_some()
    }

    /// Returns the bytes in flight.
    #[must_use]
    pub fn in_flight(&self) -> usize {
        usize::try_from(self.offset() - self.acked).unwrap_or(usize::MAX)
    }

    /// Returns the part of `window` that is in use, by which the link is measured. A link that is
    /// faster than the loads has few bytes in flight. Its window must still grow, or the chunks
    /// would stay short.
    #[must_use]
    pub fn used(&self, window: usize) -> usize {
        let by_chunks = self.chunk_bytes.saturating_mul(CHUNKS_PER_WINDOW);
        by_chunks.min(window).max(self.in_flight())
    }

    /// Returns how many more bytes may be sent on a link that allows `window` bytes in flight.
    #[must_use]
    pub fn room(&self, limits: &LogLimits, window: usize) -> usize {
        if self.sent == Some(self.size) {
            return 0;
        }

        let chunk = limits.snapshot_chunk_bytes;
        let earned = usize::try_from(self.acked.saturating_sub(self.recover)).unwrap_or(usize::MAX);
        let most = chunk.saturating_mul(limits.in_flight_messages);
        let most = most.min(limits.in_flight_bytes.max(chunk)).min(window);
        let allowed = chunk.saturating_add(earned).min(most);
        allowed.saturating_sub(self.in_flight())
    }

    /// Returns the load of the next chunk, if there is [room](Self::room). `grant` may shorten the
    /// chunk. The caller runs one load at a time.
    pub fn next_load(
        &self,
        limits: &LogLimits,
        window: usize,
        grant: impl FnOnce(usize) -> usize,
    ) -> Option<LogLoad> {
        let longest = limits.snapshot_chunk_bytes.min(window / CHUNKS_PER_WINDOW);
        let max_bytes = grant(self.room(limits, window).min(longest));
        (max_bytes > 0).then_some(LogLoad::Snapshot {
            id: self.id,
            offset: self.offset(),
            max_bytes,
        })
    }

    /// Returns a loaded chunk with its offset, and counts it as sent, if it is still the next one.
    pub fn loaded(&mut self, answer: Option<LogLoaded>) -> Option<(SnapshotMeta, u64, Bytes)> {
        match answer? {
            LogLoaded::Snapshot {
                meta,
                offset,
                chunk,
            } if meta.id == self.id && offset == self.offset() => {
                self.chunk_bytes = chunk.len();
                self.sent(chunk.len());
                Some((meta, offset, chunk))
            }
            LogLoaded::Snapshot { .. } | LogLoaded::Entries { .. } => None,
        }
    }

    /// Counts further bytes as sent.
    pub fn sent(&mut self, bytes: usize) {
        self.sent = Some(self.offset().saturating_add(bytes as u64).min(self.size));
    }

    /// Handles the answer that the receiver needs the byte at `offset`. Answers may be late,
    /// repeated and out of order. Returns `false` if the answer does not belong to this transfer.
    pub fn acknowledged(&mut self, id: SnapshotId, offset: u64) -> bool {
        // The storage is never asked for bytes beyond the end, whatever the receiver answers.
        if id != self.id || offset > self.size {
            return false;
        }

        if offset > self.acked {
            if offset > self.offset() {
                // Bytes of an earlier attempt do not show that this one gets through.
                self.recover = self.recover.max(offset);
            }
            self.acked = offset;
            self.sent.take_if(|sent| *sent <= offset);
        } else if self.acked > self.recover {
            // A chunk has arrived after a gap.
            self.rewind();
        } else if offset < self.acked {
            // The receiver has lost chunks in a crash.
            *self = Self::new(id, self.size, offset);
        }
        true
    }

    /// Takes the chunks in flight for lost.
    pub fn rewind(&mut self) {
        self.recover = self.recover.max(self.offset());
        self.sent = None;
        self.chunk_bytes = 0;
    }
}

/// The outcome of a received chunk.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StagedChunk {
    /// The chunk is repeated, or follows a gap. The node needs the one at this offset.
    Expected(u64),
    /// No correct peer sends this chunk.
    Invalid,
    /// The chunk is being written, and ends at this offset.
    Partly(u64),
    /// The last chunk is being written.
    Completely,
}

/// Writes a chunk if it continues the staged ones.
#[doc(hidden)]
pub fn stage_chunk<C, M, D, N, L>(
    replica: &mut Replica<C, M, D, N, L>,
    meta: &SnapshotMeta,
    offset: u64,
    chunk: Bytes,
) -> StagedChunk {
    let staged = replica.staged.filter(|(id, _)| *id == meta.id);
    let staged = staged.map_or(0, |(_, bytes)| bytes);
    if offset != staged {
        return StagedChunk::Expected(staged);
    }
    let end = offset + chunk.len() as u64;
    if end > meta.size || (chunk.is_empty() && end < meta.size) {
        return StagedChunk::Invalid;
    }

    replica.outbox.write(LogRecord::Stage {
        lane: SnapshotSource::Received,
        id: meta.id,
        offset,
        chunk,
    });
    replica.staged = Some((meta.id, end));
    replica.staged_size = meta.size;
    if end < meta.size {
        StagedChunk::Partly(end)
    } else {
        StagedChunk::Completely
    }
}

/// Returns the progress of the snapshot that the node receives. Chunks from before its start do not
/// count until another one follows, and nor do those that entries have overtaken.
#[doc(hidden)]
#[must_use]
pub fn receipt<C, M, D, N, L>(replica: &Replica<C, M, D, N, L>) -> Option<SnapshotTransfer> {
    let (id, bytes) = replica.staged?;
    let is_wanted = replica.staged_size > 0 && id.index > replica.pipeline.commit();
    is_wanted.then(|| SnapshotTransfer::new(None, id, bytes, replica.staged_size))
}

/// Returns whether a node that catches up may ask for more chunks or entries. A link is faster than
/// a slow disk, so without a limit they would all gather in memory. The write in flight and the
/// next one each get half of [`LogLimits::uncommitted_bytes`].
#[doc(hidden)]
#[must_use]
pub fn has_room_to_catch_up<C, M, D, N, L>(replica: &Replica<C, M, D, N, L>) -> bool {
    let weights = replica.outbox.gathering.iter().map(|record| match record {
        LogRecord::Put(entries) => entries.weight(),
        LogRecord::Stage { chunk: bytes, .. } | LogRecord::State(bytes) => bytes.len(),
        LogRecord::Truncate { .. } | LogRecord::Activate { .. } | LogRecord::Compact { .. } => 0,
    });
    replica.outbox.has_room() || weights.sum::<usize>() < replica.limits.uncommitted_bytes / 2
}
