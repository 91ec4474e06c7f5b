//! The queries that clients watch: which of them a command concerns, and who waits for their answers.
//!
//! Equal queries share a [`Watch`]. It is *current* from the end of an evaluation until a command
//! writes a key that the evaluation has read. It then queues in a [`Lane`], and costs further
//! commands nothing.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use futures::channel::{mpsc, oneshot};
use synod_core::{Instant, LogIndex};
use synod_node::ReadResponse;

use super::feed_page::FeedPage;
use super::interests::{Interests, Keys, bounded};
use crate::planted::planted;
use crate::watch::{self, only};
use crate::wire::{LONG_POLL, SLOW_QUERY, digest};

/// The key that each command of the application writes.
pub(super) const OWN_COMMAND: &[u8] = &[1];

/// The key that each batch of entries writes.
pub(super) const ANY_ENTRY: &[u8] = &[2];

/// The most written keys that are kept for the evaluations under way.
const RECENT: usize = 4096;

/// The most watches whose ranges are compared with one key. More are all evaluated, because that
/// has a bounded share of the time.
const SEARCHED: usize = 512;

/// The bytes of a query, and of an answer for each waiter, that are kept between two long polls.
const KEPT_BYTES: usize = 1024;

/// The age at which an answer with topics is checked, in case a command has not declared one.
const TRUST: Duration = Duration::from_secs(28);

/// The cost from which an evaluation would hold up the quick ones.
const COSTLY: Duration = Duration::from_millis(1);

/// The least time between two evaluations of a query without topics whose answer stays the same.
const PAUSE: Duration = Duration::from_millis(10);

/// A queue of evaluations with its own share of the time, so that none waits for the others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(crate) enum Lane {
    /// The first evaluation, which a client has caused and no command.
    New,
    /// The first evaluation on this node, for a client that has had an answer.
    #[default]
    Resumed,
    /// A command has written a topic of the query.
    Concerned,
    /// The answer has probably not changed.
    Doubtful,
    Costly,
}

impl Lane {
    pub(crate) const ALL: [Self; 5] = [
        Self::New,
        Self::Resumed,
        Self::Concerned,
        Self::Doubtful,
        Self::Costly,
    ];
}

/// The id of a watch that is due, and the earliest time of its evaluation.
pub(crate) type Due = (u64, Instant);

/// The keys that the entries of a batch have written.
#[derive(Default)]
pub(super) struct Written {
    keys: Vec<Vec<u8>>,
    has_command: bool,
    has_all: bool,
}

impl Written {
    /// Applies a command of the application. Its keys are worth noting only if there are watches.
    pub(super) fn add<T>(&mut self, is_watched: bool, apply: impl FnOnce() -> T) -> T {
        self.has_command = true;
        self.has_all |= !is_watched;
        if is_watched {
            watch::writing(&mut self.keys, apply)
        } else {
            apply()
        }
    }

    pub(super) const fn add_all(&mut self) {
        self.has_all = true;
    }

    /// Ends the batch. `None` stands for all keys.
    pub(super) fn take(&mut self, is_watched: bool) -> Option<Vec<Vec<u8>>> {
        let Self {
            mut keys,
            has_command,
            has_all,
        } = std::mem::take(self);
        (is_watched && !has_all).then(|| {
            keys.extend(has_command.then(|| OWN_COMMAND.into()));
            keys.push(ANY_ENTRY.into());
            keys
        })
    }
}

#[derive(Default)]
pub(crate) struct Watches {
    ids: HashMap<Bytes, u64>,
    all: BTreeMap<u64, Watch>,
    last_id: u64,
    interests: Interests,
    lanes: Vec<mpsc::UnboundedSender<Due>>,
    /// The latest keys of commands, and the number of those before them.
    recent: VecDeque<Vec<u8>>,
    forgotten: u64,
    /// The last entry whose keys are known.
    committed: LogIndex,
    /// The start of the latest linearizable read for a long poll, and its index.
    pub(crate) confirmed: Option<(Instant, LogIndex)>,
}

#[derive(Default)]
struct Watch {
    query: Bytes,
    waiters: BTreeMap<u64, Waiter>,
    /// The time until which it stays without waiters, because they are about to ask again.
    kept_until: Instant,
    /// The keys that it depends on while it is current.
    keys: Vec<Keys>,
    last: Option<Outcome>,
    lane: Lane,
    stage: Stage,
}

