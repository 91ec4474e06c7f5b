//! The part of the engine that other threads read.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::channel::mpsc::{Receiver, Sender};
use synod_core::{Chunks, LogIndex, NodeId};
use synod_monitor::Throttle;

use super::app::Variants;
use super::builds::Listing;
use super::control::{Control, Transfer};
use super::database::Database;
use super::options::Options;
use super::origin::Origin;
use super::records::Records;
use super::secret::SecretCell;
use super::watches::Watches;
use crate::api::Step;
use crate::builtin::Services;
use crate::durable;
use crate::release::Build;
use crate::runtime::lock;
use crate::verification::Verification;
use crate::wire::letters::Relay;

/// The progress of an engine.
#[derive(Default)]
pub(crate) struct Shared {
    /// Whether the application keeps its state in a database.
    pub(crate) is_durable: bool,
    pub(super) variants: Variants,
    pub(crate) database: Database,
    pub(super) version: AtomicU32,
    /// Whether the records have format 2. The transport asks before each message.
    pub(super) has_format_2: AtomicBool,
    /// Whether this node has tables, and no entry has raised the limit of their keys.
    pub(crate) has_short_keys: AtomicBool,
    pub(crate) listing: Listing,
    pub(crate) secret: SecretCell,
    /// The latest time of an applied entry, in ms since the Unix epoch.
    pub(super) clock: AtomicU64,
    /// The last entry that has run a command or an upgrade, or else the one that a database had stored.
    pub(super) changed: AtomicU64,
    pub(super) keeps_feed: AtomicBool,
    watches: Mutex<Watches>,
    /// Whether there are any. Each command asks.
    is_watched: AtomicBool,
    /// Whether this node has not yet caught up since its start, and checked its replay.
    pub(super) is_replaying: AtomicBool,
    pub(super) is_isolated: AtomicBool,
    pub(super) isolations: AtomicU32,
    /// Whether some freezes are long. Each request asks, and so needs no lock for a small state.
    pub(super) has_long_freezes: AtomicBool,
    /// Do not lock `state` while you hold this.
    pub(crate) queries: Mutex<Queries>,
    /// Only the engine and its views lock this, because a checkpoint holds it for long.
    pub(super) services: Mutex<Services>,
    /// The watches of lock clients, which the services wake.
    #[cfg(feature = "lock")]
    pub(crate) lock_watches: std::sync::OnceLock<synod_lock::backend::Wakeups>,
    state: Mutex<State>,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) records: Records,
    pub(crate) news: Vec<News>,
    pub(crate) comparisons: Comparisons,
    pub(crate) freezes: Freezes,
    pub(crate) relay: Relay,
    /// The number of leases or records of each service that has started.
    pub(crate) items: [Option<usize>; 3],
    /// The key of the last restored cluster of which the services have taken note.
    pub(crate) restored_key: Option<u64>,
    /// In format 2, that key and the time that entries have counted since the restore.
    pub(crate) counted: Option<(u64, Duration)>,
    /// Whether the node answers no more, because it takes its last snapshot.
    pub(crate) is_leaving: bool,
    pub(crate) has_ended: bool,
    /// Whether a recovery has replaced the cluster.
    pub(crate) is_superseded: bool,
    waiting: BTreeMap<u64, Waker>,
    last_waiter: u64,
}

