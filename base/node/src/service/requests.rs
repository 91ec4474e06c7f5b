//! Proposals and reads of handles, from their submission to the log until their answers.

use core::mem;

use bytes::Bytes;
use synod_core::machine::{QueueMap, Ticket};
use synod_core::{Instant, LogIndex, Rejected};

use super::monitor::Latency;
use super::pending::{PendingProposal, PendingRead, ProposalGroups, response_bytes};
use crate::apply::{AppliedEntries, Job, Query};
use crate::handle::request::{BackupResult, ProposeResult, ReadResult};
use crate::handle::{Metrics, ProposeError, ProposeResponse, ReadError};
use crate::mailbox::Promise;
use crate::sync::Wakers;

/// The log's reply to a request.
type Admission = Result<Ticket, Rejected>;

/// The proposals and reads that the log has accepted and that have no answer yet.
#[derive(Default)]
pub(super) struct Requests {
    /// The time of the present round. Each request is kept with the time of its acceptance.
    pub(super) now: Instant,
    proposals: QueueMap<Ticket, (PendingProposal, Instant)>,
    reads: QueueMap<Ticket, (PendingRead, Instant)>,
    /// Backups that wait until the log has confirmed their read.
    backups: QueueMap<Ticket, Promise<BackupResult>>,
    read_indexes: QueueMap<Ticket, Promise<Result<LogIndex, ReadError>>>,
    groups: ProposalGroups,
    /// The number of queries that the state machine has not answered.
    pub(super) queries: usize,
    accepted_commands: u64,
    accepted_reads: u64,
    rejections: u64,
    failures: u64,
    pub(super) commit: Latency,
    pub(super) read: Latency,
}

impl Requests {
    /// Keeps the promise of a command under its ticket, or answers it with the rejection.
    pub(super) fn add_command(
        &mut self,
        admission: Admission,
        promise: Promise<ProposeResult>,
        wakers: &mut Wakers,
    ) {
        self.accepted_commands += u64::from(admission.is_ok());
        self.add_proposal(admission, promise, wakers);
    }

    /// Adds a proposal without counting it as a command, such as a membership change.
    pub(super) fn add_proposal(
        &mut self,
        admission: Admission,
        promise: Promise<ProposeResult>,
        wakers: &mut Wakers,
    ) {
        match admission {
            Ok(ticket) => self
                .proposals
                .insert(ticket, (PendingProposal::Single(promise), self.now)),
            Err(rejected) => {
                self.rejections += 1;
                promise.resolve(Err(rejected.into()), wakers);
            }
        }
    }

    /// Adds commands that are answered together.
    pub(super) fn add_group(
        &mut self,
        admissions: impl ExactSizeIterator<Item = Admission>,
        promise: Promise<Vec<ProposeResult>>,
        wakers: &mut Wakers,
    ) {
        let group = self.groups.open(admissions.len(), promise);
        for (position, admission) in (0..).zip(admissions) {
            match admission {
                Ok(ticket) => {
                    self.accepted_commands += 1;
                    self.proposals.insert(
                        ticket,
                        (PendingProposal::Member { group, position }, self.now),
                    );
                }
                Err(rejected) => {
                    self.rejections += 1;
                    let result = Err(rejected.into());
                    self.groups.resolve(group, position, result, wakers);
                }
            }
        }
    }

    /// Keeps a query until the log confirms its read, or answers it with the rejection.
    pub(super) fn add_read(
        &mut self,
        admission: Admission,
        query: Bytes,
        promise: Promise<ReadResult>,
        wakers: &mut Wakers,
    ) {
        match admission {
            Ok(ticket) => {
                self.accepted_reads += 1;
                self.reads.insert(ticket, ((query, promise), self.now));
            }
            Err(rejected) => {
                self.rejections += 1;
                promise.resolve(Err(rejected.into()), wakers);
            }
        }
    }

    /// Keeps a backup until the log confirms its read, or answers it with the rejection.
    pub(super) fn add_backup(
        &mut self,
        admission: Admission,
        promise: Promise<BackupResult>,
        wakers: &mut Wakers,
    ) {
        match admission {
            Ok(ticket) => self.backups.insert(ticket, promise),
            Err(rejected) => promise.resolve(Err(ReadError::from(rejected).into()), wakers),
        }
    }

