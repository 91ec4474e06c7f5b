//! A bounded window between a replicated log and its state machine. For authors of replicated logs.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::machine::{Instant, LoadId, LogIndex, ShortQueue, Ticket, TicketRange, Wake};
use crate::replicated_log::{Entries, SnapshotMeta};

/// The entries that are delivered to a state machine and not applied yet, and the reads that wait
/// for entries.
///
/// The queue knows no protocol and holds no log. The log passes in what is committed and durable,
/// asks for the [`next`](Self::next) entries, and reports what it has delivered. The log also
/// resolves tickets and emits events. Whenever something may have changed, the log calls in this
/// order:
///
/// 1. [`starts_from`](Self::starts_from): after a restart, the snapshot comes before all entries.
/// 2. [`next`](Self::next), until it returns `None`. The log delivers entries that are in memory
///    and reports them with [`deliver`](Self::deliver). It requests all others from storage and
///    reports that with [`load`](Self::load), which ends the loop.
/// 3. [`next_ready_read`](Self::next_ready_read), until it returns `None`. These reads may be
///    answered.
///
/// The entries that are delivered and not [applied](Self::applied_to) never exceed a limit in
/// bytes. While a snapshot is being [installed](Self::install), no entry is delivered and no read
/// is answered.
///
/// ```
/// use synod_core::{Instant, LogIndex};
/// use synod_core::machine::{Ticket, TicketRange};
/// use synod_core::replicated_log::{Entries, Entry, Stamp};
/// use synod_core::replication::ApplyQueue;
///
/// let log = Entries::new(LogIndex(1), Stamp::of(1), ["a", "b"].map(|c| Entry::command(c.into())));
/// let (committed, limit) = (LogIndex(2), 1 << 20);
/// let mut queue = ApplyQueue::new(LogIndex::START);
/// queue.begin_read();
/// queue.schedule_read(LogIndex(2), TicketRange::one(Ticket(7)), Instant::from_millis(500), committed);
/// assert_eq!(queue.next_ready_read(), None, "the state machine must come first");
///
/// while let Some(want) = queue.next(committed, limit) {
///     let part = want.cut(log.after(want.first.previous()));
///     queue.deliver(&part); // and the event, with its tickets
/// }
/// assert_eq!(queue.next_ready_read(), Some((LogIndex(2), TicketRange::one(Ticket(7)))));
/// assert!(queue.applied_to(LogIndex(2)));
/// ```
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ApplyQueue {
    delivered: LogIndex,
    applied: LogIndex,
    /// The deliveries that are not applied yet: the last index and the weight of each.
    unapplied: ShortQueue<(LogIndex, usize)>,
    unapplied_bytes: usize,
    /// The request for the next entries, which are not in memory.
    load: Option<LoadId>,
    /// Storage did not have the next entries. They are requested again at this time.
    paused: Option<Instant>,
    /// A snapshot was found at the start and is not delivered yet.
    starting: bool,
    /// A snapshot replaces the log up to this index. Nothing is delivered before it is durable.
    installing: Option<LogIndex>,
    waiting_reads: BTreeMap<(LogIndex, Ticket), WaitingReads>,
    /// No read expires earlier.
    next_expiry: Option<Instant>,
    pending_reads: usize,
}

/// Reads that wait until an index is delivered.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct WaitingReads {
    count: u32,
    /// When the reads expire if their index is not known to be committed by then.
    until: Instant,
}

/// The next entries for the state machine.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct NextEntries {
    /// The first entry.
    pub first: LogIndex,
    /// The last entry that may be delivered.
    pub through: LogIndex,
    /// The free space in the window, in bytes of [`Entries::weight`]; never 0.
    pub room: usize,
}

impl NextEntries {
    /// Returns whether the whole of `run` may be delivered next.
    #[inline]
    pub(crate) const fn covers(&self, run: &Entries) -> bool {
        run.first().0 == self.first.0 && run.last().0 <= self.through.0 && run.weight() <= self.room
    }

