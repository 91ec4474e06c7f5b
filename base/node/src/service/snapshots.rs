//! Snapshots of the state machine: the policy, and the writes of the one under way.

use core::mem;
use core::task::{Context, Poll};
use core::time::Duration;

use bytes::Bytes;
use synod_core::machine::Batch;
use synod_core::replicated_log::{LogDisposition, LogRecord, SnapshotMeta, SnapshotSource};
use synod_core::{Chunks, LogIndex, StateMachineError};

use super::Config;
use super::budget::{Budget, default_interval};
use super::config::ByteInterval;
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
    /// Whether `next` has, or had, the last record.
    complete: bool,
}

/// The promise of a request for a snapshot.
pub(super) type SnapshotPromise = Promise<Result<SnapshotMeta, SnapshotError>>;

/// The policy for snapshots, and the one under way.
#[derive(Default)]
pub(super) struct Snapshots {
    every_entries: Option<u64>,
    every_bytes: Option<ByteInterval>,
    /// Returns whether the policy must wait: the state may still prove wrong, or another node goes
    /// first.
    pub(super) is_held: Option<Box<dyn Fn() -> bool + Send + Sync>>,
    /// The size of the current snapshot, in bytes.
    pub(super) size: u64,
    snapshot_chunk_bytes: usize,
    /// The time of a write without chunks.
    sync: Duration,
    name: String,
    phase: Phase,
    /// A record that discards the chunks of a snapshot for which the disk had no room.
    discard: Option<LogRecord>,
    promises: Vec<SnapshotPromise>,
    /// Entries and bytes committed since the start of the last snapshot.
    entries: u64,
    bytes: u64,
    /// The entries and bytes at which a postponed snapshot is considered again.
    retry_at: (u64, u64),
    /// The entries and bytes at which the application began to hold back the next snapshot.
    held_at: Option<(u64, u64)>,
}

/// While the leader sends the last snapshot to a peer, the next one is taken after this many times
/// the entries or bytes of the policy.
const POSTPONED_FACTOR: u64 = 3;

/// The bytes of chunks in a write, for each millisecond of a sync. A disk needs about that time for
/// them, so a slow sync does not limit the snapshot, and commits on a fast disk hardly wait.
const BYTES_PER_SYNC_MILLI: u128 = 128 << 10;

/// The bytes after which no further chunk is added to a write.
const MAX_WRITE_BYTES: u128 = 32 << 20;

/// The end of a snapshot.
pub(super) enum Ended {
    Failed(SnapshotError),
    Taken(SnapshotMeta),
}

