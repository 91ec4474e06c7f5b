//! The batches of this node, from their first operation until they are applied.

use alloc::collections::VecDeque;
use core::time::Duration;

use bytes::Bytes;
use synod_core::machine::Backoff;
use synod_core::{Encode as _, Instant, NodeId};

use super::lease::{self, Lease};
use crate::config::Config;
use crate::entry::{BatchWriter, Entry, Header, Operation, Origin, Registration, Sender};
use crate::state::State;

/// The pause after a failed proposal. A log without a leader may refuse at once.
const FAILURE_PAUSE: Duration = Duration::from_millis(10);

/// The time that each MiB in flight is expected to take.
const TIME_PER_MIB: Duration = Duration::from_millis(100);

/// The sender of this node's entries.
///
/// It numbers batches and proposes each until it is applied, as the go-back-N protocol does with
/// packets. Few batches are in flight, and operations collect in the next one meanwhile.
#[derive(Debug)]
pub(super) struct Proposer {
    pub(super) node: NodeId,
    nonce: u64,
    window: usize,
    backoff: Backoff,
    /// How long an entry may wait for disks: zero without a leader.
    pub(super) commit_timeout: Duration,
    /// Longer sessions count as having this time-out, for heartbeats and for overdue entries.
    pub(super) timeout_cap: Duration,
    /// The time that the last batch has taken.
    latency: Duration,
    /// A time at which no entry in flight was committed.
    pub(super) uncommitted_at: Instant,
    /// The origin of this node's batches, once its registration is applied.
    origin: Option<Origin>,
    lease: Lease,
    /// The batches that wait for room in the window. Only the last one takes operations.
    waiting: VecDeque<BatchWriter>,
    waiting_bytes: usize,
    /// The entries that are proposed and not applied: consecutive batches, or one registration.
    in_flight: VecDeque<Proposal>,
    next_number: u64,
    /// How many of `in_flight` the driver has taken since the last retry.
    taken: usize,
    /// The retries since the last applied entry, including skipped ones.
    retries: u32,
    retry_at: Option<Instant>,
    /// Whether one of the `taken` entries may have failed, so that the next retry is needed.
    has_failed: bool,
}

#[derive(Debug)]
struct Proposal {
    entry: Bytes,
    first_proposed: Instant,
}

impl Proposer {
    pub(super) fn new(config: &Config, node: NodeId, nonce: u64) -> Self {
        Self {
            node,
            nonce,
            window: config.batches_in_flight,
            backoff: Backoff::up_to_times(2 * config.tick_interval(), 5),
            commit_timeout: Duration::ZERO,
            timeout_cap: lease::timeout_within(config.sync_limit),
            latency: Duration::ZERO,
            uncommitted_at: Instant::START,
            origin: None,
            lease: Lease::default(),
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            in_flight: VecDeque::new(),
            next_number: 0,
            taken: 0,
            retries: 0,
            retry_at: None,
            has_failed: false,
        }
    }

    /// Forgets the origin and all batches, like a new start. The next registration fences the
    /// batches in flight.
    pub(super) fn reset(&mut self, config: &Config) {
        *self = Self {
            commit_timeout: self.commit_timeout,
            ..Self::new(config, self.node, self.nonce.wrapping_add(1))
        };
    }

    pub(super) const fn origin(&self) -> Option<Origin> {
        self.origin
    }

    pub(super) const fn lease(&self) -> Lease {
        self.lease
    }

