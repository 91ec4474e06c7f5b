//! The log of a protocol in which one leader at a time appends.
//!
//! ```text
//!  compacted | on disk only           | in memory                | open (leader, not sealed)
//!            ^ base                   ^ first run                ^            last
//!            |<------------------- terms ------------------------>|
//! ```

mod read;

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem;

use crate::machine::{LogIndex, ShortQueue, push_with};
use crate::replicated_log::{Entries, Entry, EntryKind, LogPosition, Stamp};

/// The log of a protocol in which one leader at a time appends, such as Raft and ZAB. Terms never
/// decrease along the log, and it has no gap.
///
/// It knows the term of every entry after its base, and holds the newest entries; older ones are on
/// disk only. A leader [opens](Self::open) entries one by one and [seals](Self::seal) them into one
/// run, which the log, the write and the messages share. A follower [appends](Self::append) the
/// runs that it receives, and [truncates](Self::truncate) entries that its leader does not have.
///
/// ```
/// use synod_core::LogIndex;
/// use synod_core::replicated_log::{Entry, LogPosition, Stamp};
/// use synod_core::replication::LeaderLog;
///
/// let mut log = LeaderLog::new(LogPosition::START);
/// log.open(Stamp::of(2), Entry::command("a".into()));
/// log.open(Stamp::of(2), Entry::command("b".into()));
/// assert!(log.read(LogIndex(1), LogIndex(2), 1 << 20).is_none(), "not sealed");
/// let run = log.seal(Stamp::of(2)).unwrap(); // to disk, and to the followers
/// assert_eq!(log.read(LogIndex(1), LogIndex(2), 1 << 20), Some(run));
/// assert_eq!(log.durable(), LogIndex::START);
/// log.persisted(LogIndex(2));
/// assert_eq!(log.last_place(), LogPosition { stamp: Stamp::of(2), index: LogIndex(2) });
/// ```
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LeaderLog {
    /// The last compacted entry.
    base: LogPosition,
    /// The first position of each term, from the base on. Includes the open entries.
    terms: ShortQueue<LogPosition>,
    /// The entries in memory, as runs without a gap up to the open ones.
    runs: VecDeque<Entries>,
    /// Entries of this leader that are not sealed yet.
    open: Vec<Entry>,
    open_weight: usize,
    /// The last entry, including open ones.
    last: LogIndex,
    /// The last entry that is durable on this node.
    durable: LogIndex,
    /// The weight of `runs`, in bytes.
    bytes: usize,
}

impl LeaderLog {
    /// Creates an empty log whose first entry follows `base`.
    #[must_use]
    pub fn new(base: LogPosition) -> Self {
        Self {
            base,
            terms: ShortQueue::new(),
            runs: VecDeque::new(),
            open: Vec::new(),
            open_weight: 0,
            last: base.index,
            durable: base.index,
            bytes: 0,
        }
    }

    /// Adds a run of the stored log without its entries. All of them are durable.
    pub fn restore_run(&mut self, first: LogIndex, last: LogIndex, stamp: Stamp) {
        self.extend_terms(first, stamp);
        self.last = last;
        self.durable = last;
    }

    /// Takes entries of the stored log into memory, if they reach its end without a gap.
    pub fn restore_tail(&mut self, tail: Vec<Entries>) {
        let gapless = tail
            .windows(2)
            .all(|pair| pair[0].last().next() == pair[1].first());
        if gapless && tail.last().is_some_and(|run| run.last() == self.last) {
            self.bytes = tail.iter().map(Entries::weight).sum();
            self.runs = tail.into();
        }
    }

    /// Returns the last compacted entry.
    #[must_use]
    pub const fn base(&self) -> LogPosition {
        self.base
    }

    /// Returns the last entry, including open ones, or the base if there is none.
    #[must_use]
    pub const fn last(&self) -> LogIndex {
        self.last
    }

    /// Returns the last entry that is durable on this node.
    #[must_use]
    pub const fn durable(&self) -> LogIndex {
        self.durable
    }

