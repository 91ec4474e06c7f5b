//! Quotas.
//!
//! Clients give `/a` a quota by creating `zookeeper_limits` and `zookeeper_stats` below
//! `/zookeeper/quota/a`. The tree keeps the usage of `/a` in the data of the second node, without a
//! new version or an event. So snapshots contain it, and all replicas agree on it. As in ZooKeeper,
//! a write counts only for the nearest quota above it.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::node::Node;
use super::nodes::{Action, Change, Edit, Nodes};
use super::path;
use super::record::Fields;
use super::walk::Walk;

/// The two nodes of a quota.
pub(super) struct Quota<'a> {
    subject: &'a str,
    limits: &'a Node,
    stats: &'a Node,
}

/// A number of nodes and the length of their data, or a change of both.
#[derive(Clone, Copy, Default)]
pub(super) struct Usage {
    count: i64,
    bytes: i64,
}

/// A subtree that is larger than its quota allows.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ExceededQuota {
    /// The top of the subtree.
    pub path: String,
    /// The text of `zookeeper_limits`, such as `count=10,bytes=-1`.
    pub limits: String,
    /// The text of `zookeeper_stats`, such as `count=11,bytes=80`.
    pub usage: String,
}

/// Applies `edit`, and counts it for its quota. `keep` gets the edits that revert both.
pub(super) fn apply<'a>(
    nodes: &mut Nodes,
    edit: Edit<'a>,
    changes: &mut Vec<Change>,
    mut keep: impl FnMut(Edit<'a>),
) {
    let usage = usage_after(nodes, &edit);
    keep(nodes.apply(edit, changes));
    if let Some((stats_path, usage)) = usage {
        keep(store(nodes, stats_path, usage));
    }
}

/// Returns the quota for which a write of `path` counts.
pub(super) fn find<'a>(nodes: &'a Nodes, path: &'a str) -> Option<Quota<'a>> {
    if nodes.indexes.quotas == 0 || path::is_internal(path) {
        return None;
    }
    let mut directory = &nodes.built_in(path::QUOTA).directory;
    let mut len = 0;
    let mut nearest = None;
    for name in path::names(path)? {
        let Some(child) = directory.children.get(name) else {
            break;
        };
        directory = &child.directory;
        len += 1 + name.len();
        if let Some(limits) = directory.children.get(path::LIMITS.as_bytes()) {
            let subject = &path[..len];
            let stats = directory.children.get(path::STATS.as_bytes());
            nearest = stats.map(|stats| Quota {
                subject,
                limits,
                stats,
            });
        }
    }
    nearest
}

pub(super) fn exceeded(nodes: &Nodes) -> Vec<ExceededQuota> {
    let text = |node: &Node| String::from_utf8_lossy(node.data()).into_owned();
    let report = |(path, _): (String, Node)| {
        let subject = path::quota_subject(&path, path::LIMITS)?;
        let quota = find(nodes, subject)?;
        quota.is_exceeded().then(|| ExceededQuota {
            path: subject.into(),
            limits: text(quota.limits),
            usage: text(quota.stats),
        })
    };
    walk(nodes, path::QUOTA).filter_map(report).collect()
}

/// Counts the usage of every quota again. ZooKeeper does not log it.
pub(super) fn recount(nodes: &mut Nodes) {
    for (path, _) in walk(nodes, path::QUOTA) {
        if let Some(usage) = count(nodes, &path) {
            store(nodes, path, usage);
        }
    }
}

/// Returns the path of the statistics that `edit` changes, and their new value.
fn usage_after(nodes: &Nodes, edit @ Edit { path, action }: &Edit<'_>) -> Option<(String, Usage)> {
    if is_costly(edit) {
        return Some((String::from(&**path), count(nodes, path)?));
    }
    let quota = find(nodes, path)?;
    let old = nodes.root.find(path).map(Node::data).unwrap_or_default();
    let growth = match action {
        Action::Insert(node, _) => Usage::of(node.data()),
        Action::Remove(_) => Usage {
            count: -1,
            ..Usage::between(old, &[])
        },
        Action::SetData(node) => Usage::between(old, node.data()),
        Action::Replace(_) => return None,
    };
    let stats_path = format!("{}{}/{}", path::QUOTA, quota.subject, path::STATS);
    Some((stats_path, quota.usage().plus(growth)))
}

