//! Ranges of keys that are known to have no row.
//!
//! The files keep the keys of removed rows until a compaction, and a range steps over each of them.
//! Without gaps, taking the first row of a queue would cost as much as all rows that were taken before.
//! Gaps change no result, and a node may forget any of them.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::Arc;

use lsm_tree::Slice;

/// The most memory of a set of gaps, which holds about 20,000 with short keys.
const MOST_BYTES: usize = 2 << 20;

/// The memory of a gap in addition to its keys.
const OVERHEAD: usize = 64;

/// A set of gaps that do not touch. A clone is cheap until one of the two changes.
#[derive(Clone, Default)]
pub(super) struct Gaps {
    /// The end of each gap, by its start.
    ends: Arc<BTreeMap<Slice, Slice>>,
    bytes: usize,
}

impl Gaps {
    /// Takes note that `keys` has no row. Returns the whole gap around it.
    pub(super) fn add(&mut self, mut keys: Range<Slice>) -> Range<Slice> {
        while let Some(near) = self.last_from(&keys.end).filter(|it| it.end >= keys.start) {
            if near.start <= keys.start && near.end >= keys.end {
                return near;
            }
            self.remove(&near);
            keys = keys.start.min(near.start)..keys.end.max(near.end);
        }
        self.insert(keys.clone());
        keys
    }

    pub(super) fn covers(&self, keys: &Range<Slice>) -> bool {
        (self.last_from(&keys.start)).is_some_and(|it| it.end >= keys.end)
    }

    /// Takes note that `key` may have a row.
    pub(super) fn cut(&mut self, key: &[u8]) {
        if let Some(gap) = self.last_from(key).filter(|it| *key < *it.end) {
            self.remove(&gap);
            self.insert(gap.start..key.into());
            self.insert([key, &[0]].concat().into()..gap.end);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Range<Slice>> {
        (self.ends.iter()).map(|(start, end)| start.clone()..end.clone())
    }

    /// Returns the last gap that starts at or before `key`.
    fn last_from(&self, key: &[u8]) -> Option<Range<Slice>> {
        let earlier = (Bound::Unbounded, Bound::Included(key));
        let (start, end) = self.ends.range::<[u8], _>(earlier).next_back()?;
        Some(start.clone()..end.clone())
    }

    fn insert(&mut self, gap: Range<Slice>) {
        if self.bytes > MOST_BYTES {
            let forgotten = Vec::from_iter(self.iter().step_by(2));
            forgotten.iter().for_each(|it| self.remove(it));
        }
        if !gap.is_empty() {
            self.bytes += size(&gap);
            Arc::make_mut(&mut self.ends).insert(gap.start, gap.end);
        }
    }

    fn remove(&mut self, gap: &Range<Slice>) {
        self.bytes -= size(gap);
        Arc::make_mut(&mut self.ends).remove(&gap.start);
    }
}

fn size(gap: &Range<Slice>) -> usize {
    OVERHEAD + gap.start.len() + gap.end.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(numbers: Range<u32>) -> Range<Slice> {
        numbers.start.to_be_bytes().into()..numbers.end.to_be_bytes().into()
    }

    #[test]
    fn gaps_that_touch_become_one_and_a_row_splits_them() {
        let mut gaps = Gaps::default();
        gaps.add(keys(1..3));
        gaps.add(keys(5..7));
        gaps.add(keys(8..9));
        let earlier = gaps.clone();
        assert_eq!(gaps.add(keys(3..6)), keys(1..7));
        assert_eq!(gaps.add(keys(2..4)), keys(1..7));

        for key in [0_u32, 4, 7, 9] {
            gaps.cut(&key.to_be_bytes());
        }
        let after = Slice::from([0, 0, 0, 4, 0])..keys(0..7).end;
        assert_eq!(Vec::from_iter(gaps.iter()), [keys(1..4), after, keys(8..9)]);
        assert_eq!(Vec::from_iter(earlier.iter()), [1..3, 5..7, 8..9].map(keys));
    }

    #[test]
    fn the_memory_of_gaps_is_bounded() {
        let mut gaps = Gaps::default();
        for start in (0..200_000).step_by(2) {
            gaps.add(keys(start..start + 1));
        }
        let bytes: usize = gaps.iter().map(|it| size(&it)).sum();
        assert!((MOST_BYTES / 3..MOST_BYTES + 100).contains(&bytes));
    }
}
