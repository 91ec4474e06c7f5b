//! Snapshots of the state machine: the policy, and the writes of the one under way.

use alloc::string::String;
use alloc::vec::Vec;
use core::mem;
use core::task::{Context, Poll};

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
enum Phase {
    Idle,
    /// The state machine has a job to freeze its state.
    Freezing,
    /// Chunks are written one after the other.
    Storing(Storing),
}

struct Storing {
    meta: SnapshotMeta,
    chunks: SnapshotChunks,
    /// The next record to write.
    next: Option<LogRecord>,
    /// Whether a record is being written.
    writing: bool,
    /// Whether a chunk has been staged.
    begun: bool,
    /// Whether there are no more chunks.
    ended: bool,
    /// Whether `next` is, or was, the last record.
    complete: bool,
}

/// The promise of a request for a snapshot.
pub(super) type SnapshotPromise = Promise<Result<SnapshotMeta, SnapshotError>>;

/// The policy for snapshots, and the one under way.
pub(super) struct Snapshots {
    every_entries: Option<u64>,
    every_bytes: Option<ByteInterval>,
    /// The size of the current snapshot, in bytes.
    pub(super) size: u64,
    snapshot_chunk_bytes: usize,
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
}

/// While the leader sends the last snapshot to a peer, the next one is taken after this many times
/// the entries or bytes of the policy.
const POSTPONED_FACTOR: u64 = 3;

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
            name: alloc::format!("{}-snapshot", config.name),
            size: 0,
            phase: Phase::Idle,
            discard: None,
            promises: Vec::new(),
            entries: 0,
            bytes: 0,
            retry_at: (0, 0),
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

    /// Returns whether no snapshot is under way, and the state machine has something to freeze.
    pub(super) fn may_begin(&self, applied: LogIndex) -> bool {
        matches!(self.phase, Phase::Idle) && applied > LogIndex::START
    }

    /// Begins a snapshot, whatever the policy says. The caller must call [`frozen`](Self::frozen).
    pub(super) fn begin(&mut self) {
        self.phase = Phase::Freezing;
        self.entries = 0;
        self.bytes = 0;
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
        match self.phase {
            Phase::Idle if self.promises.is_empty() => None,
            Phase::Idle if applied == LogIndex::START => Some(SnapshotError::Nothing),
            _ => None,
        }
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

    /// Takes the next chunk, if there is one and the last one has been written.
    pub(super) fn poll(&mut self, cx: &Context<'_>) -> Option<Ended> {
        let Phase::Storing(storing) = &mut self.phase else {
            return None;
        };
        let error = storing.poll(cx)?;
        self.phase = Phase::Idle;
        Some(Ended::Failed(error.into()))
    }

    /// Gives up the snapshot under way if the disk has no room for its next chunk. The failed write
    /// would end the node.
    pub(super) fn check_room(&mut self, budget: &mut Budget) -> Option<Ended> {
        let Phase::Storing(storing) = &mut self.phase else {
            return None;
        };
        let Some(LogRecord::Stage { offset, chunk, .. }) = &mut storing.next else {
            return None;
        };
        if budget.admit_chunk(*offset, chunk.len() as u64) {
            return None;
        }
        let staged = mem::take(offset);
        chunk.clear();
        self.discard = storing.next.take().filter(|_| staged > 0);
        self.phase = Phase::Idle;
        let free = budget.space.free_bytes.unwrap_or(0);
        Some(Ended::Failed(SnapshotError::Busy {
            what: "the bytes of the snapshot on a disk that is almost full",
            limit: usize::try_from(staged + free).unwrap_or(usize::MAX),
        }))
    }

    /// Returns the bytes so far of the snapshot under way.
    pub(super) const fn progress(&self) -> Option<u64> {
        match &self.phase {
            Phase::Idle => None,
            Phase::Freezing => Some(0),
            Phase::Storing(storing) => Some(storing.meta.size),
        }
    }

    /// Returns whether a record is ready to be written.
    pub(super) const fn has_record(&self) -> bool {
        matches!(&self.phase, Phase::Storing(storing) if storing.next.is_some())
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

    /// Adds the next record of the snapshot to a write. Returns whether there was one.
    pub(super) fn add_record(&mut self, records: &mut Batch<LogRecord>) -> bool {
        if let Some(discard) = self.discard.take() {
            records.push(discard);
            return true;
        }
        let Phase::Storing(storing) = &mut self.phase else {
            return false;
        };
        let Some(record) = storing.next.take() else {
            return false;
        };
        records.push(record);
        storing.writing = true;
        true
    }

    /// Takes note that the added record is durable.
    pub(super) fn written(&mut self) -> Option<Ended> {
        let Phase::Storing(storing) = &mut self.phase else {
            return None;
        };
        storing.writing = false;
        if !storing.complete || storing.next.is_some() {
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
            next: None,
            writing: false,
            begun: false,
            ended: false,
            complete: false,
        }
    }

    fn poll(&mut self, cx: &Context<'_>) -> Option<StateMachineError> {
        if self.writing || self.next.is_some() || self.complete {
            return None;
        }
        if !self.ended {
            match self.chunks.poll(cx) {
                Poll::Pending => return None,
                Poll::Ready(Err(error)) => return Some(error),
                Poll::Ready(Ok(Some(chunk))) => {
                    self.stage(chunk);
                    return None;
                }
                Poll::Ready(Ok(None)) => self.ended = true,
            }
        }
        if self.begun {
            self.complete = true;
            self.next = Some(LogRecord::Activate {
                meta: self.meta.clone(),
                log: LogDisposition::Keep,
            });
        } else {
            // An empty snapshot is staged as one empty chunk.
            self.stage(Bytes::new());
        }
        None
    }

    fn stage(&mut self, chunk: Bytes) {
        let offset = self.meta.size;
        self.meta.size += chunk.len() as u64;
        self.begun = true;
        self.next = Some(LogRecord::Stage {
            lane: SnapshotSource::Taken,
            id: self.meta.id,
            offset,
            chunk,
        });
    }
}

#[cfg(test)]
mod tests {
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
    fn bytes_count_like_entries() {
        let mut snapshots = snapshots();
        snapshots.count(1, 1 << 20);
        assert!(!snapshots.is_due(LogIndex(1), || true));
        snapshots.count(1, 1 << 17);
        assert!(snapshots.is_due(LogIndex(2), || false));
    }
}