/// Visits the subtree of a quota, if `stats_path` is the path of its statistics.
fn count(nodes: &Nodes, stats_path: &str) -> Option<Usage> {
    let subject = path::quota_subject(stats_path, path::STATS)?;
    // All replicas wait for this loop, so it does not build the paths as a `Walk` would.
    let mut pending = Vec::from_iter(nodes.root.find(subject));
    let mut usage = Usage::default();
    while let Some(node) = pending.pop() {
        usage = usage.plus(Usage::of(node.data()));
        pending.extend(node.directory.children.iter_from(&[]));
    }
    Some(usage)
}

/// Returns whether [`apply`] visits a whole subtree for `edit`.
pub(super) fn is_costly(Edit { path, action }: &Edit<'_>) -> bool {
    matches!(action, Action::Insert(..)) && path::quota_subject(path, path::STATS).is_some()
}

/// Sets the data of existing statistics, and returns the edit that reverts this.
fn store(nodes: &mut Nodes, stats_path: String, usage: Usage) -> Edit<'static> {
    let text = format!("count={},bytes={}", usage.count, usage.bytes);
    let old = nodes
        .find(&stats_path)
        .expect("the caller has found the node");
    let data = Some(text.as_bytes());
    let node = old.with(&Fields {
        data,
        ..old.record.fields()
    });
    nodes.apply(
        Edit::new(stats_path, Action::Replace(node)),
        &mut Vec::new(),
    )
}

fn walk(nodes: &Nodes, path: &str) -> Walk {
    Walk::new(path, nodes.root.find(path))
}

impl Quota<'_> {
    /// Returns whether `growth` changes a number and leaves it above its hard limit. As in
    /// ZooKeeper, that includes shorter data in a subtree that remains too large.
    pub(super) fn refuses(&self, growth: Usage) -> bool {
        let after = self.usage().plus(growth);
        (growth.count != 0 && self.is_above("countHardLimit", after.count))
            || (growth.bytes != 0 && self.is_above("byteHardLimit", after.bytes))
    }

    fn is_exceeded(&self) -> bool {
        let Usage { count, bytes } = self.usage();
        self.is_above("count", count)
            || self.is_above("bytes", bytes)
            || self.is_above("countHardLimit", count)
            || self.is_above("byteHardLimit", bytes)
    }

    fn is_above(&self, key: &str, used: i64) -> bool {
        number(self.limits, key).is_some_and(|limit| (0..used).contains(&limit))
    }

    fn usage(&self) -> Usage {
        Usage {
            count: number(self.stats, "count").unwrap_or(0),
            bytes: number(self.stats, "bytes").unwrap_or(0),
        }
    }
}

/// Reads a number from a text like `count=-1,bytes=9=;countHardLimit=5`, with that stray `=`.
fn number(node: &Node, key: &str) -> Option<i64> {
    let mut pairs = str::from_utf8(node.data()).ok()?.split([',', ';']);
    let value = pairs.find_map(|pair| pair.strip_prefix(key)?.strip_prefix('='))?;
    value.trim_end_matches('=').parse().ok()
}

impl Usage {
    /// Returns the usage of one node.
    pub(super) const fn of(data: &[u8]) -> Self {
        let bytes = data.len() as i64;
        Self { count: 1, bytes }
    }

    /// Returns the growth by a setData.
    pub(super) const fn between(old: &[u8], new: &[u8]) -> Self {
        let bytes = new.len() as i64 - old.len() as i64;
        Self { count: 0, bytes }
    }

    /// Saturates, because a client may write any number into the statistics.
    const fn plus(self, other: Self) -> Self {
        Self {
            count: self.count.saturating_add(other.count),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }
}