    /// Returns the part that may be delivered of a run that starts at [`first`](Self::first). It
    /// fits into the free space, but has at least one entry. Otherwise an entry longer than the
    /// limit could never be delivered.
    #[inline]
    #[must_use]
    pub fn cut(&self, run: Entries) -> Entries {
        let run = if run.last() > self.through {
            run.through(self.through)
        } else {
            run
        };
        if run.weight() > self.room {
            run.within(run.first(), self.room)
        } else {
            run
        }
    }
}

impl ApplyQueue {
    /// Creates a queue for a log whose first entry follows `base`. Nothing is delivered yet.
    ///
    /// The applied index starts at 0, not at `base`. A state machine in memory is empty until it
    /// reports an index, and needs the snapshot even if the log ends at `base`.
    #[must_use]
    pub const fn new(base: LogIndex) -> Self {
        Self {
            delivered: base,
            applied: LogIndex::START,
            unapplied: ShortQueue::new(),
            unapplied_bytes: 0,
            load: None,
            paused: None,
            starting: false,
            installing: None,
            waiting_reads: BTreeMap::new(),
            next_expiry: None,
            pending_reads: 0,
        }
    }

    /// Returns the last entry that was delivered, by itself or as part of a snapshot.
    #[inline]
    #[must_use]
    pub const fn delivered(&self) -> LogIndex {
        self.delivered
    }

    /// Returns the last entry that the state machine has applied.
    #[inline]
    #[must_use]
    pub const fn applied(&self) -> LogIndex {
        self.applied
    }

    // Start.

    /// Records that the storage has a snapshot at the start, which covers every entry up to
    /// `index`. The snapshot is delivered first.
    pub fn restore_at_start(&mut self, index: LogIndex) {
        self.delivered = self.delivered.max(index);
        self.starting = true;
    }

    /// Returns whether the snapshot found at the start is not delivered yet.
    #[inline]
    #[must_use]
    pub const fn is_starting(&self) -> bool {
        self.starting
    }

    /// Returns the snapshot that the state machine must be restored from after a start. Returns it
    /// only once, and not at all if the state machine has already applied as much. The log calls
    /// this before it delivers entries.
    ///
    /// `current` is the current snapshot of the storage. It may be newer than the one found at the
    /// start, which may then be deleted.
    #[inline]
    pub fn starts_from(&mut self, current: Option<&SnapshotMeta>) -> Option<SnapshotMeta> {
        if !self.starting {
            return None;
        }
        self.starting = false;
        current
            .filter(|snapshot| self.applied < snapshot.index())
            .cloned()
    }

    // Entries.

    /// Returns the next entries to deliver, if the entries up to `through` are committed and
    /// durable on this node, and at most `limit` bytes may be delivered and not applied. Returns
    /// `None` if there are none, or if they must wait for free space, a load, a pause or a
    /// snapshot.
    #[inline(always)]
    #[must_use]
    pub fn next(&self, through: LogIndex, limit: usize) -> Option<NextEntries> {
        let stopped = || self.load.is_some() || self.paused.is_some() || self.is_barred();
        if self.delivered >= through || stopped() || self.unapplied_bytes >= limit {
            return None;
        }
        Some(NextEntries {
            first: self.delivered.next(),
            through,
            room: limit - self.unapplied_bytes,
        })
    }

    /// Records that these entries are delivered.
    ///
    /// # Panics
    ///
    /// If they are not the next ones. The state machine would miss entries or apply some twice.
    #[inline(always)]
    pub fn deliver(&mut self, part: &Entries) {
        assert_eq!(
            part.first(),
            self.delivered.next(),
            "entries are delivered in order"
        );
        self.delivered = part.last();
        self.unapplied.push_back((part.last(), part.weight()));
        self.unapplied_bytes += part.weight();
    }

