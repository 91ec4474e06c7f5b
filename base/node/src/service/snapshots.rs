//! The writes of the snapshot under way, and the requests that wait for it.

use core::mem;
use core::task::{Context, Poll};
use core::time::Duration;

use bytes::Bytes;
use synod_core::machine::{Batch, StorageId};
use synod_core::replicated_log::{
    LogDisposition, LogRecord, SnapshotId, SnapshotMeta, SnapshotSource,
};
use synod_core::{Chunks, LogIndex, StateMachineError};

use super::Config;
use super::budget::Budget;
use crate::apply::SnapshotChunks;
use crate::handle::SnapshotError;
use crate::mailbox::Promise;

/// The phase of the snapshot under way.
#[derive(Default)]
enum Phase {
    #[default]
    Idle,
    /// The state machine has a job to freeze its state.
    Freezing,
    /// Chunks gather while earlier ones are written.
    Storing(Storing),
}

struct Storing {
    meta: SnapshotMeta,
    chunks: SnapshotChunks,
    /// The records for the next write.
    next: Vec<LogRecord>,
    /// The bytes that earlier writes have taken.
    staged: u64,
    /// Whether `next` has, or had, the last chunk.
    has_all_chunks: bool,
    /// Whether `next` has, or had, the last record.
    complete: bool,
}

/// The promise of a request for a snapshot.
pub(super) type SnapshotPromise = Promise<Result<SnapshotMeta, SnapshotError>>;

/// The snapshot under way.
#[derive(Default)]
pub(super) struct Snapshots {
    /// The size of the current snapshot, in bytes.
    pub(super) size: u64,
    snapshot_chunk_bytes: usize,
    /// The time of a write without chunks.
    sync: Duration,
    name: String,
    phase: Phase,
    /// Whether the snapshot under way is a marker, which fulfils no request.
    is_marker: bool,
    /// A record that discards the chunks of a snapshot for which the disk had no room.
    discard: Option<LogRecord>,
    promises: Vec<SnapshotPromise>,
    /// The requests for a new segment that wait for a write, and those of the write under way.
    pub(super) to_roll: Vec<Promise<()>>,
    pub(super) rolling: Vec<Promise<()>>,
}

/// The bytes of chunks in a write, for each millisecond of a sync. A disk needs about that time for
/// them, so a slow sync does not limit the snapshot, and commits on a fast disk hardly wait.
const BYTES_PER_SYNC_MILLI: u128 = 128 << 10;

/// The bytes after which no further chunk is added to a write.
const MAX_WRITE_BYTES: u128 = 32 << 20;

/// The record at which a `Wal` begins a new segment. For any storage, it discards the chunks of an
/// abandoned snapshot. So it needs no new kind of record, which every storage would have to know.
static ROLL: LogRecord = LogRecord::Stage {
    lane: SnapshotSource::Taken,
    id: SnapshotId {
        origin: StorageId(0),
        index: LogIndex::START,
    },
    offset: 0,
    chunk: Bytes::new(),
};

/// The end of a snapshot.
pub(super) enum Ended {
    Failed(SnapshotError),
    Taken(SnapshotMeta),
}

