//! The folders at the top of the tree.

use crate::Tree;

const ALGORITHMS: &[&str] = &[
    "raft", "paxos", "zab", "quorum", "hashring", "lock", "commit",
];

/// The other top-level folders that have packages.
const GROUPS: &[&str] = &[
    "adapters",
    "leaderless",
    "base",
    "servers",
    "examples",
    "bench",
    "dev",
];

/// A visitor sees the seven algorithms, and few folders beside them.
pub(crate) fn known(tree: &Tree) -> Vec<String> {
    tree.files("", "/Cargo.toml")
        .filter_map(|(path, _)| path.split('/').next())
        .filter(|top| !ALGORITHMS.contains(top) && !GROUPS.contains(top))
        .map(|top| format!("{top}/ belongs in one of {GROUPS:?}"))
        .collect()
}
