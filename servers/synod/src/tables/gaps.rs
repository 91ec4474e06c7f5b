//! Ranges of keys that are known to have no row.
//!
//! The engine keeps the keys of removed rows until a compaction, and a range steps over each of them.
//! Without gaps, taking the first row of a queue would cost as much as all rows that were taken before.

use std::cmp;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use fjall::Slice;

use super::merge::{End, Row};
use crate::runtime::lock;

/// The most gaps. Each commit copies them.
const GAPS: usize = 64;

/// The time of a search from which its gap is worth keeping. No result depends on it.
const SLOW: Duration = Duration::from_micros(if cfg!(debug_assertions) { 0 } else { 50 });

/// The gaps in the rows of one commit. The latest comes last.
#[derive(Clone, Default)]
pub(super) struct Gaps(Arc<Mutex<Vec<Gap>>>);

/// The keys between one end of a range and its nearest row.
#[derive(Clone)]
struct Gap {
    side: End,
    keys: Range<Slice>,
}

impl Gaps {
    /// Returns the gaps of the next commit, which has these writes.
    pub(super) fn after(&self, writes: &BTreeMap<Vec<u8>, Option<Slice>>) -> Self {
        let mut gaps = lock(&self.0).clone();
        for gap in &mut gaps {
            let within = writes.range(gap.keys.start.to_vec()..gap.keys.end.to_vec());
            let mut inserted = within.filter(|(_, value)| value.is_some());
            if let Some((key, _)) = gap.side.take(&mut inserted) {
                gap.stop_at(key);
            }
        }
        Self(Arc::new(Mutex::new(gaps)))
    }

    /// Returns the rows of a range. `read` gets that range without the gaps at its ends.
    pub(super) fn skip<I>(
        &self,
        keys: Range<Vec<u8>>,
        read: impl FnOnce(Range<Vec<u8>>) -> I,
    ) -> Rows<I> {
        let mut rest = keys.clone();
        for gap in lock(&self.0).iter().filter(|gap| gap.borders(&keys)) {
            match gap.side {
                End::Front => rest.start = cmp::min(&*gap.keys.end, &*rest.end).into(),
                End::Back => rest.end = cmp::max(&*gap.keys.start, &*rest.start).into(),
            }
        }
        Rows {
            rows: read(rest),
            untouched: Some((self.clone(), keys)),
        }
    }

    fn add(&self, side: End, keys: Range<Vec<u8>>, nearest: Option<&Row>) {
        let gaps = &mut *lock(&self.0);
        gaps.retain(|gap| gap.side != side || !gap.borders(&keys));
        let keys = keys.start.into()..keys.end.into();
        let mut gap = Gap { side, keys };
        if let Some((key, _)) = nearest {
            gap.stop_at(key);
        }
        gaps.push(gap);
        gaps.drain(..gaps.len().saturating_sub(GAPS));
    }
}

impl Gap {
    fn borders(&self, range: &Range<Vec<u8>>) -> bool {
        match self.side {
            End::Front => *self.keys.start == *range.start,
            End::Back => *self.keys.end == *range.end,
        }
    }

    /// Excludes the key of a row and all beyond it. A copy keeps no block of the engine in memory.
    fn stop_at(&mut self, key: &[u8]) {
        match self.side {
            End::Front => self.keys.end = key.into(),
            End::Back => self.keys.start = [key, &[0]].concat().into(),
        }
    }
}

/// The rows of a range, which take note of the gap before the first one that is taken.
pub(super) struct Rows<I> {
    rows: I,
    /// The range, until a row is taken from either end.
    untouched: Option<(Gaps, Range<Vec<u8>>)>,
}

impl<E, I: DoubleEndedIterator<Item = Result<Row, E>>> Rows<I> {
    fn next_from(&mut self, side: End) -> Option<I::Item> {
        let Some((gaps, keys)) = self.untouched.take() else {
            return side.take(&mut self.rows);
        };
        let began = Instant::now();
        let nearest = side.take(&mut self.rows).transpose();
        if let (Ok(row), true) = (&nearest, began.elapsed() >= SLOW) {
            gaps.add(side, keys, row.as_ref());
        }
        nearest.transpose()
    }
}

impl<E, I: DoubleEndedIterator<Item = Result<Row, E>>> Iterator for Rows<I> {
    type Item = I::Item;

    fn next(&mut self) -> Option<I::Item> {
        self.next_from(End::Front)
    }
}

impl<E, I: DoubleEndedIterator<Item = Result<Row, E>>> DoubleEndedIterator for Rows<I> {
    fn next_back(&mut self) -> Option<I::Item> {
        self.next_from(End::Back)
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

    #[test]
    fn a_search_from_the_back_begins_at_the_former_last_row_unless_a_later_one_is_inserted() {
        let search = |gaps: &Gaps, last: u8| {
            let mut end = Vec::new();
            let mut rows = gaps.skip(vec![0]..vec![9], |keys| {
                end = keys.end;
                std::iter::once_with(|| {
                    std::thread::sleep(SLOW);
                    Ok::<Row, ()>((vec![last].into(), Slice::empty()))
                })
            });
            assert!(rows.next_back().is_some());
            end
        };
        let gaps = Gaps::default();
        assert_eq!(search(&gaps, 5), [9]);
        let removed = gaps.after(&[(vec![5], None), (vec![7], None)].into());
        assert_eq!(search(&removed, 4), [5, 0]);
        let rows = [6, 7].map(|key| (vec![key], Some(Slice::empty())));
        assert_eq!(search(&removed.after(&rows.into()), 7), [7, 0]);
    }
}