impl Snapshots {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            snapshot_chunk_bytes: config.snapshot_chunk_bytes,
            name: format!("{}-snapshot", config.name),
            ..Self::default()
        }
    }

    /// Takes a snapshot as soon as possible, whatever the schedule says.
    pub(super) fn request(&mut self, promise: SnapshotPromise) {
        self.promises.push(promise);
    }

    /// Returns whether no snapshot is under way, and the state machine has something to freeze.
    pub(super) fn may_begin(&self, applied: LogIndex) -> bool {
        matches!(self.phase, Phase::Idle) && applied > LogIndex::START
    }

    /// Returns whether a request waits for a snapshot.
    pub(super) const fn is_requested(&self) -> bool {
        !self.promises.is_empty()
    }

    /// Begins a snapshot. The caller must call [`frozen`](Self::frozen).
    pub(super) fn begin(&mut self, is_marker: bool) {
        self.phase = Phase::Freezing;
        self.is_marker = is_marker;
    }

    /// Returns the error for requests that cannot have a snapshot now.
    pub(super) fn obstacle(&self, applied: LogIndex) -> Option<SnapshotError> {
        let is_requested = matches!(self.phase, Phase::Idle) && !self.promises.is_empty();
        (is_requested && applied == LogIndex::START).then_some(SnapshotError::Nothing)
    }

    /// Starts to write the frozen state. `meta` is its description by the log.
    pub(super) fn frozen(
        &mut self,
        chunks: Result<Chunks, StateMachineError>,
        meta: Option<SnapshotMeta>,
    ) -> Option<Ended> {
        self.phase = Phase::Idle;
        let Some(meta) = meta else {
            return Some(Ended::Failed(SnapshotError::Superseded));
        };
        let chunks = chunks.and_then(|chunks| {
            SnapshotChunks::start(&self.name, chunks, self.snapshot_chunk_bytes)
        });
        match chunks {
            Ok(chunks) => {
                self.phase = Phase::Storing(Storing::new(meta, chunks));
                None
            }
            Err(error) => Some(Ended::Failed(error.into())),
        }
    }

    /// Takes the chunks that are ready, as far as the next write has room. Unless a request waits,
    /// the snapshot does not replace the last one while a peer `needs_last`.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, needs_last: bool) -> Option<Ended> {
        let Phase::Storing(storing) = &mut self.phase else {
            return None;
        };
        let limit = MAX_WRITE_BYTES.min(self.sync.as_millis() * BYTES_PER_SYNC_MILLI);
        if let Some(error) = storing.poll(cx, limit) {
            self.phase = Phase::Idle;
            return Some(Ended::Failed(error.into()));
        }
        let may_replace = !needs_last || !self.promises.is_empty();
        if storing.has_all_chunks && !storing.complete && may_replace {
            storing.activate();
        }
        None
    }

    /// Gives up the snapshot under way if the disk has no room for its next chunks. The failed write
    /// would end the node.
    pub(super) fn check_room(&mut self, budget: &mut Budget) -> Option<Ended> {
        let Phase::Storing(storing) = &self.phase else {
            return None;
        };
        let staged = storing.staged;
        let has_chunks = matches!(storing.next.first(), Some(LogRecord::Stage { .. }));
        if !has_chunks || budget.admit_chunk(staged, storing.meta.size - staged) {
            return None;
        }

        self.discard = (staged > 0).then(|| storing.record(0, Bytes::new()));
        self.phase = Phase::Idle;
        let free = budget.space.free_bytes.unwrap_or(0);
        Some(Ended::Failed(SnapshotError::Busy {
            what: "the bytes of the snapshot on a disk that is almost full",
            limit: usize::try_from(staged + free).unwrap_or(usize::MAX),
        }))
    }

    /// Returns the bytes that writes have taken of the snapshot under way. Chunks that still wait
    /// take no space yet. If they counted, the budget would give their room to further commands.
    pub(super) const fn progress(&self) -> Option<u64> {
        match &self.phase {
            Phase::Idle => None,
            Phase::Freezing => Some(0),
            Phase::Storing(storing) => Some(storing.staged),
        }
    }

    /// Returns the same for a whole snapshot, while it has chunks to write.
    pub(super) fn progress_of_whole(&self) -> Option<u64> {
        let Phase::Storing(storing) = &self.phase else {
            return None;
        };
        let is_written = storing.has_all_chunks && storing.staged == storing.meta.size;
        (!self.is_marker && !is_written).then_some(storing.staged)
    }

    /// Returns whether a record is ready to be written.
    pub(super) const fn has_record(&self) -> bool {
        matches!(&self.phase, Phase::Storing(storing) if !storing.next.is_empty())
    }

    /// Inspects the next write of the machine. A received snapshot that reaches at least as far
    /// replaces the one under way.
    pub(super) fn observe(&mut self, records: &Batch<LogRecord>) -> Option<Ended> {
        let Phase::Storing(storing) = &self.phase else {
            return None;
        };
        let index = storing.meta.index();
        let is_further = |record: &LogRecord| matches!(record, LogRecord::Activate { meta, .. } if meta.index() >= index);
        if !records.iter().any(is_further) {
            return None;
        }
        self.phase = Phase::Idle;
        Some(Ended::Failed(SnapshotError::Superseded))
    }

    /// Adds the next records of the snapshot to a write. Returns whether there were any.
    pub(super) fn add_record(&mut self, records: &mut Batch<LogRecord>) -> bool {
        if let Some(discard) = self.discard.take() {
            records.push(discard);
            return true;
        }
        let Phase::Storing(storing) = &mut self.phase else {
            // This record discards the staged chunks, so it waits for the snapshot under way.
            self.rolling = mem::take(&mut self.to_roll);
            if !self.rolling.is_empty() {
                records.push(ROLL.clone());
            }
            return !self.rolling.is_empty();
        };
        let has_records = !storing.next.is_empty();
        storing.next.drain(..).for_each(|it| records.push(it));
        storing.staged = storing.meta.size;
        has_records
    }

    /// Takes note of the time of a write.
    pub(super) fn on_synced(&mut self, took: Duration) {
        self.sync = match self.phase {
            Phase::Idle | Phase::Freezing => took,
            // Chunks make a write longer, which must not make the next one larger. Only a far
            // longer write shows that the disk has become slow.
            Phase::Storing(_) => self.sync.clamp(took / 16, took),
        };
    }

    /// Takes note that the added records are durable.
    pub(super) fn written(&mut self) -> Option<Ended> {
        let Phase::Storing(storing) = &self.phase else {
            return None;
        };
        if !storing.complete || !storing.next.is_empty() {
            return None;
        }
        let meta = storing.meta.clone();
        self.phase = Phase::Idle;
        Some(Ended::Taken(meta))
    }

    /// Returns whether the snapshot under way has all its chunks, and waits for a peer.
    pub(super) const fn is_kept_back(&self) -> bool {
        matches!(&self.phase, Phase::Storing(it) if it.has_all_chunks && !it.complete)
    }

    /// Takes the promises that the end of the last snapshot answers.
    pub(super) fn take_answered(&mut self) -> Vec<SnapshotPromise> {
        if mem::take(&mut self.is_marker) {
            return Vec::new();
        }
        self.take_promises()
    }

    /// Takes the promises of all requests for a snapshot.
    pub(super) fn take_promises(&mut self) -> Vec<SnapshotPromise> {
        mem::take(&mut self.promises)
    }
}

