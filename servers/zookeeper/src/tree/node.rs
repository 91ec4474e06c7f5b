//! A node and its children.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;

use bytes::Bytes;

use super::map::{Keyed, Map};
use super::path;
use super::record::{Fields, Kind, Record};
use crate::wire::{Acl, SessionId, Stat, Zxid};

/// A node with everything below it. A clone shares both parts.
#[derive(Clone)]
pub(crate) struct Node {
    pub(super) record: Record,
    pub(super) directory: Arc<Directory>,
}

/// The ACL and the children of a node.
///
/// Most nodes never have a child. All such nodes with the same ACL share one *blank* directory, so
/// their record is their only allocation. Copy on write gives a node a directory of its own when
/// it gets its first child.
#[derive(Clone)]
pub(super) struct Directory {
    pub(super) acl: Arc<AclList>,
    pub(super) history: History,
    pub(super) children: Map<Node>,
    /// The number of nodes below this one, so that counting them visits none.
    pub(super) descendants: u64,
}

/// An access control list, which all nodes with the same entries share.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct AclList {
    pub(super) entries: Vec<Acl>,
    /// The entries in jute, by which lists are looked up.
    pub(super) encoded: Bytes,
}

/// The changes of a node's set of children.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct History {
    /// The number of children that were ever created, which is the next sequence number.
    pub(super) creates: u64,
    /// The last create or delete of a child. In the default history, `czxid` stands for it.
    pub(super) pzxid: Zxid,
}

impl Node {
    pub(super) fn name(&self) -> &str {
        str::from_utf8(self.record.name()).expect("names come from valid paths")
    }

    pub(crate) fn acl(&self) -> &[Acl] {
        &self.directory.acl.entries
    }

    pub(super) fn has_children(&self) -> bool {
        !self.directory.children.is_empty()
    }

    pub(super) fn stat(&self) -> Stat {
        let fields = self.record.fields();
        let history @ History { creates, pzxid } = self.directory.history;
        let num_children = self.directory.children.len() as i32;
        Stat {
            czxid: fields.czxid,
            mzxid: fields.mzxid,
            ctime: fields.ctime,
            mtime: fields.mtime,
            version: fields.version,
            // Each child that is gone was created and deleted. The field wraps around, and is
            // negative for the parents of built-in nodes, both as in ZooKeeper.
            cversion: (creates as i32).wrapping_mul(2).wrapping_sub(num_children),
            aversion: fields.aversion,
            ephemeral_owner: match fields.kind {
                Kind::Ephemeral(owner) => owner,
                Kind::Persistent | Kind::Container | Kind::Ttl { .. } => SessionId(0),
            },
            data_length: fields.data.map_or(0, <[u8]>::len) as i32,
            num_children,
            pzxid: if history == History::default() {
                fields.czxid
            } else {
                pzxid
            },
        }
    }

    pub(super) fn data(&self) -> &[u8] {
        self.record.fields().data.unwrap_or_default()
    }

    pub(crate) fn nullable_data(&self) -> Option<Bytes> {
        self.record.data()
    }

    /// Returns a node with these fields, and with the ACL and the children of `self`.
    pub(super) fn with(&self, fields: &Fields<'_>) -> Self {
        Self {
            record: Record::new(fields),
            directory: Arc::clone(&self.directory),
        }
    }

    /// Returns the node after a setData.
    pub(super) fn with_data(
        &self,
        data: Option<&[u8]>,
        version: i32,
        mzxid: Zxid,
        mtime: i64,
    ) -> Self {
        self.with(&Fields {
            mzxid,
            mtime,
            version,
            data,
            ..self.record.fields()
        })
    }

    /// Returns the node after a setACL, with the ACL of `blank`.
    pub(super) fn with_acl(&self, blank: Arc<Directory>, aversion: i32) -> Self {
        Self {
            record: Record::new(&Fields {
                aversion,
                ..self.record.fields()
            }),
            directory: self.directory.with_acl_of(blank),
        }
    }

    /// Returns the node at `path`, where `self` is the root.
    pub(super) fn find(&self, path: &str) -> Option<&Self> {
        path::names(path)?.try_fold(self, |node, name| node.directory.children.get(name))
    }

    /// Returns the existing node at `path` for a change, and adds `growth` to the number of
    /// descendants of each of its ancestors. Copies the part of the way that clones share.
    pub(super) fn descend(&mut self, path: &str, growth: i64) -> &mut Self {
        let found = path::names(path).and_then(|mut names| {
            names.try_fold(self, |node, name| node.grow(growth).children.get_mut(name))
        });
        found.expect("the caller has found the node")
    }

    /// Returns the directory for a change, and adds `growth` to its number of descendants.
    pub(super) fn grow(&mut self, growth: i64) -> &mut Directory {
        let directory = Arc::make_mut(&mut self.directory);
        directory.descendants = directory.descendants.strict_add_signed(growth);
        directory
    }
}

impl Keyed for Node {
    fn key(&self) -> &[u8] {
        self.record.name()
    }
}

impl Directory {
    pub(super) fn blank(acl: Arc<AclList>) -> Arc<Self> {
        Arc::new(Self {
            acl,
            history: History::default(),
            children: Map::default(),
            descendants: 0,
        })
    }

    pub(super) fn is_blank(&self) -> bool {
        self.history == History::default() && self.children.is_empty()
    }

    /// Returns a directory with the children and the history of `self`, and the ACL of `blank`.
    fn with_acl_of(&self, blank: Arc<Self>) -> Arc<Self> {
        if self.is_blank() {
            return blank;
        }
        let mut directory = self.clone();
        directory.acl = Arc::clone(&blank.acl);
        Arc::new(directory)
    }
}

/// The derived drop would recurse once for each level, and clients choose the depth of the tree.
impl Drop for Directory {
    fn drop(&mut self) {
        let mut pending = Vec::new();
        let mut next = Some(mem::take(&mut self.children));
        while let Some(children) = next {
            children.dismantle(&mut |child| {
                if let Some(mut directory) = Arc::into_inner(child.directory) {
                    pending.push(mem::take(&mut directory.children));
                }
            });
            next = pending.pop();
        }
    }
}
