//! The worker, which owns the state machine and does its jobs in order, on any thread.

use core::any::Any;
use core::panic::AssertUnwindSafe;
use std::panic::catch_unwind;

use bytes::Bytes;
use synod_core::machine::{Batch, Ticket};
use synod_core::replicated_log::{Committed, EntryKind, FailStop, SnapshotMeta};
use synod_core::session::SessionTable;
use synod_core::{Chunks, Instant, LogIndex, Refusal, StateMachine, StateMachineError};

use super::snapshot_channel::ChunkReceiver;
use super::views::Views;
use crate::NodeError;
use crate::copy::copy;
use crate::handle::request::{BackupResult, ReadResult};
use crate::handle::{HELD, ReadError, ReadResponse};
use crate::mailbox::Promise;

/// A job for the state machine. Jobs are done in order.
pub(crate) enum Job {
    Apply(Committed),
    Query(Query),
    /// Freezes the state for a snapshot.
    Freeze,
    /// Freezes the state for a backup.
    Backup(Promise<BackupResult>),
    Restore(SnapshotMeta, ChunkReceiver),
}

/// A query whose read the log has confirmed.
pub(crate) struct Query {
    pub(crate) bytes: Bytes,
    pub(crate) promise: Promise<ReadResult>,
    /// The time at which the log has accepted the read.
    pub(crate) since: Instant,
}

/// A function that answers queries beside the state machine.
pub(crate) type View = Box<dyn FnMut(&Bytes) -> ReadResponse + Send>;

/// The result of a job, or of a part of it.
pub(crate) enum Done {
    Applied(AppliedEntries),
    /// This many entries were not applied, because there is no state until the next snapshot. The
    /// ticket is that of the first entry, if they were proposed on this node.
    Skipped(Option<Ticket>, usize),
    Answered(Query, ReadResult),
    Frozen(LogIndex, Result<Chunks, StateMachineError>),
    Backup(Promise<BackupResult>, BackupResult),
    /// The restore has taken a chunk, so there is room for another.
    ChunkTaken,
    /// The state machine was restored from the snapshot.
    Restored(SnapshotMeta),
    /// The snapshot was replaced by a newer one while it was read.
    Superseded,
    Failed(NodeError),
    /// The worker returns from a job on another thread.
    Returned(Box<Worker>),
    /// All jobs are done, and the state machine is dropped.
    Finished,
}

/// A run of applied entries.
pub(crate) struct AppliedEntries {
    pub(crate) first: LogIndex,
    pub(crate) through: LogIndex,
    /// The ticket of the first entry, if they were proposed on this node. Only then are there
    /// responses.
    pub(crate) ticket: Option<Ticket>,
    pub(crate) responses: Batch<Bytes>,
    /// The time of the sessions, if there are sessions.
    pub(crate) session_clock: Option<u64>,
}

/// The state machine and its progress.
pub(crate) struct Worker {
    pub(crate) unstarted_views: Vec<View>,
    /// Dropped before the machine, because the last connection to a database cleans up its files.
    pub(super) views: Option<Views<Query, View>>,
    machine: Box<dyn StateMachine + Send>,
    applied: LogIndex,
    /// Whether a restore was interrupted, so that there is no state until the next one.
    void: bool,
    /// Whether a job has failed. The state may be inconsistent, so the worker does no more jobs.
    failed: bool,
}

impl Worker {
    pub(crate) fn new(machine: Box<dyn StateMachine + Send>) -> Self {
        let applied = machine.applied();
        Self {
            unstarted_views: Vec::new(),
            views: None,
            machine,
            applied,
            void: false,
            failed: false,
        }
    }

    /// Returns whether a job has failed, after which the worker does nothing more.
    pub(super) const fn has_failed(&self) -> bool {
        self.failed
    }

    /// Returns the last applied entry.
    pub(crate) const fn applied(&self) -> LogIndex {
        self.applied
    }

    pub(super) fn is_transactional(&self) -> bool {
        self.machine.is_transactional()
    }