impl Storing {
    fn new(mut meta: SnapshotMeta, chunks: SnapshotChunks) -> Self {
        meta.size = 0;
        Self {
            meta,
            chunks,
            next: Vec::new(),
            staged: 0,
            has_all_chunks: false,
            complete: false,
        }
    }

    /// Gathers chunks until they exceed `limit` bytes.
    fn poll(&mut self, cx: &mut Context<'_>, limit: u128) -> Option<StateMachineError> {
        while !self.has_all_chunks && u128::from(self.meta.size - self.staged) <= limit {
            match self.chunks.poll(cx) {
                Poll::Pending => break,
                Poll::Ready(Err(error)) => return Some(error),
                Poll::Ready(Ok(Some(chunk))) => {
                    let offset = self.meta.size;
                    self.meta.size += chunk.len() as u64;
                    self.next.push(self.record(offset, chunk));
                }
                Poll::Ready(Ok(None)) => self.finish(),
            }
        }
        None
    }

    fn finish(&mut self) {
        if self.meta.size == 0 {
            // An empty snapshot is staged as one empty chunk.
            self.next.push(self.record(0, Bytes::new()));
        }
        self.has_all_chunks = true;
    }

    fn activate(&mut self) {
        self.next.push(LogRecord::Activate {
            meta: self.meta.clone(),
            log: LogDisposition::Keep,
        });
        self.complete = true;
    }

    const fn record(&self, offset: u64, chunk: Bytes) -> LogRecord {
        LogRecord::Stage {
            lane: SnapshotSource::Taken,
            id: self.meta.id,
            offset,
            chunk,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshots() -> Snapshots {
        Snapshots::new(&Config::default())
    }

    #[test]
    fn a_write_carries_more_chunks_if_syncs_are_slow_and_they_count_from_then_on() {
        const CHUNK: usize = 256 << 10;
        for (before, during, expected) in
            [(0, 9, 1), (10, 30, 6), (1_500, 1_500, 129), (0, 1_600, 51)]
        {
            let mut snapshots = snapshots();
            snapshots.on_synced(Duration::from_millis(before));
            let chunk = Bytes::from(vec![0; CHUNK]);
            let endless = core::iter::repeat_with(move || Ok(chunk.clone()));
            let meta = SnapshotMeta {
                id: SnapshotId {
                    origin: StorageId(1),
                    index: LogIndex(1),
                },
                stamp: synod_core::replicated_log::Stamp::START,
                config: Bytes::new(),
                size: 0,
            };
            snapshots.frozen(Ok(Chunks::new(endless)), Some(meta));
            snapshots.on_synced(Duration::from_millis(during));

            let end = std::time::Instant::now() + Duration::from_secs(30);
            while matches!(&snapshots.phase, Phase::Storing(it) if it.next.len() < expected) {
                assert!(std::time::Instant::now() < end, "too few chunks");
                snapshots.poll(&mut Context::from_waker(core::task::Waker::noop()), false);
                std::thread::yield_now();
            }
            assert_eq!(snapshots.progress(), Some(0), "no chunk is written yet");
            let mut records = Batch::new();
            snapshots.add_record(&mut records);
            assert_eq!(records.len(), expected);
            assert_eq!(snapshots.progress(), Some((expected * CHUNK) as u64));
        }
    }
}