    /// Keeps a read without a query until the log confirms it, or answers it with the rejection.
    pub(super) fn add_read_index(
        &mut self,
        admission: Admission,
        promise: Promise<Result<LogIndex, ReadError>>,
        wakers: &mut Wakers,
    ) {
        match admission {
            Ok(ticket) => self.read_indexes.insert(ticket, promise),
            Err(rejected) => promise.resolve(Err(rejected.into()), wakers),
        }
    }

    /// Returns the state machine's job for a read that the log has confirmed at `index`.
    pub(super) fn start_query(
        &mut self,
        ticket: Ticket,
        index: LogIndex,
        wakers: &mut Wakers,
    ) -> Option<Job> {
        let Some(((bytes, promise), since)) = self.reads.remove(&ticket) else {
            if let Some(promise) = self.read_indexes.remove(&ticket) {
                promise.resolve(Ok(index), wakers);
            }
            let promise = self.backups.remove(&ticket)?;
            return (!promise.is_abandoned()).then_some(Job::Backup(promise));
        };
        self.queries += 1;
        Some(Job::Query(Query {
            bytes,
            promise,
            since,
        }))
    }

    /// Answers a read with the result of its query.
    pub(super) fn on_answered(&mut self, query: Query, answer: ReadResult, wakers: &mut Wakers) {
        self.queries -= 1;
        self.read.record(self.now.since(query.since));
        self.failures += u64::from(answer.is_err());
        let bytes = answer.as_ref().map_or(0, |answer| answer.response.len());
        query.promise.resolve_holding(answer, bytes, wakers);
    }

    /// Answers the proposals of applied entries, if they were made on this node.
    pub(super) fn on_applied(&mut self, entries: AppliedEntries, wakers: &mut Wakers) {
        let Some(Ticket(first)) = entries.ticket else {
            return;
        };
        for (k, response) in (0..).zip(entries.responses) {
            if let Some((pending, since)) = self.proposals.remove(&Ticket(first + k)) {
                self.commit.record(self.now.since(since));
                let index = entries.first.plus(k);
                self.resolve(pending, Ok(ProposeResponse { index, response }), wakers);
            }
        }
    }

    /// Answers the proposal or the read with this ticket with an error.
    pub(super) fn fail(
        &mut self,
        ticket: Ticket,
        proposal: ProposeError,
        read: ReadError,
        wakers: &mut Wakers,
    ) {
        if let Some((pending, _)) = self.proposals.remove(&ticket) {
            self.failures += 1;
            self.resolve(pending, Err(proposal), wakers);
        } else if let Some(((_, promise), _)) = self.reads.remove(&ticket) {
            self.failures += 1;
            promise.resolve(Err(read), wakers);
        } else if let Some(promise) = self.backups.remove(&ticket) {
            promise.resolve(Err(read.into()), wakers);
        } else if let Some(promise) = self.read_indexes.remove(&ticket) {
            promise.resolve(Err(read), wakers);
        }
    }

    /// Answers all requests that the log has not resolved as unknown.
    pub(super) fn fail_all(&mut self, wakers: &mut Wakers) {
        // A dropped promise tells these that the node has stopped.
        self.read_indexes = QueueMap::default();
        self.backups = QueueMap::default();
        for (pending, _) in mem::take(&mut self.proposals).into_values() {
            self.resolve(pending, Err(ProposeError::Unknown), wakers);
        }
        for ((_, promise), _) in mem::take(&mut self.reads).into_values() {
            promise.resolve(Err(ReadError::Unknown), wakers);
        }
    }

    /// Returns whether no request needs the log any more. Queries may still run.
    pub(super) fn are_decided(&self) -> bool {
        self.proposals.is_empty() && self.reads.is_empty()
    }

    /// Copies the numbers of accepted, rejected and failed requests to `metrics`.
    pub(super) const fn report(&self, metrics: &mut Metrics) {
        metrics.proposals = self.accepted_commands;
        metrics.reads = self.accepted_reads;
        metrics.rejections = self.rejections;
        metrics.failures = self.failures;
    }

    /// Answers a proposal.
    fn resolve(&mut self, pending: PendingProposal, result: ProposeResult, wakers: &mut Wakers) {
        match pending {
            PendingProposal::Single(promise) => {
                let bytes = response_bytes(&result);
                promise.resolve_holding(result, bytes, wakers);
            }
            PendingProposal::Member { group, position } => {
                self.groups.resolve(group, position, result, wakers);
            }
        }
    }
}
