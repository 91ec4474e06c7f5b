//! Ranges of keys that are known to have no row.
//!
//! The engine keeps the keys of removed rows until a compaction, and a range steps over each of them.
//! Without gaps, taking the first row of a queue would cost as much as all rows that were taken before.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use fjall::Slice;

use super::merge::Row;
use crate::runtime::lock;

/// The most gaps. Each commit copies them.
const GAPS: usize = 64;

/// The time of a search from which its gap is worth keeping. No result depends on it.
const SLOW: Duration = Duration::from_micros(if cfg!(debug_assertions) { 0 } else { 50 });

/// The gaps in the rows of one commit, each from the start of a range. The latest comes last.
#[derive(Clone, Default)]
pub(super) struct Gaps(Arc<Mutex<Vec<Range<Slice>>>>);

impl Gaps {
    /// Returns the gaps of the next commit, which has these writes.
    pub(super) fn after(&self, writes: &BTreeMap<Vec<u8>, Option<Slice>>) -> Self {
        let mut gaps = lock(&self.0).clone();
        for gap in &mut gaps {
            let mut within = writes.range(gap.start.to_vec()..gap.end.to_vec());
            if let Some((key, _)) = within.find(|(_, value)| value.is_some()) {
                gap.end = key.into();
            }
        }
        Self(Arc::new(Mutex::new(gaps)))
    }

    /// Returns the rows of a range. `read` gets that range without a gap at its start.
    pub(super) fn skip<I>(
        &self,
        keys: Range<Vec<u8>>,
        read: impl FnOnce(Range<Vec<u8>>) -> I,
    ) -> Rows<I> {
        let known = lock(&self.0)
            .iter()
            .find(|gap| *gap.start == *keys.start)
            .cloned();
        let start = known.as_ref().map_or(&keys.start[..], |gap| &gap.end[..]);
        Rows {
            rows: read(start.min(&keys.end[..]).into()..keys.end.clone()),
            untouched: Some((self.clone(), keys)),
        }
    }

    fn add(&self, gap: Range<Slice>) {
        let gaps = &mut *lock(&self.0);
        gaps.retain(|it| it.start != gap.start);
        gaps.push(gap);
        gaps.drain(..gaps.len().saturating_sub(GAPS));
    }
}

/// The rows of a range, which take note of the gap before the first one.
pub(super) struct Rows<I> {
    rows: I,
    /// The range, until a row is taken from either end.
    untouched: Option<(Gaps, Range<Vec<u8>>)>,
}

impl<E, I: Iterator<Item = Result<Row, E>>> Iterator for Rows<I> {
    type Item = I::Item;

    fn next(&mut self) -> Option<I::Item> {
        let Some((gaps, keys)) = self.untouched.take() else {
            return self.rows.next();
        };
        let began = Instant::now();
        let first = self.rows.next().transpose();
        if let (Ok(row), true) = (&first, began.elapsed() >= SLOW) {
            // A copy keeps no block of the engine in memory.
            let end = row.as_ref().map_or(&keys.end[..], |(key, _)| &key[..]);
            gaps.add(keys.start.into()..end.into());
        }
        first.transpose()
    }
}

impl<E, I: DoubleEndedIterator<Item = Result<Row, E>>> DoubleEndedIterator for Rows<I> {
    fn next_back(&mut self) -> Option<I::Item> {
        self.untouched = None;
        self.rows.next_back()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes a first row with this key, and returns the key at which the search has begun.
    fn search(gaps: &Gaps, first: u8) -> u8 {
        let mut start = 0;
        let rows = gaps.skip(vec![0]..vec![9], |keys| {
            start = keys.start[0];
            std::iter::once_with(|| {
                std::thread::sleep(SLOW);
                Ok::<Row, ()>((vec![first].into(), Slice::empty()))
            })
        });
        assert_eq!(rows.count(), 1);
        start
    }

    #[test]
    fn a_search_begins_at_the_former_first_row_unless_an_earlier_one_is_inserted() {
        let gaps = Gaps::default();
        assert_eq!(search(&gaps, 5), 0);
        let removed = gaps.after(&[(vec![2], None), (vec![5], None)].into());
        assert_eq!(search(&removed, 6), 5);
        let inserted = removed.after(&[(vec![3], Some(Slice::empty()))].into());
        assert_eq!([search(&inserted, 3), search(&gaps, 5)], [3, 5]);
    }
}