    /// Applies `count` entries from the one at `offset` on, as one batch.
    pub(super) fn apply(&mut self, committed: &Committed, offset: usize, count: usize) -> Done {
        let done = guarded(|| self.try_apply(committed, offset, count));
        let done = self.end_batch(done);
        self.note(done)
    }

    /// Applies several runs as one batch. A failure replaces all results.
    pub(super) fn apply_together(&mut self, runs: &[Committed]) -> Vec<Done> {
        let mut results = Vec::with_capacity(runs.len());
        for (at, run) in runs.iter().enumerate() {
            let mut done = guarded(|| self.try_apply(run, 0, run.entries.len()));
            if at + 1 == runs.len() {
                done = self.end_batch(done);
            }
            results.push(self.note(done));
            if self.failed {
                return results.split_off(at);
            }
        }
        results
    }

    /// Ends the batch whose last result is `done`, unless it has left no usable state.
    fn end_batch(&mut self, done: Done) -> Done {
        if self.void || matches!(done, Done::Failed(_)) {
            return done;
        }
        guarded(|| match self.machine.end_batch(self.applied) {
            Ok(()) => done,
            Err(error) => Done::Failed(NodeError::Batch(error)),
        })
    }

    fn note(&mut self, done: Done) -> Done {
        self.failed |= matches!(done, Done::Failed(_));
        done
    }

    fn try_apply(&mut self, committed: &Committed, offset: usize, count: usize) -> Done {
        let first = committed.entries.first().plus(offset as u64);
        let ticket = committed.ticket.map(|t| Ticket(t.0 + offset as u64));
        if self.void {
            return Done::Skipped(ticket, count);
        }
        if first > self.applied.next() {
            return Done::Failed(NodeError::FailStop(FailStop {
                rule: "committed entries come without a gap",
                evidence: format!("{first} came after {}", self.applied),
            }));
        }
        let entries = &committed.entries.as_slice()[offset..offset + count];
        let mut index = first;
        let responses = entries.iter().map(|entry| {
            // A durable state machine may have applied the entry before the last restart.
            let is_new = index > self.applied;
            let response = if is_new && entry.kind == EntryKind::Command {
                // The payload is a slice of a network message or of a block from the disk. A state
                // machine that keeps one value of it would keep the whole buffer in memory.
                self.machine.apply(index, &copy(&entry.payload))
            } else {
                Bytes::new()
            };
            self.applied = self.applied.max(index);
            index = index.next();
            response
        });
        let responses = if ticket.is_some() {
            responses.collect()
        } else {
            responses.for_each(drop);
            Batch::new()
        };
        Done::Applied(AppliedEntries {
            first,
            through: self.applied,
            ticket,
            responses,
            session_clock: self.machine.session_table().map(SessionTable::clock),
        })
    }

    /// Passes a query to the views, if there are any. Otherwise does the job.
    pub(super) fn dispatch(&mut self, job: Job) -> Option<Done> {
        match (job, &self.views) {
            (Job::Query(query), Some(views)) if !self.void => {
                views.queue.unbounded_send(query).ok();
                None
            }
            (job, _) => Some(self.run(job)),
        }
    }

    /// Does a job.
    pub(super) fn run(&mut self, job: Job) -> Done {
        let done = self.try_run(job);
        self.note(done)
    }

    fn try_run(&mut self, job: Job) -> Done {
        match job {
            Job::Apply(committed) => self.apply(&committed, 0, committed.entries.len()),
            // There is no state that could answer.
            Job::Query(query) if self.void => Done::Answered(query, Err(ReadError::Unknown)),
            Job::Query(query) => query.answer(|bytes| ReadResponse {
                response: self.machine.query(bytes),
                index: self.applied,
            }),
            Job::Freeze if self.void => {
                let error = StateMachineError::new("a snapshot is being restored");
                Done::Frozen(self.applied, Err(error))
            }
            Job::Freeze => guarded(|| Done::Frozen(self.applied, self.machine.snapshot())),
            Job::Backup(promise) if self.void => {
                Done::Backup(promise, Err(ReadError::Unknown.into()))
            }
            Job::Backup(promise) => guarded(|| {
                let frozen = self.machine.snapshot().map(|chunks| (self.applied, chunks));
                Done::Backup(promise, frozen.map_err(Into::into))
            }),
            Job::Restore(meta, chunks) => guarded(|| self.restore(meta, chunks)),
        }
    }