/// The progress of a watch towards its next evaluation.
#[derive(Default)]
enum Stage {
    /// It is current, or has no waiter.
    #[default]
    Idle,
    /// It is in a lane only because its answer is old, so a command can still queue it in its own.
    Doubted,
    Queued,
    Running(Evaluation),
}

/// A client that waits for an answer with another digest, from a state that has the entry `seen`.
pub(crate) struct Waiter {
    unless: u64,
    seen: LogIndex,
    /// Whether it has no answer yet, and so waits in no lane that commands fill.
    is_first: bool,
    answer: oneshot::Sender<ReadResponse>,
}

impl Waiter {
    /// Returns the receiver of its answer, too. That is cancelled if the node cannot answer.
    pub(crate) fn new(
        unless: u64,
        seen: LogIndex,
        is_first: bool,
    ) -> (Self, oneshot::Receiver<ReadResponse>) {
        let (answer, receiver) = oneshot::channel();
        let waiter = Self {
            unless,
            seen,
            is_first,
            answer,
        };
        (waiter, receiver)
    }
}

#[derive(Default)]
struct Evaluation {
    /// The number of keys that commands had written at its start.
    position: u64,
    /// An entry that its state has.
    base: LogIndex,
    keys: Vec<Keys>,
    has_topics: bool,
    took: Duration,
}

struct Outcome {
    digest: u64,
    answer: Option<ReadResponse>,
    took: Duration,
    /// The earliest time of the next evaluation, and the time from which a long poll causes one.
    next: Instant,
    doubted: Instant,
}

