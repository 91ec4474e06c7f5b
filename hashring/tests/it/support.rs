//! Nodes, and ranges of hashes.

use synod_hashring::{HashRange, KeyHash, NodeId, Replicas};

pub(crate) fn on(nodes: &[u64]) -> Replicas {
    Replicas::new(nodes.iter().copied().map(NodeId)).unwrap()
}

/// Returns the range from one eighth of all hashes through another.
pub(crate) fn parts(first: usize, last: usize) -> HashRange {
    let (first, last) = (first.min(last) as u64, first.max(last) as u64);
    HashRange::new(KeyHash(first << 61), KeyHash(last << 61 | u64::MAX >> 3)).unwrap()
}
