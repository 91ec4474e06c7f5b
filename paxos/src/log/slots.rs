//! The votes of a node in all slots, and the entries of some of them.
//!
//! ```text
//!  compacted | on disk only    | in memory         | open (leader, not sealed)
//!            ^ base            ^ first chunk       ^                          last
//!            |<------ runs of ballots, with gaps where nothing was accepted ->|
//! ```

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use synod_core::LogIndex;
use synod_core::machine::push_with;
use synod_core::replicated_log::{Entries, Entry, EntryKind, Run, Stamp};
use synod_core::replication::{LocalLog, Recovery};

use super::SlotSet;
use crate::Ballot;

mod cut;
#[cfg(test)]
mod tests;

/// The votes of a node, by slot.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Slots {
    /// The last slot that is compacted away, and the ballot of its vote.
    base: (LogIndex, Ballot),
    /// The ballot of the vote in each slot, as runs in ascending order. Neighbouring runs have different ballots or a
    /// gap between them. Open entries do not belong to them.
    runs: VecDeque<Run>,
    /// The entries in memory, in order and without overlaps. Each chunk lies in one run.
    chunks: VecDeque<Entries>,
    /// The entries that the leader has added since the last chunk. Their slots follow all others.
    open: Vec<Entry>,
    open_weight: usize,
    /// The weight of the chunks, in bytes.
    bytes: usize,
    /// The slots that are durable, of those that are chosen here or accepted in the promised ballot.
    pub(crate) durable: SlotSet,
}

impl Slots {
    pub(crate) fn new(base: (LogIndex, Ballot)) -> Self {
        Self {
            base,
            runs: VecDeque::new(),
            chunks: VecDeque::new(),
            open: Vec::new(),
            open_weight: 0,
            bytes: 0,
            durable: SlotSet::up_to(base.0),
        }
    }

    /// Returns the slots of a restored log: all runs, and the entries at its end.
    pub(crate) fn restore(base: (LogIndex, Ballot), runs: Vec<Run>, tail: Vec<Entries>) -> Self {
        Self {
            runs: runs.into(),
            bytes: tail.iter().map(Entries::weight).sum(),
            chunks: tail.into(),
            ..Self::new(base)
        }
    }

    /// Drops all votes. A snapshot that ends at `base` replaces them, and is not durable yet.
    pub(crate) fn reset(&mut self, base: (LogIndex, Ballot)) {
        let durable = self.durable.clone();
        *self = Self {
            durable,
            ..Self::new(base)
        };
    }

    /// Returns the last slot without the open ones.
    pub(crate) fn sealed(&self) -> LogIndex {
        self.runs.back().map_or(self.base.0, |run| run.last)
    }

    /// Returns the ballot of the vote at `index`, if there is one and it is not compacted.
    pub(crate) fn ballot_at(&self, index: LogIndex) -> Option<Ballot> {
        if index == self.base.0 {
            return Some(self.base.1);
        }
        self.run_of(index).map(|run| Ballot::from(run.stamp))
    }

    fn run_of(&self, index: LogIndex) -> Option<Run> {
        let position = match self.runs.back() {
            // Most calls ask for the last run.
            Some(run) if run.first <= index => self.runs.len() - 1,
            _ => self.runs.partition_point(|run| run.last < index),
        };
        let run = self.runs.get(position).copied();
        run.filter(|run| (run.first..=run.last).contains(&index))
    }

