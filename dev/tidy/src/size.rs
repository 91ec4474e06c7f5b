//! The size and shape of the whole tree.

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

/// The most lines of Rust, tests included.
const LINES: usize = 394_000;

/// The most words of Markdown.
const WORDS: usize = 95_000;

/// A visitor sees the seven algorithms, and few folders beside them.
pub(crate) fn folders(tree: &Tree) -> Vec<String> {
    tree.files("", "/Cargo.toml")
        .filter_map(|(path, _)| path.split('/').next())
        .filter(|top| !ALGORITHMS.contains(top) && !GROUPS.contains(top))
        .map(|top| format!("{top}/ belongs in one of {GROUPS:?}"))
        .collect()
}

/// A change that needs room makes it first.
pub(crate) fn totals(tree: &Tree) -> Vec<String> {
    let texts = |ending| tree.files("", ending).map(|(_, text)| text);
    let lines = texts(".rs").flat_map(str::lines).count();
    let words = texts(".md").flat_map(str::split_whitespace).count();

    let mut complaints = Vec::new();
    if lines > LINES {
        complaints.push(format!("{lines} lines of Rust, the limit is {LINES}"));
    }
    if words > WORDS {
        complaints.push(format!("{words} words of Markdown, the limit is {WORDS}"));
    }
    complaints
}