    /// Records that the state machine has applied every entry up to `through`. Returns `false` if
    /// that was known.
    ///
    /// A durable state machine may have applied more before this start than was delivered since.
    /// Those entries were committed and are not delivered again. The log then takes
    /// [`delivered`](Self::delivered) as committed. If the state machine is ahead of the end of the
    /// log, the two do not belong together, and the caller must report an error before this call.
    #[inline(always)]
    pub fn applied_to(&mut self, through: LogIndex) -> bool {
        if through <= self.applied {
            return false;
        }
        self.applied = through;
        while let Some((last, bytes)) = self.unapplied.front()
            && *last <= through
        {
            self.unapplied_bytes -= bytes;
            self.unapplied.pop_front();
        }
        self.delivered = self.delivered.max(through);
        true
    }

    // Entries that are not in memory.

    /// Records that the next entries are requested from storage. [`next`](Self::next) returns
    /// `None` until they are loaded.
    ///
    /// # Panics
    ///
    /// If a load is in progress (in debug builds), because one of the two answers would be lost.
    pub fn load(&mut self, load: LoadId) {
        debug_assert_eq!(self.load, None, "one load at a time");
        self.load = Some(load);
    }

    /// Returns whether this answer of the storage belongs to the load of this queue, which then
    /// ends. The caller passes each loaded run to [`part_of`](Self::part_of) and
    /// [`deliver`](Self::deliver). These entries may exceed the window, which was checked when they
    /// were requested.
    #[inline]
    pub fn loaded(&mut self, load: LoadId) -> bool {
        self.load.take_if(|own| *own == load).is_some()
    }

    /// Returns the part of a loaded run that is to be delivered now, up to `through`.
    #[must_use]
    pub fn part_of(&self, run: &Entries, through: LogIndex) -> Option<Entries> {
        let part = run
            .contains(self.delivered.next())
            .then(|| run.after(self.delivered).through(through));
        part.filter(|part| !part.is_empty())
    }

    /// Stops deliveries until [`resume`](Self::resume) is called at `until` or later. The log calls
    /// this when the storage did not have the requested entries, since repeating the request at
    /// once would only keep the storage busy.
    pub const fn pause(&mut self, until: Instant) {
        self.paused = Some(until);
    }

    /// Ends a pause that is over. Returns whether there was one.
    pub fn resume(&mut self, now: Instant) -> bool {
        self.paused.take_if(|until| *until <= now).is_some()
    }

    // Snapshots.

    /// Records that a snapshot, which covers every entry up to `index`, replaces the log. The queue
    /// drops the window and any load, and delivers nothing until [`installed`](Self::installed).
    ///
    /// # Panics
    ///
    /// If entries after `index` were delivered (in debug builds), because a state machine cannot go
    /// back. This happens if a durable state machine was ahead of the log at the start, which
    /// `synod-node` refuses.
    pub fn install(&mut self, index: LogIndex) {
        debug_assert!(
            self.delivered <= index,
            "a state machine does not go back from {} to a snapshot of {index}",
            self.delivered
        );
        self.delivered = index;
        // Otherwise the window would wait forever for entries that count as applied.
        self.applied = self.applied.min(index);
        self.unapplied.clear();
        self.unapplied_bytes = 0;
        self.load = None;
        self.paused = None;
        self.starting = false;
        self.installing = Some(index);
    }

    /// Records that the snapshot up to `index` is durable and current, and that the state machine
    /// was told to restore it. If a later snapshot is being installed by now, deliveries wait for
    /// that one.
    pub fn installed(&mut self, index: LogIndex) {
        self.installing = self.installing.filter(|later| *later > index);
    }

    /// Returns whether a snapshot is replacing the log and is not durable yet.
    #[inline]
    #[must_use]
    pub const fn is_installing(&self) -> bool {
        self.installing.is_some()
    }

    /// Returns whether a snapshot must be delivered before anything else.
    const fn is_barred(&self) -> bool {
        self.starting || self.is_installing()
    }

    // Reads.

    /// Returns the number of reads that this node has accepted and not yet answered or refused, for
    /// comparison with a limit. It includes reads that wait for the leader or for a quorum.
    #[inline]
    #[must_use]
    pub const fn pending_reads(&self) -> usize {
        self.pending_reads
    }