    fn restore(&mut self, meta: SnapshotMeta, chunks: ChunkReceiver) -> Done {
        let superseded = chunks.superseded();
        let restored = self.machine.restore(chunks.into_chunks());
        self.void = superseded.get();
        if self.void {
            return Done::Superseded;
        }
        match restored {
            Ok(()) => {
                self.applied = meta.index();
                self.end_batch(Done::Restored(meta))
            }
            Err(error) => Done::Failed(NodeError::Restore { meta, error }),
        }
    }
}

impl Query {
    /// Runs the query, unless its caller has left, who may have asked another node by now.
    pub(super) fn answer(mut self, ask: impl FnOnce(&Bytes) -> ReadResponse) -> Done {
        if self.promise.is_abandoned() {
            return Done::Answered(self, Err(ReadError::Unknown));
        }
        guarded(|| {
            let answer = ask(&core::mem::take(&mut self.bytes));
            // A read changes nothing, so it can be refused even now.
            let held = self.promise.try_hold(answer.response.len());
            let refuse = |limit| ReadError::Refused(Refusal::Busy { what: HELD, limit });
            Done::Answered(self, held.map(|()| answer).map_err(refuse))
        })
    }
}

/// Does `job`, and turns a panic of the application into an error that ends the node.
fn guarded(job: impl FnOnce() -> Done) -> Done {
    // The state machine is not used after a panic, so nothing sees its inconsistent state.
    catch_unwind(AssertUnwindSafe(job))
        .unwrap_or_else(|panic| Done::Failed(NodeError::Panicked(panic_message(&*panic))))
}

/// Returns the message of a panic.
pub(super) fn panic_message(panic: &(dyn Any + Send)) -> String {
    panic
        .downcast_ref::<&str>()
        .map(ToString::to_string)
        .or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "without a message".to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::sync::Arc;
    use synod_core::replicated_log::{Entries, Entry, Stamp};

    /// A state machine that keeps every other command.
    #[derive(Default)]
    struct KeepsHalf(Vec<Bytes>);

    impl StateMachine for KeepsHalf {
        fn apply(&mut self, _: LogIndex, command: &Bytes) -> Bytes {
            if command.starts_with(b"keep") {
                self.0.push(command.clone());
            }
            Bytes::new()
        }

        fn query(&self, _: &Bytes) -> Bytes {
            self.0.concat().into()
        }

        fn snapshot(&self) -> Result<Chunks, StateMachineError> {
            Ok(Chunks::from(Bytes::new()))
        }

        fn restore(&mut self, _: Chunks) -> Result<(), StateMachineError> {
            Ok(())
        }
    }

    /// A network message, which is freed when no slice of it is left.
    struct Message(
        Vec<u8>,
        #[expect(dead_code, reason = "only counted")] Arc<()>,
    );

    impl AsRef<[u8]> for Message {
        fn as_ref(&self) -> &[u8] {
            &self.0
        }
    }

    #[test]
    fn a_kept_command_keeps_no_network_message_in_memory() {
        let mut worker = Worker::new(Box::new(KeepsHalf::default()));
        let messages = Arc::new(());
        for batch in 0..10 {
            let first = LogIndex(batch * 100 + 1);
            let bytes = b"keepdrop".repeat(50);
            let message = Bytes::from_owner(Message(bytes, Arc::clone(&messages)));
            let command = |k: usize| Entry::command(message.slice(k * 4..k * 4 + 4));
            let entries = Entries::new(first, Stamp::of(1), (0..100).map(command));
            let committed = Committed {
                entries,
                ticket: None,
            };
            let done = worker.run(Job::Apply(committed));
            assert!(matches!(done, Done::Applied(_)));
        }
        assert_eq!(worker.machine.query(&Bytes::new()).len(), 10 * 50 * 4);
        assert_eq!(Arc::strong_count(&messages), 1, "messages are in memory");
    }
}