impl Watches {
    /// Returns the queue of each lane.
    pub(crate) fn open(&mut self) -> [mpsc::UnboundedReceiver<Due>; 5] {
        let queues = Lane::ALL.map(|_| {
            let (sender, receiver) = mpsc::unbounded();
            self.lanes.push(sender);
            receiver
        });
        // A client may have been quicker than the task.
        self.all
            .iter()
            .for_each(|(id, it)| it.send(*id, it.lane, &self.lanes));
        queues
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Ends all waits, also later ones.
    pub(crate) fn close(&mut self) {
        self.lanes
            .iter()
            .for_each(mpsc::UnboundedSender::close_channel);
        *self = Self {
            lanes: std::mem::take(&mut self.lanes),
            ..Self::default()
        };
    }

    pub(crate) fn is_running(&self, id: u64) -> bool {
        self.all
            .get(&id)
            .is_some_and(|it| matches!(it.stage, Stage::Running(_)))
    }

    /// Adds a waiter, unless its answer is known. Returns the id of its watch, and its own.
    pub(crate) fn join(&mut self, query: &Bytes, waiter: Waiter, now: Instant) -> (u64, u64) {
        self.last_id += 1;
        let id = self.ids.get(query).copied().unwrap_or(self.last_id);
        if self.lanes.iter().any(mpsc::UnboundedSender::is_closed) {
            return (id, self.last_id);
        }
        let watch = self.all.entry(id).or_insert_with(|| {
            // A copy keeps no frame alive, and tells this query from equal ones.
            let query = Bytes::copy_from_slice(query);
            self.ids.insert(query.clone(), id);
            Watch {
                // A page is known to be cheap, so it need not wait behind slow queries.
                lane: FeedPage::start(&query).map_or(Lane::Resumed, |_| Lane::Concerned),
                query,
                ..Watch::default()
            }
        });
        let current = watch.last.as_ref().filter(|_| !watch.keys.is_empty());
        let is_doubted = current.is_some_and(|it| it.doubted <= now);
        let is_known = current.is_some_and(|it| it.digest == waiter.unless);
        let news = current.filter(|_| !is_known && !is_doubted && self.committed >= waiter.seen);
        if let Some(answer) = news.and_then(|it| it.answer.clone()) {
            waiter.answer.send(answer).ok();
            return (id, self.last_id);
        }

        let is_first = waiter.is_first;
        watch.waiters.insert(self.last_id, waiter);
        if !is_known {
            watch.queue(id, is_first, &self.lanes);
        } else if is_doubted && matches!(watch.stage, Stage::Idle) {
            watch.stage = Stage::Doubted;
            watch.send(id, watch.lane.max(Lane::Doubtful), &self.lanes);
        }
        watch.check();
        (id, self.last_id)
    }

    /// Removes a waiter. With a time, its long poll has ended, and the next one follows.
    pub(crate) fn leave(&mut self, (id, waiter): (u64, u64), now: Option<Instant>) {
        let Some(watch) = self.all.get_mut(&id) else {
            return;
        };
        let has_waited = watch.waiters.remove(&waiter).is_some();
        match now.filter(|_| has_waited || watch.query.len() <= KEPT_BYTES) {
            Some(now) => watch.kept_until = now + LONG_POLL,
            None if watch.waiters.is_empty() => self.remove(id),
            None => {}
        }
    }

    /// Removes the watches that no client has asked for again.
    pub(crate) fn sweep(&mut self, now: Instant) {
        let is_over = |it: &Watch| it.waiters.is_empty() && it.kept_until <= now;
        let over = self.all.iter().filter(|(_, it)| is_over(it));
        for id in Vec::from_iter(over.map(|(id, _)| *id)) {
            self.remove(id);
        }
    }

    fn remove(&mut self, id: u64) {
        if let Some(watch) = self.all.remove(&id) {
            self.ids.remove(&watch.query);
            self.interests.remove(id, &watch.keys);
            assert_eq!(self.ids.len(), self.all.len(), "each query has one watch");
        }
    }

    /// Takes note of the keys of a batch that queries can now see. `None` stands for all keys.
    pub(super) fn on_commit(&mut self, through: LogIndex, keys: Option<Vec<Vec<u8>>>) {
        self.committed = through;
        let Some(keys) = keys else {
            self.forgotten = self.position() + 1;
            self.recent.clear();
            return Vec::from_iter(self.all.keys().copied())
                .into_iter()
                .for_each(|it| self.outdate(it));
        };
        for key in keys {
            let mut near = Vec::from_iter(self.interests.near(&key));
            if near.len() <= SEARCHED {
                near.retain(|id| self.all[id].keys.iter().any(|it| it.contains(&key)));
            }
            near.into_iter().for_each(|id| self.outdate(id));
            self.recent.push_back(key);
        }
        let excess = self.recent.len().saturating_sub(RECENT);
        self.recent.drain(..excess);
        self.forgotten += excess as u64;
    }

    fn position(&self) -> u64 {
        self.forgotten + self.recent.len() as u64
    }

    fn outdate(&mut self, id: u64) {
        let watch = self.all.get_mut(&id).expect("it was just found");
        self.interests.remove(id, &std::mem::take(&mut watch.keys));
        watch.queue(id, false, &self.lanes);
        watch.check();
    }

    /// Begins an evaluation, unless it is no longer needed. Returns its query, and the entry that the
    /// state must have.
    pub(crate) fn begin(&mut self, id: u64) -> Option<(Bytes, LogIndex)> {
        let position = self.position();
        let watch = self.all.get_mut(&id)?;
        match watch.stage {
            // It was in two lanes, and the other has been quicker.
            Stage::Idle | Stage::Running(_) => return None,
            Stage::Doubted | Stage::Queued => watch.stage = Stage::Idle,
        }
        (!watch.waiters.is_empty()).then(|| {
            let base = watch
                .waiters
                .values()
                .map(|it| it.seen)
                .fold(self.committed, Ord::max);
            watch.stage = Stage::Running(Evaluation {
                position,
                base,
                ..Evaluation::default()
            });
            (watch.query.clone(), base)
        })
    }

    /// Returns the id of the evaluation that has this very query.
    pub(super) fn evaluation_of(&self, query: &Bytes) -> Option<u64> {
        let (own, id) = self.ids.get_key_value(query)?;
        (own.as_ptr() == query.as_ptr()).then_some(*id)
    }

    /// Takes note of the keys that a query has declared. Without any, it depends on `default`.
    pub(super) fn on_query(&mut self, id: u64, keys: Vec<Keys>, default: &[u8], took: Duration) {
        if let Some(Stage::Running(running)) = self.all.get_mut(&id).map(|it| &mut it.stage) {
            (running.has_topics, running.took) = (!keys.is_empty(), took);
            running.keys = if keys.is_empty() {
                vec![only(default.into())]
            } else {
                bounded(keys)
            };
        }
    }

    /// Ends an evaluation, without an answer if the node has none. Returns the time of its query.
    pub(crate) fn end(&mut self, id: u64, answer: Option<ReadResponse>, now: Instant) -> Duration {
        let Some(watch) = self.all.get_mut(&id) else {
            return Duration::ZERO;
        };
        let Stage::Running(run) = std::mem::take(&mut watch.stage) else {
            unreachable!("only its end stops an evaluation, and no id is used twice")
        };
        let Some(answer) = answer else {
            self.remove(id);
            return run.took;
        };

        let digest = digest(&answer.response);
        let is_kept = answer.response.len() <= KEPT_BYTES * watch.waiters.len().max(1);
        let is_news = |_: &u64, it: &mut Waiter| it.unless != digest && it.seen <= run.base;
        for (_, waiter) in watch.waiters.extract_if(.., is_news) {
            waiter.answer.send(answer.clone()).ok();
        }
        let is_same = watch.last.as_ref().is_some_and(|it| it.digest == digest);
        // A single slow run may be the fault of the scheduler.
        let cost = watch
            .last
            .as_ref()
            .map_or(run.took, |it| it.took.min(run.took));
        watch.kept_until = now + LONG_POLL;
        watch.last = Some(Outcome {
            digest,
            answer: is_kept.then_some(answer),
            took: run.took,
            next: if is_same && !run.has_topics {
                now + PAUSE
            } else {
                now
            },
            // A query may read more than the state, such as a clock.
            doubted: match run.has_topics {
                true => now + TRUST,
                false if run.took < SLOW_QUERY => now + LONG_POLL / 2,
                false => now + Duration::MAX,
            },
        });
        watch.lane = match run.has_topics {
            _ if cost >= COSTLY => Lane::Costly,
            true => Lane::Concerned,
            false => Lane::Doubtful,
        };

        self.interests.remove(id, &std::mem::take(&mut watch.keys));
        let is_read = |key: &Vec<u8>| run.keys.iter().any(|it| it.contains(key));
        let missed = run.position.checked_sub(self.forgotten);
        if missed.is_some_and(|from| !self.recent.range(from as usize..).any(is_read))
            || planted!(WatchMissesCommits)
        {
            watch.keys = run.keys;
            self.interests.add(id, &watch.keys);
        }
        if watch.keys.is_empty() || watch.waiters.values().any(|it| it.unless != digest) {
            let is_urgent = watch.waiters.values().any(|it| it.is_first);
            watch.queue(id, is_urgent, &self.lanes);
        }
        watch.check();
        run.took
    }
}

impl Watch {
    /// Asks for an evaluation. The end of a running one does so itself.
    fn queue(&mut self, id: u64, is_urgent: bool, lanes: &[mpsc::UnboundedSender<Due>]) {
        let is_needed = match self.stage {
            Stage::Idle | Stage::Doubted => true,
            Stage::Queued => is_urgent,
            Stage::Running(_) => false,
        };
        if is_needed && !self.waiters.is_empty() {
            self.stage = Stage::Queued;
            self.send(id, if is_urgent { Lane::New } else { self.lane }, lanes);
        }
    }

    /// Asserts that no waiter is forgotten.
    fn check(&self) {
        let is_due = matches!(self.stage, Stage::Queued | Stage::Running(_));
        let current = self.last.as_ref().filter(|_| !self.keys.is_empty());
        let has_it = |waiter: &Waiter| current.is_some_and(|it| it.digest == waiter.unless);
        // Each change checks, so one waiter suffices: the latest.
        let is_served = is_due || self.waiters.values().next_back().is_none_or(has_it);
        assert!(
            is_served,
            "a waiter has the current answer, or an evaluation is due"
        );
    }

    fn send(&self, id: u64, lane: Lane, lanes: &[mpsc::UnboundedSender<Due>]) {
        let last = self.last.as_ref().filter(|_| lane != Lane::New);
        let next = last.map_or(Instant::START, |it| it.next);
        _ = lanes
            .get(lane as usize)
            .map(|it| it.unbounded_send((id, next)));
    }
}

#[cfg(test)]
mod tests;