    /// Counts a read as accepted. The read ends with [`next_ready_read`](Self::next_ready_read),
    /// [`expire`](Self::expire) or [`refused`](Self::refused).
    #[inline]
    pub const fn begin_read(&mut self) {
        self.pending_reads += 1;
    }

    /// Records that `count` reads were refused while they waited for the leader or for a quorum.
    ///
    /// # Panics
    ///
    /// If fewer reads are pending (in debug builds).
    pub const fn refused(&mut self, count: u32) {
        self.pending_reads -= count as usize;
    }

    /// Schedules reads to be answered once `index` is delivered. An `index` beyond `commit` comes
    /// from a client or another node and may never be committed; such reads wait until `until` at
    /// most.
    #[inline]
    pub fn schedule_read(
        &mut self,
        index: LogIndex,
        tickets: TicketRange,
        until: Instant,
        commit: LogIndex,
    ) {
        if index > commit {
            self.next_expiry = Some(self.next_expiry.map_or(until, |by| by.min(until)));
        }
        let TicketRange { first, count } = tickets;
        self.waiting_reads
            .insert((index, first), WaitingReads { count, until });
    }

    /// Returns whether a snapshot, entries up to `through` or reads wait for delivery.
    #[inline]
    pub(crate) fn has_waiting(&self, through: LogIndex) -> bool {
        self.delivered < through || self.starting || !self.waiting_reads.is_empty()
    }

    /// Returns the next reads to answer, and the index that they need. Everything up to this index
    /// is delivered.
    #[inline]
    pub fn next_ready_read(&mut self) -> Option<(LogIndex, TicketRange)> {
        let next = self.waiting_reads.first_entry()?;
        let (index, first) = *next.key();
        if index > self.delivered || self.starting || self.installing.is_some() {
            return None;
        }
        let count = next.remove().count;
        self.pending_reads -= count as usize;
        Some((index, TicketRange { first, count }))
    }

    /// Removes the reads that have expired and whose index is still not known to be committed. The
    /// caller refuses them.
    pub fn expire(&mut self, now: Instant, commit: LogIndex) -> Vec<TicketRange> {
        if self.next_expiry.is_none_or(|by| by > now) {
            return Vec::new();
        }
        let ahead = |index: LogIndex| index > commit;
        let mut late = Vec::new();
        self.waiting_reads.retain(|&(index, first), read| {
            let keep = !ahead(index) || read.until > now;
            if !keep {
                late.push(TicketRange {
                    first,
                    count: read.count,
                });
            }
            keep
        });
        self.next_expiry = self
            .waiting_reads
            .iter()
            .filter(|((index, _), _)| ahead(*index))
            .map(|(_, read)| read.until)
            .min();
        self.pending_reads -= late.iter().map(|reads| reads.count as usize).sum::<usize>();
        late
    }

    /// Returns when [`expire`](Self::expire) or [`resume`](Self::resume) must be called.
    #[must_use]
    pub fn deadline(&self) -> Option<Wake> {
        let wake = |why| move |at| Wake { at, why };
        let reads = self.next_expiry.map(wake("reads ahead of this node"));
        let again = self.paused.map(wake("entries that storage did not have"));
        Wake::earlier(reads, again)
    }

    /// Checks the invariants of the queue.
    ///
    /// # Panics
    ///
    /// If one of them is broken, which is a bug of this crate.
    pub fn check(&self) {
        assert_eq!(
            self.unapplied_bytes,
            self.unapplied.iter().map(|(_, bytes)| bytes).sum::<usize>(),
            "the window counts every unapplied byte"
        );
        assert!(
            self.applied <= self.delivered,
            "applied entries were delivered"
        );
        let waiting_reads = self.waiting_reads.values().map(|read| read.count as usize);
        assert!(
            waiting_reads.sum::<usize>() <= self.pending_reads,
            "waiting reads are pending"
        );
    }
}

#[cfg(test)]
mod tests;
