//! The indexes that answer questions about the whole tree without a walk through it.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::acl_table::AclTable;
use super::map::Map;
use super::node::Node;
use super::path;
use super::record::{Fields, Kind};
use crate::wire::SessionId;

/// Everything that is derived from the nodes. Snapshots do not contain it.
#[derive(Clone, Default)]
pub(super) struct Indexes {
    pub(super) acls: AclTable,
    /// The ephemeral nodes, by their session.
    pub(super) ephemerals: PathIndex,
    /// The containers and TTL nodes that a sweep may delete, by the time from which it may.
    pub(super) sweeps: PathIndex,
    /// The total length of all paths and data.
    pub(super) size_bytes: u64,
    /// The number of nodes with the limits of a quota. While it is 0, writes look for none.
    pub(super) quotas: u64,
}

impl Indexes {
    pub(super) fn add(&mut self, path: &str, node: &Node) {
        let fields = node.record.fields();
        self.acls.retain(&node.directory);
        self.size_bytes += size_bytes(path, &fields);
        self.quotas += u64::from(path::quota_subject(path, path::LIMITS).is_some());
        if let Kind::Ephemeral(SessionId(owner)) = fields.kind {
            self.ephemerals.insert(owner, path);
        }
        self.schedule(path, node);
    }

    pub(super) fn remove(&mut self, path: &str, node: &Node) {
        let fields = node.record.fields();
        self.acls.release(&node.directory.acl);
        self.size_bytes -= size_bytes(path, &fields);
        self.quotas -= u64::from(path::quota_subject(path, path::LIMITS).is_some());
        if let Kind::Ephemeral(SessionId(owner)) = fields.kind {
            self.ephemerals.remove(owner, path);
        }
        self.unschedule(path, node);
    }

    /// Follows a change of a node's data or ACL. Its owner stays the same.
    pub(super) fn replace(&mut self, path: &str, old: &Node, new: &Node) {
        if !Arc::ptr_eq(&old.directory.acl, &new.directory.acl) {
            self.acls.retain(&new.directory);
            self.acls.release(&old.directory.acl);
        }
        self.size_bytes += size_bytes(path, &new.record.fields());
        self.size_bytes -= size_bytes(path, &old.record.fields());
        self.unschedule(path, old);
        self.schedule(path, new);
    }

    /// Enters a node into `sweeps` if it belongs there. Call it after a change of its children.
    pub(super) fn schedule(&mut self, path: &str, node: &Node) {
        if let Some(due) = due(node) {
            self.sweeps.insert(due, path);
        }
    }

    /// Reverts `schedule`. Call it before a change of the node's children.
    pub(super) fn unschedule(&mut self, path: &str, node: &Node) {
        if let Some(due) = due(node) {
            self.sweeps.remove(due, path);
        }
    }
}

fn size_bytes(path: &str, fields: &Fields<'_>) -> u64 {
    (path.len() + fields.data.map_or(0, <[u8]>::len)) as u64
}

/// Returns the time from which a sweep may delete a node, in milliseconds since 1970.
fn due(node: &Node) -> Option<i64> {
    if node.has_children() {
        return None;
    }
    let fields = node.record.fields();
    match fields.kind {
        Kind::Persistent | Kind::Ephemeral(_) => None,
        // A new container stays until it has had a child. Then it is due whatever the clock says.
        Kind::Container => (node.directory.history.creates > 0).then_some(0),
        // The age must exceed the TTL.
        Kind::Ttl { ttl_ms } => Some(fields.mtime.saturating_add(ttl_ms).saturating_add(1).max(0)),
    }
}

/// An ordered set of pairs of a number and a path. Negative numbers come last.
#[derive(Clone, Default)]
pub(super) struct PathIndex(Map<Arc<[u8]>>);

impl PathIndex {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the pairs from `(number, path)` on.
    pub(super) fn iter_from(
        &self,
        number: i64,
        path: &str,
    ) -> impl Iterator<Item = (i64, &str)> + use<'_> {
        self.0.iter_from(&key(number, path)).map(|key| {
            let (number, path) = key.split_first_chunk().expect("a key begins with a number");
            let path = str::from_utf8(path).expect("a key ends with a path");
            (i64::from_be_bytes(*number), path)
        })
    }

    fn insert(&mut self, number: i64, path: &str) {
        self.0.insert(key(number, path).into());
    }

    fn remove(&mut self, number: i64, path: &str) {
        let removed = self.0.remove(&key(number, path));
        assert!(removed.is_some(), "the index follows each change of a node");
    }
}

fn key(number: i64, path: &str) -> Vec<u8> {
    [&number.to_be_bytes(), path.as_bytes()].concat()
}
