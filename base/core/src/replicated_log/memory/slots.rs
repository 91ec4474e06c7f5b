//! The entries of a stored log, as few large runs. The log may have gaps.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use crate::machine::LogIndex;
use crate::replicated_log::{Entries, Entry, EntryKind, Run, Stamp};

/// The maximum number of entries that two runs are joined to. Longer runs would save little and
/// make each join expensive.
const FULL: usize = 1024;

/// An appended run with fewer entries is joined to others, because a run takes as much memory as
/// four entries.
const SHORT: usize = 16;

/// The short runs that are appended before they are joined, so that each entry is copied once.
const GATHERED: usize = 64;

/// The runs by the index of their first entry. They do not overlap, and none is empty.
#[derive(Clone, Debug, Default)]
pub(super) struct Slots {
    runs: BTreeMap<LogIndex, Entries>,
    /// The short runs that follow those of the tree, until they are joined. An insertion into the
    /// tree and the removal for the join would cost more than all the rest of an append.
    gathered: Vec<Entries>,
    len: u64,
    weight: usize,
}

impl Slots {
    pub(super) const fn len(&self) -> u64 {
        self.len
    }

    pub(super) const fn weight(&self) -> usize {
        self.weight
    }

    pub(super) fn last(&self) -> Option<LogIndex> {
        let last = self.gathered.last();
        Some(last.or_else(|| Some(self.runs.last_key_value()?.1))?.last())
    }

    fn all(&self) -> impl DoubleEndedIterator<Item = &Entries> {
        self.runs.values().chain(&self.gathered)
    }

    /// Returns the last run that begins at or before `index`.
    fn run_at(&self, index: LogIndex) -> Option<&Entries> {
        let begun = self.gathered.partition_point(|run| run.first() <= index);
        let run = self.gathered[..begun].last();
        run.or_else(|| Some(self.runs.range(..=index).next_back()?.1))
    }