    /// Returns the weight of the entries in memory, in bytes.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes + self.open_weight
    }

    /// Returns the position of the last entry.
    #[inline]
    #[must_use]
    pub fn last_place(&self) -> LogPosition {
        let stamp = self.terms.back().map_or(self.base.stamp, |term| term.stamp);
        LogPosition {
            stamp,
            index: self.last,
        }
    }

    /// Returns the term of the entry at `index`, or `None` after the end and before the base.
    #[inline]
    #[must_use]
    pub fn stamp_at(&self, index: LogIndex) -> Option<Stamp> {
        if index > self.last || index < self.base.index {
            return None;
        }
        if index == self.base.index {
            return Some(self.base.stamp);
        }
        match self.terms.back() {
            // Most calls ask for the last term.
            Some(term) if term.index <= index => Some(term.stamp),
            _ => self.earlier_stamp_at(index),
        }
    }

    #[cold]
    fn earlier_stamp_at(&self, index: LogIndex) -> Option<Stamp> {
        let term = self.terms.iter().rfind(|term| term.index <= index);
        term.map(|term| term.stamp)
    }

    /// Returns the last position up to `index` whose term is at most `stamp`, where a conflict may
    /// end (Raft §5.3, the optimisation by term). The result lies before the base if no such entry
    /// is known; then only a snapshot helps.
    #[must_use]
    pub fn last_at_most(&self, index: LogIndex, stamp: Stamp) -> LogPosition {
        if index < self.base.index {
            return LogPosition { stamp, index };
        }
        let mut end = index.min(self.last);
        for term in self.terms.iter().rev() {
            if term.index > end {
                continue;
            }
            if term.stamp <= stamp {
                return LogPosition {
                    stamp: term.stamp,
                    index: end,
                };
            }
            end = term.index.previous();
        }
        if self.base.stamp <= stamp {
            return self.base;
        }
        let index = self.base.index.previous();
        LogPosition { stamp, index }
    }

    /// Returns the last position of each term, the newest first, and the base at the end. Another
    /// log can find out from them how far the two [agree](Self::agreement). Returns at most `most`
    /// positions, and only those earlier than `before`.
    #[must_use]
    pub fn ends(&self, before: Option<LogIndex>, most: usize) -> Vec<LogPosition> {
        let starts = self.terms.iter().rev();
        let lasts = core::iter::once(self.last)
            .chain(self.terms.iter().rev().map(|term| term.index.previous()));
        let ends = starts.zip(lasts).map(|(term, last)| LogPosition {
            stamp: term.stamp,
            index: last,
        });
        ends.chain([self.base])
            .filter(|end| before.is_none_or(|before| end.index < before))
            .take(most)
            .collect()
    }

    /// Returns the last position that this log shares with one that has these [`ends`](Self::ends).
    /// Returns `None` if it lies before the base or is not covered by `ends`.
    #[must_use]
    pub fn agreement(&self, ends: &[LogPosition]) -> Option<LogPosition> {
        ends.iter().find_map(|end| {
            // One leader wrote all entries of a term, and both logs have them from the first on. So
            // the shorter log has a prefix of what the longer one has.
            let index = end.index.min(self.last_of(end.stamp)?);
            (self.stamp_at(index) == Some(end.stamp)).then_some(LogPosition {
                stamp: end.stamp,
                index,
            })
        })
    }

    /// Returns the last entry of this term.
    fn last_of(&self, stamp: Stamp) -> Option<LogIndex> {
        let mut last = self.last;
        for term in self.terms.iter().rev() {
            if term.stamp == stamp {
                return Some(last);
            }
            last = term.index.previous();
        }
        (self.base.stamp == stamp).then_some(self.base.index)
    }

    #[inline]
    fn extend_terms(&mut self, first: LogIndex, stamp: Stamp) {
        if self.terms.back().is_none_or(|term| term.stamp != stamp) {
            self.terms.push_back(LogPosition {
                stamp,
                index: first,
            });
        }
    }

    /// Adds an entry of this leader, and returns its index.
    #[inline(always)]
    pub fn open(&mut self, stamp: Stamp, entry: Entry) -> LogIndex {
        self.last = self.last.next();
        self.extend_terms(self.last, stamp);
        self.open_weight += entry.weight();
        self.open.push(entry);
        self.last
    }

    /// Makes one shared run of the open entries, if there are any.
    pub fn seal(&mut self, stamp: Stamp) -> Option<Entries> {
        self.seal_in_place(stamp).cloned()
    }

    #[inline(always)]
    pub(crate) fn seal_in_place(&mut self, stamp: Stamp) -> Option<&Entries> {
        if self.open.is_empty() {
            return None;
        }
        let first = LogIndex(self.last.0 + 1 - self.open.len() as u64);

        let run = Entries::take(first, stamp, &mut self.open);
        self.bytes += mem::take(&mut self.open_weight);
        push_with(&mut self.runs, || run);
        self.runs.back()
    }

    /// Appends entries that the leader has sent.
    #[inline(always)]
    pub fn append(&mut self, entries: Entries) {
        debug_assert_eq!(entries.first(), self.last.next(), "a log has no gap");
        debug_assert!(self.open.is_empty(), "only a leader has open entries");
        self.extend_terms(entries.first(), entries.stamp());
        self.last = entries.last();
        self.bytes += entries.weight();
        push_with(&mut self.runs, || entries);
    }

    /// Removes all entries from `from` on (Raft §5.3: a conflict with the leader's log).
    ///
    /// # Panics
    ///
    /// If `from` is not after the base, since compacted entries are committed.
    pub fn truncate(&mut self, from: LogIndex) {
        assert!(
            from > self.base.index,
            "what is compacted is committed and never truncated"
        );
        self.open.clear();
        self.open_weight = 0;
        while let Some(run) = self.runs.back_mut()
            && run.last() >= from
        {
            self.bytes -= run.weight();
            if run.first() >= from {
                self.runs.pop_back();
            } else {
                *run = run.through(from.previous());
                self.bytes += run.weight();
            }
        }
        while self.terms.back().is_some_and(|term| term.index >= from) {
            self.terms.pop_back();
        }
        self.last = self.last.min(from.previous());
        self.durable = self.durable.min(self.last);
    }

    /// Records that every entry up to `through` is durable.
    ///
    /// The index alone identifies the entries, because a truncation lowers the indexes in all notes
    /// that wait (`LeaderLogNode::clamp_notes`).
    #[inline]
    pub fn persisted(&mut self, through: LogIndex) {
        debug_assert!(
            through <= self.last,
            "notes are clamped when the log is truncated"
        );
        self.durable = self.durable.max(through);
    }

    /// Removes all entries. A snapshot that ends at `base` replaces them.
    pub fn reset(&mut self, base: LogPosition) {
        *self = Self {
            open: mem::take(&mut self.open),
            ..Self::new(base)
        };
        debug_assert!(self.open.is_empty(), "only a leader has open entries");
        // This holds once the snapshot is durable, which the caller tracks.
        self.durable = base.index;
    }

    /// Removes every entry up to `through`, which becomes the base.
    pub fn compact(&mut self, through: LogIndex) {
        let Some(stamp) = self.stamp_at(through) else {
            return;
        };
        self.base = LogPosition {
            stamp,
            index: through,
        };
        while let Some(run) = self.runs.front()
            && run.last() <= through
        {
            self.bytes -= run.weight();
            self.runs.pop_front();
        }
        while self
            .terms
            .iter()
            .nth(1)
            .is_some_and(|term| term.index <= through.next())
        {
            self.terms.pop_front();
        }
        if self.last == through {
            self.terms.clear();
        } else if let Some(term) = self.terms.iter_mut().next() {
            term.index = term.index.max(through.next());
        }
    }

    /// Removes entries up to `through` from memory, the oldest first, while they exceed `limit`
    /// bytes. Entries stay in memory until they are durable.
    #[inline]
    pub fn evict(&mut self, limit: usize, through: LogIndex) {
        while self.bytes > limit
            && let Some(run) = self.runs.front()
            && run.last() <= self.durable.min(through)
        {
            self.bytes -= run.weight();
            self.runs.pop_front();
        }
    }

    /// Returns the last sealed entry.
    #[must_use]
    pub fn sealed(&self) -> LogIndex {
        LogIndex(self.last.0 - self.open.len() as u64)
    }

    /// Returns the weight of the entries after `after` up to `through` that are in memory.
    #[inline]
    #[must_use]
    pub fn weight(&self, after: LogIndex, through: LogIndex) -> usize {
        if let Some(run) = self.runs.back()
            && run.first().previous() == after
            && run.last() == through
        {
            return run.weight();
        }
        self.weigh_parts(after, through)
    }

    #[inline(never)]
    fn weigh_parts(&self, after: LogIndex, through: LogIndex) -> usize {
        let mut total = 0;
        for run in self.runs.iter().rev() {
            if run.last() <= after {
                break;
            }
            if run.first() > after && run.last() <= through {
                total += run.weight();
            } else if run.first() <= through {
                total += run.after(after).through(through).weight();
            }
        }
        total
    }

    /// Returns the configurations among `entries`.
    #[inline]
    pub fn configs(entries: &Entries) -> impl Iterator<Item = (LogIndex, &Entry)> {
        entries
            .iter()
            .filter(|(_, entry)| entry.kind == EntryKind::Config)
    }

    /// Checks the invariants of the log.
    ///
    /// # Panics
    ///
    /// If one of them is broken, which is a bug of this crate.
    pub fn check(&self) {
        let mut next = None;
        for run in &self.runs {
            assert!(!run.is_empty(), "a run holds entries");
            assert!(
                next.is_none_or(|next| next == run.first()),
                "runs follow each other"
            );
            assert_eq!(
                self.stamp_at(run.last()),
                Some(run.stamp()),
                "the term of a run is known"
            );
            next = Some(run.last().next());
        }
        if let Some(next) = next {
            assert_eq!(self.sealed().next(), next, "runs reach the open entries");
        }
        assert!(
            self.durable <= self.last && self.base.index <= self.durable,
            "base, durable and last are in order"
        );
        let ascending = self
            .terms
            .iter()
            .zip(self.terms.iter().skip(1))
            .all(|(a, b)| a.index < b.index && a.stamp < b.stamp);
        assert!(ascending, "terms grow along the log");
        assert_eq!(
            self.bytes,
            self.runs.iter().map(Entries::weight).sum::<usize>()
        );
    }
}