/// The part of a node in comparisons and repairs. A restart loses it.
#[derive(Default)]
pub(crate) struct Comparisons {
    /// The last entry at which the engine freezes nothing, because the node replays it or catches
    /// up. `None` while an earlier frozen state is in use.
    pub(crate) freezes_after: Option<LogIndex>,
    pub(crate) frozen: VecDeque<Frozen>,
    /// The last entry that has asked for a digest.
    pub(crate) asked: LogIndex,
    /// The last entry at which this node has frozen its state for a digest.
    pub(crate) taken: LogIndex,
    /// The digest at that entry, once it is known.
    pub(crate) digest: Option<Result<u64, String>>,
    /// Whether a digest has warned of an undeclared set.
    pub(super) has_warned: bool,
    /// The time that the last digest has taken.
    pub(crate) cost: Duration,
    /// Whether that digest was quick although the state was large.
    pub(crate) is_quick: bool,
    /// Whether the application has a quick digest, and reads all data only after `ReadAll`.
    pub(crate) has_quick_digest: bool,
    /// The last such entry, and whether this node has yet to read its data for it.
    pub(crate) read_all: LogIndex,
    pub(super) must_read: bool,
    /// Whether the data did not have its quick digest when it was last read.
    pub(crate) is_damaged: bool,
    /// The entry after which an operator wants all data to be read.
    pub(crate) wants_all: Option<LogIndex>,
    /// Whether the state is rebuilt from a snapshot or the log, and not taken from a database.
    pub(super) is_rebuilt: bool,
    /// Whether this node asks for comparisons in order to leave checkpoints in the log.
    pub(crate) keeps_history: bool,
    /// The entry of the last comparison with a majority or a difference. During a replay, only
    /// those count that have checked the state of this node.
    pub(super) recorded: LogIndex,
    /// Whether the replay has caught up, and waits for the digests of the peers.
    pub(super) is_confirming: bool,
    /// The comparisons whose verdicts are still to come: all that a replay has got from its peers,
    /// and later only the last one in which this node takes part.
    pub(super) undecided: Vec<LogIndex>,
    pub(crate) is_witness: bool,
    pub(crate) latest: Verification,
    /// The entry of the last comparison of two or more nodes.
    pub(crate) decided: LogIndex,
    /// The last comparison without a difference in which each node took part.
    pub(crate) agreed: BTreeMap<NodeId, LogIndex>,
    /// The entry after which an operator wants a comparison.
    pub(crate) wanted: Option<LogIndex>,
    /// Whether the next regular comparison is due before its time.
    pub(crate) is_due: bool,
    /// The last repair for which this node has frozen its state.
    pub(super) donated: Option<Transfer>,
    /// The two ends of the queue for the repair that this node has proposed.
    pub(crate) inbox: Option<(Transfer, Receiver<Part>)>,
    pub(crate) intake: Weak<Mutex<Intake>>,
    /// The entry of that repair once it has ended, or `Some(None)` if the state was incomplete.
    pub(crate) repaired: Option<Option<LogIndex>>,
}

/// The recent freezes of an engine.
#[derive(Default)]
pub(crate) struct Freezes {
    /// The length of the last freeze of each purpose.
    pub(super) snapshot: Duration,
    pub(super) digest: Duration,
    /// The time until which other nodes should serve the clients.
    pub(super) redirects_until: Option<Instant>,
    /// The time at which the next regular snapshot became due.
    pub(super) due: Option<Instant>,
}

/// The running queries, and the bounds of the state that they see.
#[derive(Default)]
pub(crate) struct Queries {
    /// The query that each view runs, and its start. Without views, the only slot is that of `apply`.
    pub(super) running: Vec<Option<(Bytes, Instant)>>,
    pub(crate) has_views: bool,
    /// The end of the last batch. A query that begins now sees at least this entry.
    pub(crate) committed: LogIndex,
    /// The end of the batch whose commit has begun last. No view has seen a later entry.
    pub(crate) committing: LogIndex,
    /// The end of the last slow query.
    pub(crate) last_slow: Option<Instant>,
    pub(super) warnings: Throttle<Instant>,
}

/// A state as it was at one entry.
pub(crate) struct Frozen {
    pub(crate) chunks: durable::Result<Chunks>,
    /// The time for which commands have waited.
    pub(crate) took: Duration,
    /// The repair that needs this snapshot. Without one, the chunks are to be hashed.
    pub(crate) transfer: Option<Transfer>,
}

/// A part of a snapshot. An empty one is the end, and `None` a failure of the donor.
pub(crate) type Part = Option<Bytes>;

/// The end of the queue into which the parts of a donor are put.
pub(crate) struct Intake {
    pub(crate) transfer: Transfer,
    pub(crate) received: u64,
    pub(crate) received_bytes: u64,
    pub(crate) queue: Sender<Part>,
}