    pub(super) const fn retry_at(&self) -> Option<Instant> {
        self.retry_at
    }

    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.in_flight.is_empty()
    }

    /// Returns whether operations wait, and the oldest entry has been due for a retry.
    pub(super) fn is_stalled(&self) -> bool {
        self.retries > 0 && !self.waiting.is_empty()
    }

    pub(super) fn pending_bytes(&self) -> usize {
        let in_flight = self.in_flight.iter().map(|proposal| proposal.entry.len());
        self.waiting_bytes + in_flight.sum::<usize>()
    }

    fn mib_in_flight(&self) -> usize {
        (self.pending_bytes() - self.waiting_bytes) >> 20
    }

    /// Returns how long an entry may take for a session with this time-out.
    pub(super) fn time_limit(&self, timeout: Duration) -> Duration {
        lease::term(timeout.min(self.timeout_cap)).max(self.commit_timeout)
    }

    /// Returns whether the oldest entry has taken too long for a session with this time-out.
    pub(super) fn is_overdue(&self, timeout: Duration, now: Instant) -> bool {
        let oldest = self.in_flight.front();
        oldest.is_some_and(|it| now.since(it.first_proposed) >= self.time_limit(timeout))
    }

    pub(super) fn push(&mut self, operation: &Operation) {
        self.write(0, |batch| batch.push(operation));
    }

    pub(super) fn push_request(&mut self, sender: &Sender, request: &Bytes) {
        self.write(request.len(), |batch| batch.push_request(sender, request));
    }

    /// Starts an empty batch, unless another batch will renew the lease.
    pub(super) fn push_heartbeat(&mut self) {
        if self.is_idle() {
            self.write(0, |_| ());
        }
    }

    fn write(&mut self, request_bytes: usize, write: impl FnOnce(&mut BatchWriter)) {
        if !self
            .waiting
            .back()
            .is_some_and(|it| it.has_room(request_bytes))
        {
            let batch = BatchWriter::new();
            self.waiting_bytes += batch.len();
            self.waiting.push_back(batch);
        }
        let batch = self.waiting.back_mut().expect("a batch has been added");
        let before = batch.len();
        write(batch);
        self.waiting_bytes += batch.len() - before;
    }

    pub(super) fn has_output(&self) -> bool {
        // The log and the links copy each entry, so a long one takes a place for each MiB.
        let places = || self.in_flight.len().max(self.mib_in_flight());
        let has_new_entry = match self.origin {
            Some(_) => !self.waiting.is_empty() && places() < self.window,
            None => self.in_flight.is_empty(),
        };
        has_new_entry || self.taken < self.in_flight.len()
    }

    /// Returns the next entry to propose.
    pub(super) fn poll(&mut self, state: &State, now: Instant, unix_ms: i64) -> Option<Bytes> {
        if !self.has_output() {
            return None;
        }
        if self.taken == self.in_flight.len() {
            let entry = match self.origin {
                Some(origin) => self.seal(origin, unix_ms)?,
                None => self.registration(state),
            };
            self.in_flight.push_back(Proposal {
                entry,
                first_proposed: now,
            });
        }
        if self.retry_at.is_none() {
            self.retry_at = Some(now + self.pause());
        }
        self.taken += 1;
        Some(self.in_flight[self.taken - 1].entry.clone())
    }

    /// Returns the time until the next retry. Copies of entries would make slow disks slower.
    fn pause(&self) -> Duration {
        let latency = self.latency.max(TIME_PER_MIB * self.mib_in_flight() as u32);
        let expected = Backoff::new(latency, self.commit_timeout).ceiling(1);
        self.backoff.ceiling(self.retries).max(expected)
    }

    fn seal(&mut self, origin: Origin, unix_ms: i64) -> Option<Bytes> {
        let batch = self.waiting.pop_front()?;
        self.waiting_bytes -= batch.len();
        let header = Header {
            origin,
            number: self.next_number,
            unix_ms: unix_ms.cast_unsigned(),
        };
        self.next_number += 1;
        Some(batch.finish(header))
    }

    fn registration(&self, state: &State) -> Bytes {
        let latest = state.sessions.latest_origin(self.node);
        let origin = Origin {
            node: self.node,
            generation: latest.map_or(0, |origin| origin.generation.saturating_add(1)),
        };
        let nonce = self.nonce;
        Entry::Registration(Registration { origin, nonce }).to_bytes()
    }

    /// Takes note of a registration of this node, while it has no origin.
    ///
    /// The registration of an earlier start appears while the log is replayed. It has used up the
    /// generation that this start has asked for, so the next poll asks for a later one.
    pub(super) fn registered(&mut self, registration: Registration, now: Instant) {
        self.pop(now);
        self.origin = (registration.nonce == self.nonce).then_some(registration.origin);
    }

    /// Takes note that the oldest batch is applied.
    pub(super) fn applied(&mut self, now: Instant) {
        if let Some(proposal) = self.pop(now) {
            self.latency = now.since(proposal.first_proposed);
            self.lease = Lease::of_batch(proposal.first_proposed.max(self.uncommitted_at), now);
        }
    }

    fn pop(&mut self, now: Instant) -> Option<Proposal> {
        let proposal = self.in_flight.pop_front();
        self.taken = self.taken.saturating_sub(1);
        self.retries = 0;
        self.has_failed &= self.taken > 0;
        self.retry_at = (self.taken > 0).then(|| now + self.pause());
        proposal
    }

    pub(super) fn tick(&mut self, now: Instant) {
        if self.retry_at.is_some_and(|at| at <= now) {
            self.retry();
        }
    }

    /// Skips a retry that is due only because time has passed.
    pub(super) fn skip_retry(&mut self, now: Instant) {
        if !self.has_failed && self.retry_at.is_some_and(|at| at <= now) {
            self.retries = self.retries.saturating_add(1);
            self.retry_at = Some(now + self.pause());
        }
    }

    pub(super) fn failed(&mut self, now: Instant) {
        self.has_failed = self.taken > 0;
        self.retry_at = self.retry_at.map(|at| at.min(now + FAILURE_PAUSE));
    }

    /// Retries after a batch has overtaken the oldest one. The other batches in flight will show
    /// the same gap, and a retry for each would multiply the proposals.
    pub(super) const fn overtaken(&mut self) {
        if self.retries == 0 {
            self.retry();
        }
    }

    /// Retries at once, and without the pauses that the earlier leader has caused.
    pub(super) const fn leader_changed(&mut self) {
        self.retry();
        self.retries = 0;
    }

    const fn retry(&mut self) {
        self.taken = 0;
        self.has_failed = false;
        self.retries = self.retries.saturating_add(1);
        self.retry_at = None;
    }
}
