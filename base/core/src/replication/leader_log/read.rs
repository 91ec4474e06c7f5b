//! Reads of the entries that are in memory.

use super::LeaderLog;
use crate::machine::LogIndex;
use crate::replicated_log::Entries;

impl LeaderLog {
    /// Returns sealed entries of one term from `from` on, at most `limit` bytes but at least one
    /// entry. Returns `None` if the first entry is on disk only.
    #[inline(always)]
    #[must_use]
    pub fn read(&self, from: LogIndex, through: LogIndex, limit: usize) -> Option<Entries> {
        let parts;
        let entries = if let Some(run) = self.runs.back()
            && run.first() == from
            && from > self.base.index
            && run.last() <= through
            && run.weight() <= limit
        {
            // Most calls ask for exactly the run that was sealed last.
            run
        } else {
            parts = self.read_parts(from, through, limit)?;
            &parts
        };
        // With one clone for both cases, the result is built where the caller needs it.
        Some(entries.clone())
    }

    /// Reads entries that are a part of a run, or several runs.
    fn read_parts(&self, from: LogIndex, through: LogIndex, limit: usize) -> Option<Entries> {
        let (position, run) = self.find(from)?;
        let mut part = run.within(from, limit);
        if part.last() > through {
            part = part.through(through);
        }
        let follows = self.runs.get(position + 1);
        if part.last() < run.last()
            || part.last() >= through
            || follows.is_none_or(|next| next.stamp() != part.stamp())
        {
            return Some(part);
        }
        self.join(part, position, through, limit)
    }

    /// Adds the following small runs of the same term, so that a follower gets them in one message.
    fn join(
        &self,
        head: Entries,
        position: usize,
        through: LogIndex,
        limit: usize,
    ) -> Option<Entries> {
        let mut room = limit.saturating_sub(head.weight());
        let stamp = head.stamp();
        let mut parts = alloc::vec![head];
        for run in self.runs.range(position + 1..) {
            if run.stamp() != stamp || run.first() > through || run.weight() > room {
                break;
            }
            room -= run.weight();
            parts.push(run.through(through));
        }
        Entries::join(&parts)
    }

    /// Returns the run with `index`, and its position in `runs`.
    #[inline(always)]
    fn find(&self, index: LogIndex) -> Option<(usize, &Entries)> {
        // A run may start before the base.
        if index <= self.base.index {
            return None;
        }
        // Most calls ask for the last runs.
        for age in [1, 2, 3] {
            let position = self.runs.len().checked_sub(age)?;
            let run = &self.runs[position];
            if run.contains(index) {
                return Some((position, run));
            }
        }
        self.search(index)
            .map(|position| (position, &self.runs[position]))
    }

    #[inline(never)]
    fn search(&self, index: LogIndex) -> Option<usize> {
        let position = self.runs.partition_point(|run| run.last() < index);
        self.runs
            .get(position)
            .is_some_and(|run| run.contains(index))
            .then_some(position)
    }

    /// Returns the run that contains `index`, from there on, without joining further runs.
    #[must_use]
    pub fn chunk_from(&self, index: LogIndex) -> Option<Entries> {
        self.chunk_at(index).map(|run| run.after(index.previous()))
    }

    /// Returns the run that contains `index`.
    #[inline]
    pub(crate) fn chunk_at(&self, index: LogIndex) -> Option<&Entries> {
        self.find(index).map(|(_, run)| run)
    }
}
