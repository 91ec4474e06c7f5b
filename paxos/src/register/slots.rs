//! The proposer's jobs by register, and the earliest of their timers.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use synod_core::machine::Ticket;
use synod_core::{Instant, NodeId};

use crate::Ballot;
use crate::register::Key;
use crate::register::job::{Job, Purpose};
use crate::register::round::{Round, Stage};

/// The jobs of all registers. The proposer takes a round out to work on it, and then either
/// [keeps](Self::keep) the round or [closes](Self::close) its job.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Slots {
    slots: BTreeMap<Key, Slot>,
    /// The number of the application's changes in progress.
    changes: usize,
    /// A time before which no timer of a round or job is due.
    due: Option<Instant>,
}

/// The jobs of one register: one in progress, and a queue.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Slot {
    round: Option<Round>,
    queue: VecDeque<Job>,
}

impl Slots {
    /// Returns the number of the application's changes in progress.
    pub(super) const fn changes(&self) -> usize {
        self.changes
    }

    /// Returns the number of jobs of a register, in progress or queued.
    pub(super) fn waiting(&self, key: &Key) -> usize {
        self.slots.get(key).map_or(0, |slot| {
            slot.queue.len() + usize::from(slot.round.is_some())
        })
    }

    /// Returns the register of an open question, if there is one with this ticket and ballot.
    pub(super) fn is_asking(&self, ticket: Ticket, ballot: Ballot) -> Option<Key> {
        let mut slots = self.slots.iter();
        let found = slots.find(|(_, slot)| {
            slot.round.as_ref().is_some_and(|round| {
                round.job.ticket() == Some(ticket)
                    && round.ballot == ballot
                    && matches!(round.stage, Stage::Asking { .. })
            })
        });
        found.map(|(key, _)| key.clone())
    }

    /// Queues a job.
    pub(super) fn push(&mut self, key: Key, job: Job) {
        self.changes += usize::from(job.is_clients());
        self.wake_by(job.until);
        self.slots.entry(key).or_default().queue.push_back(job);
    }

    /// Removes and returns the next job of a register, unless a round is in progress.
    pub(super) fn next_job(&mut self, key: &Key) -> Option<Job> {
        let slot = self
            .slots
            .get_mut(key)
            .filter(|slot| slot.round.is_none())?;
        let job = slot.queue.pop_front();
        if job.is_none() {
            self.slots.remove(key);
        }
        job
    }

    pub(super) fn round(&self, key: &Key) -> Option<&Round> {
        self.slots.get(key)?.round.as_ref()
    }

    #[cfg(feature = "planted")]
    pub(super) fn round_mut(&mut self, key: &Key) -> Option<&mut Round> {
        self.slots.get_mut(key)?.round.as_mut()
    }

    pub(super) fn take_round(&mut self, key: &Key) -> Option<Round> {
        self.slots.get_mut(key).and_then(|slot| slot.round.take())
    }

    /// Removes and returns the round in progress with this ballot.
    pub(super) fn round_of(&mut self, key: &Key, ballot: Ballot) -> Option<Round> {
        let slot = self.slots.get_mut(key)?;
        slot.round.take_if(|round| round.ballot == ballot)
    }

    pub(super) fn keep(&mut self, key: Key, round: Round) {
        self.wake_by(Some(round.due));
        self.slots.entry(key).or_default().round = Some(round);
    }

    /// Stops counting a job that has ended.
    pub(super) fn close(&mut self, job: &Job) {
        self.changes -= usize::from(job.is_clients());
    }

    /// Returns a time before which no timer is due.
    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.due
    }

    pub(super) fn wake_by(&mut self, at: Option<Instant>) {
        let at = at.filter(|at| *at < Instant::NEVER);
        self.due = self.due.into_iter().chain(at).min();
    }

    /// Returns all registers if a timer may be due, and clears the deadline. The caller sets it
    /// again by visiting their queues and rounds.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<Key> {
        match self.due.take_if(|due| *due <= now) {
            Some(_) => self.slots.keys().cloned().collect(),
            None => Vec::new(),
        }
    }

    /// Removes and returns the queued jobs of a register that have timed out.
    pub(super) fn take_expired(&mut self, key: &Key, now: Instant) -> VecDeque<Job> {
        let Some(slot) = self.slots.get_mut(key) else {
            return VecDeque::new();
        };
        let is_over = |until: Option<Instant>| until.is_some_and(|until| until <= now);
        let (over, rest): (VecDeque<_>, VecDeque<_>) =
            slot.queue.drain(..).partition(|job| is_over(job.until));
        slot.queue = rest;
        let next = slot.queue.iter().filter_map(|job| job.until).min();
        self.wake_by(next);
        over
    }

    /// Repeats all open requests at once when a link comes up.
    pub(super) fn relink(&mut self, now: Instant) {
        for slot in self.slots.values_mut() {
            if let Some(round) = &mut slot.round
                && matches!(round.stage, Stage::Prepare(_) | Stage::Accept(_))
            {
                round.due = round.due.min(now);
            }
        }
        self.wake_by(Some(now));
    }

    /// Makes all rounds begin again at once, and drops the queued jobs of a rescan. Returns the
    /// registers whose round belongs to a rescan.
    pub(super) fn restart(&mut self, now: Instant) -> Vec<Key> {
        let mut rewrites = Vec::new();
        for (key, slot) in &mut self.slots {
            slot.queue.retain(|job| job.purpose != Purpose::Rewrite);
            if let Some(round) = &mut slot.round {
                round.doubt();
                round.stage = Stage::Backoff;
                round.ballot = Ballot::START;
                round.due = now;
                if round.job.purpose == Purpose::Rewrite {
                    rewrites.push(key.clone());
                }
            }
        }
        self.wake_by(Some(now));
        rewrites
    }

    /// Checks the invariants of the jobs.
    pub(super) fn check(&self, proposer: NodeId) {
        let mut count = 0;
        for (key, slot) in &self.slots {
            let Some(round) = &slot.round else {
                panic!("{key:?} has jobs and none is under way");
            };
            let jobs = slot.queue.iter().chain([&round.job]);
            count += jobs.filter(|job| job.is_clients()).count();
            assert!(
                round.ballot == Ballot::START || round.ballot.proposer == proposer,
                "a proposer uses its own ballots"
            );
        }
        assert_eq!(self.changes, count, "changes under way are counted");
    }
}