    /// Returns the runs within `first..=last`.
    pub(crate) fn runs_in(
        &self,
        first: LogIndex,
        last: LogIndex,
    ) -> impl Iterator<Item = Run> + '_ {
        let position = self.runs.partition_point(|run| run.last < first);
        let runs = self.runs.range(position..);
        runs.take_while(move |run| run.first <= last)
            .map(move |run| Run {
                first: run.first.max(first),
                last: run.last.min(last),
                stamp: run.stamp,
            })
    }

    /// Returns the first slot after `index` with a vote.
    pub(crate) fn next_held(&self, index: LogIndex) -> Option<LogIndex> {
        let position = self.runs.partition_point(|run| run.last <= index);
        self.runs
            .get(position)
            .map(|run| run.first.max(index.next()))
    }

    /// Returns the last slot that follows `index` without a gap.
    pub(crate) fn gapless_end(&self, index: LogIndex) -> LogIndex {
        let position = self.runs.partition_point(|run| run.last < index);
        let mut end = index;
        for run in self.runs.range(position..) {
            if run.first > end.next() {
                break;
            }
            end = end.max(run.last);
        }
        end
    }

    /// Adds an open entry of the leader after all others; returns its slot.
    #[inline(always)]
    pub(crate) fn open(&mut self, entry: Entry) -> LogIndex {
        self.open_weight += entry.weight();
        self.open.push(entry);
        self.last()
    }

    /// Joins the open entries to one chunk, if there are any.
    #[inline(always)]
    pub(crate) fn seal(&mut self, ballot: Ballot) -> Option<&Entries> {
        if self.open.is_empty() {
            return None;
        }
        let first = self.sealed().next();
        let chunk = Entries::take(first, ballot.stamp(), &mut self.open);
        self.open_weight = 0;
        self.push(chunk);
        self.chunks.back()
    }

    /// Adds entries after all others.
    #[inline(always)]
    fn push(&mut self, entries: Entries) {
        let run = Run {
            first: entries.first(),
            last: entries.last(),
            stamp: entries.stamp(),
        };
        match self.runs.back_mut() {
            Some(back) if back.stamp == run.stamp && back.last.next() == run.first => {
                back.last = run.last;
            }
            _ => self.runs.push_back(run),
        }
        self.bytes += entries.weight();
        push_with(&mut self.chunks, || entries);
    }

    /// Replaces the contents of slots.
    #[inline(always)]
    pub(crate) fn put(&mut self, entries: Entries) {
        debug_assert!(
            self.open.is_empty(),
            "only a leader has open entries, and it puts nothing"
        );
        debug_assert!(
            entries.first() > self.base.0,
            "compacted slots do not change"
        );
        if entries.is_empty() {
            return;
        }
        if entries.first() > self.sealed() {
            return self.push(entries);
        }
        self.replace(entries);
    }

    #[inline(never)]
    fn replace(&mut self, entries: Entries) {
        let (first, last) = (entries.first(), entries.last());
        self.cut_runs(first, last);
        let position = self.runs.partition_point(|run| run.last < first);
        let run = Run {
            first,
            last,
            stamp: entries.stamp(),
        };
        self.runs.insert(position, run);
        self.join_runs(position);
        self.cut_chunks(first, last);
        let position = self.chunks.partition_point(|chunk| chunk.last() < first);
        self.bytes += entries.weight();
        self.chunks.insert(position, entries);
    }

    /// Removes `first..=last` from the runs.
    fn cut_runs(&mut self, first: LogIndex, last: LogIndex) {
        let start = self.runs.partition_point(|run| run.last < first);
        let end = self.runs.partition_point(|run| run.first <= last);
        let mut rest = Vec::new();
        for run in self.runs.drain(start..end) {
            if run.first < first {
                let last = first.previous();
                rest.push(Run { last, ..run });
            }
            if run.last > last {
                let first = last.next();
                rest.push(Run { first, ..run });
            }
        }
        for (k, run) in rest.into_iter().enumerate() {
            self.runs.insert(start + k, run);
        }
    }

    /// Joins the run at `position` with its neighbours, if they have the same ballot and no gap between them.
    fn join_runs(&mut self, position: usize) {
        let one = |a: &Run, b: &Run| a.stamp == b.stamp && a.last.next() == b.first;
        if let (Some(run), Some(next)) = (self.runs.get(position), self.runs.get(position + 1))
            && one(run, next)
        {
            self.runs[position].last = next.last;
            self.runs.remove(position + 1);
        }
        if position > 0 && one(&self.runs[position - 1], &self.runs[position]) {
            self.runs[position - 1].last = self.runs[position].last;
            self.runs.remove(position);
        }
    }

    /// Removes `first..=last` from the chunks.
    fn cut_chunks(&mut self, first: LogIndex, last: LogIndex) {
        let start = self.chunks.partition_point(|chunk| chunk.last() < first);
        let end = self.chunks.partition_point(|chunk| chunk.first() <= last);
        let mut rest = Vec::new();
        for chunk in self.chunks.drain(start..end) {
            self.bytes -= chunk.weight();
            if chunk.first() < first {
                rest.push(chunk.through(first.previous()));
            }
            if chunk.last() > last {
                rest.push(chunk.after(last));
            }
        }
        for (k, chunk) in rest.into_iter().enumerate() {
            self.bytes += chunk.weight();
            self.chunks.insert(start + k, chunk);
        }
    }

    /// Returns the first slot in memory.
    pub(crate) fn first_in_memory(&self) -> Option<LogIndex> {
        self.chunks.front().map(Entries::first)
    }

    #[inline(always)]
    fn find(&self, index: LogIndex) -> Option<(usize, &Entries)> {
        // Most calls ask for one of the last chunks.
        for age in [1, 2, 3] {
            let position = self.chunks.len().checked_sub(age)?;
            let chunk = &self.chunks[position];
            if chunk.contains(index) {
                return Some((position, chunk));
            }
        }
        self.search(index)
            .map(|position| (position, &self.chunks[position]))
    }

    #[inline(never)]
    fn search(&self, index: LogIndex) -> Option<usize> {
        let position = self.chunks.partition_point(|chunk| chunk.last() < index);
        let chunk = self.chunks.get(position)?;
        chunk.contains(index).then_some(position)
    }

    /// Returns the entries in memory from `from` on, without the open ones: at most `limit` bytes of one ballot, but
    /// at least one entry. Returns `None` if the first one is not in memory.
    #[inline(always)]
    pub(crate) fn read(&self, from: LogIndex, through: LogIndex, limit: usize) -> Option<Entries> {
        let parts;
        let entries = if let Some(chunk) = self.chunks.back()
            && chunk.first() == from
            && chunk.last() <= through
            && chunk.weight() <= limit
        {
            // Most calls ask for the whole last chunk.
            chunk
        } else {
            parts = self.read_parts(from, through, limit)?;
            &parts
        };
        // With one clone for both cases, the result is built where the caller needs it.
        Some(entries.clone())
    }

    /// Reads entries that are a part of a chunk, or several chunks.
    #[inline(never)]
    fn read_parts(&self, from: LogIndex, through: LogIndex, limit: usize) -> Option<Entries> {
        let (position, chunk) = self.find(from)?;
        let mut part = chunk.within(from, limit);
        if part.last() > through {
            part = part.through(through);
        }
        if part.last() < chunk.last() {
            return Some(part);
        }
        // Adds small chunks of the same ballot, so that a follower that lacks several of them receives one message.
        let mut room = limit.saturating_sub(part.weight());
        let stamp = part.stamp();
        let mut parts = alloc::vec![part];
        for chunk in self.chunks.range(position + 1..) {
            let follows = parts.last().map(|part| part.last().next()) == Some(chunk.first());
            if chunk.stamp() != stamp
                || !follows
                || chunk.first() > through
                || chunk.weight() > room
            {
                break;
            }
            room -= chunk.weight();
            parts.push(chunk.through(through));
        }
        Entries::join(&parts)
    }

    /// Returns the weight of the entries in `first..=last` that are in memory, without the open ones.
    pub(crate) fn weight(&self, first: LogIndex, last: LogIndex) -> usize {
        match self.chunks.back() {
            Some(chunk) if (chunk.first(), chunk.last()) == (first, last) => chunk.weight(),
            Some(_) | None => self.weigh_parts(first, last),
        }
    }

    #[inline(never)]
    fn weigh_parts(&self, first: LogIndex, last: LogIndex) -> usize {
        let mut total = 0;
        for chunk in self.chunks.iter().rev() {
            if chunk.last() < first {
                break;
            }
            if chunk.first() >= first && chunk.last() <= last {
                total += chunk.weight();
            } else if chunk.first() <= last {
                total += chunk.after(first.previous()).through(last).weight();
            }
        }
        total
    }

    /// Returns the configurations among these entries.
    pub(crate) fn configs(entries: &Entries) -> impl Iterator<Item = (LogIndex, &Entry)> {
        let all = entries.iter();
        all.filter(|(_, entry)| entry.kind == EntryKind::Config)
    }

    /// Checks the invariants of the slots.
    pub(crate) fn check(&self) {
        let mut end = self.base.0;
        let mut stamp = None;
        for run in &self.runs {
            assert!(run.first > end && run.last >= run.first, "runs are apart");
            let one = run.first == end.next() && stamp == Some(run.stamp);
            assert!(!one, "runs that are one are joined");
            (end, stamp) = (run.last, Some(run.stamp));
        }
        let mut end = self.base.0;
        for chunk in &self.chunks {
            assert!(
                !chunk.is_empty() && chunk.first() > end,
                "chunks are in order"
            );
            let run = self.run_of(chunk.first());
            let inside =
                run.is_some_and(|run| run.stamp == chunk.stamp() && chunk.last() <= run.last);
            assert!(inside, "{chunk:?} lies in a run of its ballot, not {run:?}");
            end = chunk.last();
        }
        let bytes = self.chunks.iter().map(Entries::weight).sum::<usize>();
        assert_eq!(self.bytes, bytes, "the weight of the entries in memory");
    }
}