/// An event on which the server acts.
#[derive(Debug)]
pub(crate) enum News {
    Upgraded {
        index: LogIndex,
        version: u32,
    },
    /// The cluster has format 2 from this entry on.
    Format2(LogIndex),
    /// Tables store their types from this entry on.
    Types(LogIndex),
    Skipped(LogIndex),
    Warning(String),
    /// The warning of a panic, a failed upgrade or a mistake in a schema, which tables have undone.
    Mistake(String),
    Compared(Verification),
    Isolation {
        is_isolated: bool,
        /// Whether the stored snapshot has an outdated mark of its origin.
        needs_snapshot: bool,
    },
}

impl Shared {
    pub(super) fn new(is_durable: bool, variants: Variants) -> Arc<Self> {
        Arc::new(Self {
            is_durable,
            variants,
            ..Self::default()
        })
    }

    /// Returns the version of the cluster, as far as this node has applied the log.
    pub(crate) fn version(&self) -> u32 {
        self.version.load(Relaxed)
    }

    pub(crate) fn has_format_2(&self) -> bool {
        self.has_format_2.load(Relaxed)
    }

    pub(super) fn list_builds(&self, options: &Options, index: LogIndex, builds: Vec<Build>) {
        let is_first = self
            .listing
            .list(&mut self.lock().records, options, (index, builds));
        if is_first {
            self.tell(News::Types(index));
        }
    }

    /// Returns the context of a command or an upgrade.
    pub(super) fn begin_step(&self, index: LogIndex, unix_ms: u64) -> Step {
        self.changed.store(index.0, Relaxed);
        Step {
            index,
            unix_ms,
            version: self.version(),
            secret: self.secret.get(),
            has_short_keys: self.has_short_keys.load(Relaxed),
            builds_since: self.listing.since(),
            is_unlisted: self.listing.lacks_own(),
            ..Step::default()
        }
    }

    /// Carries out what a command or an upgrade has left in its context.
    pub(super) fn end_step(&self, step: &Step) {
        if let Some(text) = &step.mistake {
            self.change(|state| {
                // The nodes then drop their log, so that a node with another build gets their tables.
                state.records.mark_old(step.index);
                // The cause may be on this node alone.
                state.comparisons.wanted = Some(step.index);
                state.news.push(News::Mistake(text.clone()));
            });
        }
        for (name, timer) in &step.timers {
            let records = &mut self.lock().records;
            records.set_timer(name.as_bytes(), timer.as_ref(), step.unix_ms);
        }
    }

    pub(crate) fn clock(&self) -> u64 {
        self.clock.load(Relaxed)
    }

    /// Returns whether an entry has carried a time, as the first request of a client does.
    pub(crate) fn has_begun(&self) -> bool {
        self.clock() > 0
    }

    /// Returns the entry with which the log of a new durable cluster must begin.
    pub(crate) fn missing_origin(&self) -> Option<Control> {
        let records = &self.lock().records;
        let is_missing = records.origin().is_none() && !self.has_begun();
        records
            .own_origin()
            .filter(|_| is_missing)
            .map(Control::Origin)
    }

    /// Returns whether this node waits for the data that the cluster has imported.
    pub(crate) fn lacks_import(&self) -> bool {
        self.lock().records.origins_are(Origin::lacks)
    }

    /// Returns whether this node waits for a peer's state, without having had a wrong one.
    pub(crate) fn lacks_data(&self) -> bool {
        self.database.is_lost() || self.lacks_import()
    }

    pub(crate) fn is_witness(&self) -> bool {
        self.lock().comparisons.is_witness
    }

    pub(crate) fn changed(&self) -> LogIndex {
        LogIndex(self.changed.load(Relaxed))
    }

    /// Returns the last applied entry, once this node has caught up since its start.
    pub(crate) fn caught_up_to(&self) -> Option<LogIndex> {
        let applied = lock(&self.queries).committed;
        (applied > LogIndex::START && !self.is_replaying.load(Relaxed)).then_some(applied)
    }