    pub(super) fn get(&self, index: LogIndex) -> Option<(Stamp, &Entry)> {
        let run = self.run_at(index)?;
        Some((run.stamp(), run.get(index)?))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (LogIndex, Stamp, &Entry)> {
        self.all()
            .flat_map(|run| run.iter().map(|(index, entry)| (index, run.stamp(), entry)))
    }

    /// Stores entries at their indexes, in place of those that are already there.
    pub(super) fn put(&mut self, run: Entries) {
        if run.is_empty() {
            return;
        }
        if self.last().is_none_or(|last| last < run.first()) {
            return self.append(run);
        }
        self.cut_out(run.first(), run.last());
        self.insert(run);
    }

    fn append(&mut self, run: Entries) {
        if run.len() >= SHORT {
            self.join_gathered();
            return self.add(run);
        }
        self.len += run.len() as u64;
        self.weight += run.weight();
        self.gathered.push(run);
        if self.gathered.len() == GATHERED {
            self.join_gathered();
        }
    }

    fn join_gathered(&mut self) {
        let joined = join_short(&self.gathered);
        self.runs.extend(joined.map(|run| (run.first(), run)));
        self.gathered.clear();
    }

    /// Removes every entry from `from` on.
    pub(super) fn truncate(&mut self, from: LogIndex) {
        if let Some(last) = self.last()
            && last >= from
        {
            self.cut_out(from, last);
        }
    }

    /// Removes every entry up to and including `through`.
    pub(super) fn compact(&mut self, through: LogIndex) {
        let first = self.all().next().map(Entries::first);
        if let Some(first) = first.filter(|first| *first <= through) {
            self.cut_out(first, through);
        }
    }

    /// Removes the entries from `first` to `last`, both included.
    fn cut_out(&mut self, first: LogIndex, last: LogIndex) {
        self.join_gathered();
        let straddling = self.runs.range(..first).next_back();
        if let Some((_, run)) = straddling
            && run.last() >= first
        {
            let run = run.clone();
            self.replace(run.through(first.previous()));
            if run.last() > last {
                self.replace(run.after(last));
            }
        }
        while let Some((&key, run)) = self.runs.range(first..=last).next() {
            let rest = (run.last() > last).then(|| run.after(last));
            self.remove(key);
            if let Some(rest) = rest {
                self.replace(rest);
            }
        }
    }

    /// Inserts a run at indexes that are free, and joins it with neighbours that are not longer
    /// than itself. Every join at least doubles the length of the shorter run, so an entry is
    /// copied at most log2([`FULL`]) times, and gaps that are filled entry by entry still leave few
    /// runs.
    fn insert(&mut self, mut run: Entries) {
        while let Some((&key, before)) = self.runs.range(..run.first()).next_back()
            && before.len() <= run.len()
            && let Some(joined) = joined(before, &run)
        {
            self.remove(key);
            run = joined;
        }
        while let Some((&key, after)) = self.runs.range(run.last().next()..).next()
            && after.len() <= run.len()
            && let Some(joined) = joined(&run, after)
        {
            self.remove(key);
            run = joined;
        }
        self.replace(run);
    }

    fn replace(&mut self, run: Entries) {
        self.remove(run.first());
        self.add(run);
    }

    fn add(&mut self, run: Entries) {
        self.len += run.len() as u64;
        self.weight += run.weight();
        self.runs.insert(run.first(), run);
    }

    fn remove(&mut self, key: LogIndex) {
        if let Some(run) = self.runs.remove(&key) {
            self.len -= run.len() as u64;
            self.weight -= run.weight();
        }
    }

    /// Returns the entries after `after`, up to and including `through` or up to the first gap.
    /// They weigh at most `max_bytes`, but there is at least one. Returns `None` if the first of
    /// them is missing.
    pub(super) fn load(
        &self,
        after: LogIndex,
        through: LogIndex,
        max_bytes: usize,
    ) -> Option<Vec<Entries>> {
        let mut next = after.next();
        let mut left = max_bytes;
        let mut parts = Vec::new();
        while next <= through
            && let Some(run) = self.run_at(next)
            && run.contains(next)
        {
            let wanted = run.through(through);
            let part = wanted.within(next, left);
            if !parts.is_empty() && part.weight() > left {
                break;
            }
            let complete = part.last() == wanted.last();
            next = part.last().next();
            left = left.saturating_sub(part.weight());
            parts.push(part);
            if !complete {
                break;
            }
        }
        (!parts.is_empty()).then(|| join_short(&parts).collect())
    }

    /// Returns the last entries that weigh at most `bytes`, without regard to gaps.
    pub(super) fn tail(&self, bytes: usize) -> Vec<Entries> {
        let mut left = bytes;
        let mut tail = Vec::new();
        for run in self.all().rev() {
            let fits = fitting_end(run, left);
            let complete = fits.len() == run.len();
            left -= fits.weight();
            if !fits.is_empty() {
                tail.push(fits);
            }
            if !complete {
                break;
            }
        }
        tail.reverse();
        tail
    }

    /// Returns the log as runs of one term each, without contents.
    pub(super) fn term_runs(&self) -> Vec<Run> {
        let mut runs: Vec<Run> = Vec::new();
        for run in self.all() {
            match runs.last_mut() {
                Some(end) if end.stamp == run.stamp() && end.last.next() == run.first() => {
                    end.last = run.last();
                }
                _ => runs.push(Run {
                    first: run.first(),
                    last: run.last(),
                    stamp: run.stamp(),
                }),
            }
        }
        runs
    }

    /// Returns the configuration entries, in order.
    pub(super) fn configs(&self) -> Vec<(LogIndex, bytes::Bytes)> {
        self.iter()
            .filter(|(_, _, entry)| entry.kind == EntryKind::Config)
            .map(|(index, _, entry)| (index, entry.payload.clone()))
            .collect()
    }
}

/// Returns the end of `run` that weighs at most `bytes`.
fn fitting_end(run: &Entries, bytes: usize) -> Entries {
    if run.weight() <= bytes {
        return run.clone();
    }
    let mut total = 0;
    let fits = run.as_slice().iter().rev().take_while(|entry| {
        total += entry.weight();
        total <= bytes
    });
    let count = fits.count() as u64;
    run.after(LogIndex(run.last().0 - count))
}

/// Joins two runs if they are adjacent, have the same term and are short enough.
fn joined(one: &Entries, other: &Entries) -> Option<Entries> {
    let fits = one.len() + other.len() <= FULL && one.last().next() == other.first();
    if !fits || one.stamp() != other.stamp() {
        return None;
    }
    Entries::join(&[one.clone(), other.clone()])
}

/// Joins short adjacent runs, because a leader sends one run per message.
fn join_short(mut parts: &[Entries]) -> impl Iterator<Item = Entries> {
    core::iter::from_fn(move || {
        let mut len = parts.first()?.len();
        let continues = parts.array_windows().take_while(|[one, next]| {
            len += next.len();
            len <= FULL && one.stamp() == next.stamp() && one.last().next() == next.first()
        });
        let count = 1 + continues.count();
        Entries::join(parts.split_off(..count)?)
    })
}

/// Compares the contents, however they are divided into runs.
impl PartialEq for Slots {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.weight == other.weight && self.iter().eq(other.iter())
    }
}

impl Eq for Slots {}

impl Hash for Slots {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len.hash(state);
        self.iter().for_each(|item| item.hash(state));
    }
}