impl LocalLog for Slots {
    const RECOVERY: Recovery = Recovery::Reproposes;

    fn compacted(&self) -> LogIndex {
        self.base.0
    }

    fn durable(&self) -> LogIndex {
        self.durable.through()
    }

    fn stamp_at(&self, index: LogIndex) -> Option<Stamp> {
        self.ballot_at(index).map(Ballot::stamp)
    }

    fn last(&self) -> LogIndex {
        self.sealed().plus(self.open.len() as u64)
    }

    fn bytes(&self) -> usize {
        self.bytes + self.open_weight
    }

    #[inline(always)]
    fn chunk_at(&self, index: LogIndex) -> Option<&Entries> {
        self.find(index).map(|(_, chunk)| chunk)
    }

    fn compact(&mut self, through: LogIndex, stamp: Stamp) {
        self.base = (through, stamp.into());
        while let Some(chunk) = self.chunks.front_mut()
            && chunk.first() <= through
        {
            self.bytes -= chunk.weight();
            if chunk.last() <= through {
                self.chunks.pop_front();
            } else {
                *chunk = chunk.after(through);
                self.bytes += chunk.weight();
                break;
            }
        }
        while let Some(run) = self.runs.front_mut()
            && run.first <= through
        {
            if run.last <= through {
                self.runs.pop_front();
            } else {
                run.first = through.next();
                break;
            }
        }
    }

    fn evict(&mut self, limit: usize, through: LogIndex) {
        while self.bytes > limit
            && let Some(chunk) = self.chunks.front()
            && chunk.last() <= through.min(self.durable.through())
        {
            self.bytes -= chunk.weight();
            self.chunks.pop_front();
        }
    }
}
