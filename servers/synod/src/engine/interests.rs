//! The ranges of keys that watches depend on, and the search for those that contain a key.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::wire::digest;

pub(super) type Keys = Range<Vec<u8>>;

/// The most ranges of one watch. More are replaced by one that covers them.
const RANGES: usize = 256;

/// Each range is filed under the prefix that all its keys share. So a search looks up the prefixes
/// of its key, and its cost does not grow with the ranges elsewhere.
#[derive(Default)]
pub(super) struct Interests {
    /// The hash of a prefix, and the id of a watch.
    filed: BTreeSet<(u64, u64)>,
    /// The lengths of these prefixes, and of former ones.
    lengths: BTreeSet<usize>,
}

impl Interests {
    pub(super) fn add(&mut self, watch: u64, ranges: &[Keys]) {
        for prefix in ranges.iter().map(prefix) {
            self.lengths.insert(prefix.len());
            self.filed.insert((digest(prefix), watch));
        }
    }

    pub(super) fn remove(&mut self, watch: u64, ranges: &[Keys]) {
        for prefix in ranges.iter().map(prefix) {
            self.filed.remove(&(digest(prefix), watch));
        }
        if self.filed.is_empty() {
            self.lengths.clear();
        }
    }

    /// Returns all watches with a range that contains `key`, and perhaps some others.
    pub(super) fn near(&self, key: &[u8]) -> impl Iterator<Item = u64> {
        let hashes = self
            .lengths
            .range(..=key.len())
            .map(|it| digest(&key[..*it]));
        let filed = hashes.flat_map(|hash| self.filed.range((hash, 0)..=(hash, u64::MAX)));
        filed.map(|(_, watch)| *watch)
    }
}

/// Returns at most [`RANGES`] ranges that cover these.
pub(super) fn bounded(ranges: Vec<Keys>) -> Vec<Keys> {
    if ranges.len() <= RANGES {
        return ranges;
    }
    let cover = |a: Keys, b: Keys| a.start.min(b.start)..a.end.max(b.end);
    Vec::from_iter(ranges.into_iter().reduce(cover))
}

fn prefix(Range { start, end }: &Keys) -> &[u8] {
    let shared = start.iter().zip(end).take_while(|(a, b)| a == b).count();
    &start[..shared]
}