    pub(crate) fn watches(&self) -> MutexGuard<'_, Watches> {
        lock(&self.watches)
    }

    pub(crate) fn is_watched(&self) -> bool {
        self.is_watched.load(Relaxed)
    }

    /// Adds or removes watches.
    pub(crate) fn watch<T>(&self, change: impl FnOnce(&mut Watches) -> T) -> T {
        let mut watches = self.watches();
        let result = change(&mut watches);
        let is_watched = !watches.is_empty();
        let is_news = self.is_watched.swap(is_watched, Relaxed) != is_watched;
        drop(watches);
        if is_news {
            self.change(|_| {});
        }
        result
    }

    /// Returns whether the state may have changed since the last comparison.
    pub(crate) fn has_changed(&self) -> bool {
        self.changed() > self.lock().comparisons.asked
    }

    /// Returns whether this node must not answer, because it lacks the state that serves.
    pub(crate) fn is_isolated(&self) -> bool {
        self.is_isolated.load(Relaxed)
    }

    /// Returns whether this node is isolated although it has a state.
    pub(crate) fn differs(&self) -> bool {
        self.is_isolated() && !self.lacks_data()
    }

    /// Ends the answers of this node, `own`, if it may be the only one with the state that serves.
    /// Returns whether that is so.
    pub(crate) fn leave_if_unique(&self, own: NodeId) -> bool {
        let mut state = self.lock();
        let is_unique = !self.is_isolated()
            && !state.comparisons.latest.majority.contains(&own)
            && state.records.suspects().iter().any(|it| *it != own);
        if is_unique {
            state.is_leaving = true;
            self.is_isolated.store(true, Relaxed);
            self.isolations.fetch_add(1, Relaxed);
        }
        is_unique
    }

    /// Returns how often an isolation has begun or ended. A read is void if this changes meanwhile,
    /// because a view may read a faulty state until after its repair.
    pub(crate) fn isolations(&self) -> u32 {
        self.isolations.load(Relaxed)
    }

    /// Waits until this node is isolated. Returns `None` once the engine has ended.
    pub(crate) async fn isolation(&self) -> Option<()> {
        let holds = |state: &mut State| (self.is_isolated() && !state.has_ended).then_some(());
        self.wait(holds).await
    }

    /// Waits for a comparison of all nodes at an entry after `index`, which this node starts if
    /// there is none.
    pub(crate) async fn comparison_after(&self, index: LogIndex) -> Option<Verification> {
        self.change(|state| state.comparisons.wanted = state.comparisons.wanted.max(Some(index)));
        let found = |state: &mut State| {
            let latest = &state.comparisons.latest;
            (latest.index > index && latest.spared().is_none()).then(|| latest.clone())
        };
        self.wait(found).await
    }

    /// Does the same for a comparison that has read all data.
    pub(crate) async fn verification_after(&self, mut index: LogIndex) -> Option<Verification> {
        if self.lock().comparisons.has_quick_digest {
            self.change(|state| state.comparisons.wants_all = Some(index));
            let read =
                |state: &mut State| Some(state.comparisons.read_all).filter(|it| *it > index);
            index = self.wait(read).await?;
        }
        self.comparison_after(index).await
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Waits until `find` returns a value. It runs again after each change of the records or the news. Returns `None` once
    /// the engine has ended.
    pub(crate) async fn wait<T>(&self, mut find: impl FnMut(&mut State) -> Option<T>) -> Option<T> {
        let waiter = Waiter::new(self);
        poll_fn(|cx| {
            let mut state = self.lock();
            let found = find(&mut state);
            if found.is_some() || state.has_ended {
                return Poll::Ready(found);
            }
            state.waiting.insert(waiter.id, cx.waker().clone());
            Poll::Pending
        })
        .await
    }

    /// Changes the state, and wakes all that wait.
    pub(crate) fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.lock();
        change(&mut state);
        wake_all(state);
    }

    pub(crate) fn tell(&self, news: News) {
        self.change(|state| state.news.push(news));
    }
}

fn wake_all(mut state: MutexGuard<'_, State>) {
    let waiting = std::mem::take(&mut state.waiting);
    drop(state);
    waiting.into_values().for_each(Waker::wake);
}

/// The place of a future among those that wait, which it gives up when it is dropped.
struct Waiter<'a> {
    shared: &'a Shared,
    id: u64,
}

impl<'a> Waiter<'a> {
    fn new(shared: &'a Shared) -> Self {
        let mut state = shared.lock();
        state.last_waiter += 1;
        let id = state.last_waiter;
        Self { shared, id }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.shared.lock().waiting.remove(&self.id);
    }
}