impl Snapshots {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            every_entries: config.snapshot_every_entries,
            every_bytes: config.snapshot_every_bytes,
            snapshot_chunk_bytes: config.snapshot_chunk_bytes,
            name: format!("{}-snapshot", config.name),
            ..Self::default()
        }
    }

    /// Sets the number of entries that the storage holds after its snapshot at the start.
    pub(super) const fn begin_with(&mut self, entries: u64) {
        self.entries = entries;
    }

    /// Counts committed entries and their bytes.
    pub(super) const fn count(&mut self, entries: u64, bytes: u64) {
        self.entries += entries;
        self.bytes += bytes;
    }

    /// Takes a snapshot as soon as possible, whatever the policy says.
    pub(super) fn request(&mut self, promise: SnapshotPromise) {
        self.promises.push(promise);
    }

    /// Returns whether the state machine, which has applied `applied`, shall freeze its state now.
    /// If so, the caller must call [`frozen`](Self::frozen) with the result.
    ///
    /// `sending` tells whether the last snapshot is being sent to a peer. A new snapshot would
    /// restart that transfer, and the transfer would never end if the log grows faster than a
    /// snapshot is sent.
    pub(super) fn is_due(&mut self, applied: LogIndex, sending: impl FnOnce() -> bool) -> bool {
        if !self.may_begin(applied) {
            return false;
        }
        if self.promises.is_empty() {
            let is_late = self.reaches(POSTPONED_FACTOR);
            let is_postponed = self.entries < self.retry_at.0 && self.bytes < self.retry_at.1;
            if !self.reaches(1) || (is_postponed && !is_late) {
                return false;
            }
            if self.is_held() {
                self.held_at.get_or_insert((self.entries, self.bytes));
                return false;
            }
            if !is_late && sending() {
                let later = |now: u64, every: Option<u64>| {
                    every.map_or(u64::MAX, |n| now.saturating_add(n.div_ceil(8)))
                };
                self.retry_at = (
                    later(self.entries, self.every_entries),
                    later(self.bytes, self.every_bytes()),
                );
                return false;
            }
        }
        self.begin();
        true
    }

    /// Returns whether the application holds back the snapshots that it has not requested.
    pub(super) fn is_held(&self) -> bool {
        self.is_held.as_ref().is_some_and(|it| it())
    }

    /// Returns whether no snapshot is under way, and the state machine has something to freeze.
    pub(super) fn may_begin(&self, applied: LogIndex) -> bool {
        matches!(self.phase, Phase::Idle) && applied > LogIndex::START
    }

    /// Begins a snapshot, whatever the policy says. The caller must call [`frozen`](Self::frozen).
    pub(super) fn begin(&mut self) {
        self.phase = Phase::Freezing;
        // The next interval counts from the time at which this snapshot was due. Otherwise nodes
        // that wait for each other would drift, and meet again.
        let (entries, bytes) = self.held_at.take().unwrap_or((self.entries, self.bytes));
        let half = |every: Option<u64>| every.unwrap_or(0) / 2;
        self.entries = (self.entries - entries).min(half(self.every_entries));
        self.bytes = (self.bytes - bytes).min(half(self.every_bytes()));
        self.retry_at = (0, 0);
    }

    /// Returns whether `times` the entries or bytes of the policy have been committed.
    fn reaches(&self, times: u64) -> bool {
        let reached = |count: u64, every: Option<u64>| {
            every.is_some_and(|n| count >= n.saturating_mul(times))
        };
        reached(self.entries, self.every_entries) || reached(self.bytes, self.every_bytes())
    }

    fn every_bytes(&self) -> Option<u64> {
        self.every_bytes.map(|interval| match interval {
            ByteInterval::ByState => default_interval(self.size),
            ByteInterval::Fixed(bytes) => bytes,
        })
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

    /// Takes the chunks that are ready, as far as the next write has room.
    pub(super) fn poll(&mut self, cx: &Context<'_>) -> Option<Ended> {
        let Phase::Storing(storing) = &mut self.phase else {
            return None;
        };
        let limit = MAX_WRITE_BYTES.min(self.sync.as_millis() * BYTES_PER_SYNC_MILLI);
        let error = storing.poll(cx, limit)?;
        self.phase = Phase::Idle;
        Some(Ended::Failed(error.into()))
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
            return false;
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
            complete: false,
        }
    }

    /// Gathers chunks until they exceed `limit` bytes.
    fn poll(&mut self, cx: &Context<'_>, limit: u128) -> Option<StateMachineError> {
        while !self.complete && u128::from(self.meta.size - self.staged) <= limit {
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
    use synod_core::replicated_log::SnapshotId;

    use super::*;

    fn snapshots() -> Snapshots {
        let config = Config::builder()
            .snapshot_every_entries(80)
            .snapshot_every_bytes(1 << 20);
        Snapshots::new(&config.build().expect("these settings are valid"))
    }

    #[test]
    fn a_snapshot_is_postponed_while_the_last_one_is_sent() {
        let mut snapshots = snapshots();
        snapshots.count(79, 0);
        assert!(!snapshots.is_due(LogIndex(79), || unreachable!("not due")));
        snapshots.count(1, 0);
        let mut asked = 0;
        for entries in 80..240 {
            let due = snapshots.is_due(LogIndex(entries), || {
                asked += 1;
                true
            });
            assert!(!due, "postponed");
            snapshots.count(1, 1);
        }
        assert_eq!(asked, 16, "not checked at each turn");
        assert!(
            snapshots.is_due(LogIndex(240), || unreachable!("no longer checked")),
            "the log does not grow forever"
        );
    }

    #[test]
    fn a_postponed_snapshot_is_taken_when_the_last_one_is_sent() {
        let mut snapshots = snapshots();
        snapshots.count(80, 0);
        assert!(!snapshots.is_due(LogIndex(80), || true));
        snapshots.count(10, 0);
        assert!(snapshots.is_due(LogIndex(90), || false));
    }

    #[test]
    fn the_time_in_which_a_snapshot_is_held_counts_towards_the_next_one() {
        for (held_for, next_after) in [(0, 80), (30, 50), (500, 40)] {
            let mut snapshots = snapshots();
            snapshots.is_held = Some(Box::new(|| true));
            snapshots.count(80, 0);
            assert!(!snapshots.is_due(LogIndex(1), || false));
            snapshots.count(held_for, 0);
            snapshots.is_held = None;
            assert!(snapshots.is_due(LogIndex(1), || false));

            snapshots.phase = Phase::Idle;
            snapshots.count(next_after - 1, 0);
            assert!(!snapshots.is_due(LogIndex(1), || false));
            snapshots.count(1, 0);
            assert!(snapshots.is_due(LogIndex(1), || false));
        }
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
                    origin: synod_core::machine::StorageId(1),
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
                snapshots.poll(&Context::from_waker(core::task::Waker::noop()));
                std::thread::yield_now();
            }
            assert_eq!(snapshots.progress(), Some(0), "no chunk is written yet");
            let mut records = Batch::new();
            snapshots.add_record(&mut records);
            assert_eq!(records.len(), expected);
            assert_eq!(snapshots.progress(), Some((expected * CHUNK) as u64));
        }
    }

    #[test]
    fn bytes_count_like_entries() {
        let mut snapshots = snapshots();
        snapshots.count(1, 1 << 20);
        assert!(!snapshots.is_due(LogIndex(1), || true));
        snapshots.count(1, 1 << 17);
        assert!(snapshots.is_due(LogIndex(2), || false));
    }
}
