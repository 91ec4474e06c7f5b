//! The nodes of a tree with their indexes, and the edits that keep the two consistent.

use alloc::borrow::Cow;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;

use super::indexes::Indexes;
use super::map::Map;
use super::node::{AclList, History, Node};
use super::path;
use super::record::{Fields, Record};
use crate::wire::{Acl, ErrorCode, EventType, Permissions, Zxid};

/// The contents of a tree.
#[derive(Clone)]
pub(super) struct Nodes {
    pub(super) root: Node,
    pub(super) indexes: Indexes,
}

/// A change of one node that has passed all checks, and so cannot fail.
pub(super) struct Edit<'a> {
    pub(super) path: Cow<'a, str>,
    pub(super) action: Action,
}

impl<'a> Edit<'a> {
    pub(super) fn new(path: impl Into<Cow<'a, str>>, action: Action) -> Self {
        let path = path.into();
        Self { path, action }
    }
}

/// The effect of an [`Edit`]. A `History` is that of the parent after the edit.
pub(super) enum Action {
    Insert(Node, History),
    Remove(History),
    SetData(Node),
    /// A change that watches do not report.
    Replace(Node),
}

/// A change of the tree that watches report.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// The node.
    pub path: String,
    /// The kind of change.
    pub event: EventType,
    acl: Arc<AclList>,
}

impl Change {
    /// Returns the ACL that the node had at the time of the change. Only a connection that may
    /// read the node gets the event.
    #[must_use]
    pub fn acl(&self) -> &[Acl] {
        &self.acl.entries
    }

    fn new(path: &str, event: EventType, node: &Node) -> Self {
        Self {
            path: path.into(),
            event,
            acl: Arc::clone(&node.directory.acl),
        }
    }
}

impl Nodes {
    /// Returns the built-in nodes, with the metadata that they have in a new ZooKeeper.
    pub(super) fn new() -> Self {
        let mut indexes = Indexes::default();
        let root = built_in("/", &indexes);
        indexes.add("/", &root);
        let mut nodes = Self { root, indexes };
        for path in &path::BUILT_IN[1..] {
            let node = built_in(path, &nodes.indexes);
            nodes.insert(path, node, History::default(), &mut Vec::new());
        }
        nodes
    }

    pub(super) fn find(&self, path: &str) -> Result<&Node, ErrorCode> {
        self.root.find(path).ok_or(ErrorCode::NoNode)
    }

    pub(super) fn built_in(&self, path: &str) -> &Node {
        self.root.find(path).expect("a built-in node always exists")
    }

    /// Applies `edit`, and returns the edit that reverts it.
    pub(super) fn apply<'a>(&mut self, edit: Edit<'a>, changes: &mut Vec<Change>) -> Edit<'a> {
        let Edit { path, action } = edit;
        let action = match action {
            Action::Insert(node, history) => self.insert(&path, node, history, changes),
            Action::Remove(history) => self.remove(&path, history, changes),
            Action::SetData(node) => {
                changes.push(Change::new(&path, EventType::DataChanged, &node));
                Action::SetData(self.replace(&path, node))
            }
            Action::Replace(node) => Action::Replace(self.replace(&path, node)),
        };
        Edit { path, action }
    }

    /// Plans the delete of a node that an index names. Such a node exists and has no children.
    pub(super) fn plan_delete(&self, path: String, zxid: Zxid) -> Edit<'static> {
        let parent = self.root.find(parent_of(&path));
        let history = History {
            pzxid: zxid,
            ..parent.expect("an indexed node exists").directory.history
        };
        Edit::new(path, Action::Remove(history))
    }

    fn insert(
        &mut self,
        path: &str,
        node: Node,
        history: History,
        changes: &mut Vec<Change>,
    ) -> Action {
        self.indexes.add(path, &node);
        changes.push(Change::new(path, EventType::Created, &node));
        let parent = self.change_parent(path, 1, history, |children| children.insert(node));
        changes.push(parent.change);
        Action::Remove(parent.earlier)
    }

    fn remove(&mut self, path: &str, history: History, changes: &mut Vec<Change>) -> Action {
        let mut removed = None;
        let parent = self.change_parent(path, -1, history, |children| {
            removed = children.remove(path::name(path).as_bytes());
        });
        let node = removed.expect("the caller has found the node");
        self.indexes.remove(path, &node);
        changes.push(Change::new(path, EventType::Deleted, &node));
        changes.push(parent.change);
        Action::Insert(node, parent.earlier)
    }

    /// Gives the parent of `path` a new history, and lets `change` add `growth` children.
    fn change_parent(
        &mut self,
        path: &str,
        growth: i64,
        history: History,
        change: impl FnOnce(&mut Map<Node>),
    ) -> ChangedParent {
        let path = parent_of(path);
        let parent = self.root.descend(path, growth);
        self.indexes.unschedule(path, parent);
        let directory = parent.grow(growth);
        change(&mut directory.children);
        let earlier = mem::replace(&mut directory.history, history);
        self.indexes.schedule(path, parent);
        let change = Change::new(path, EventType::ChildrenChanged, parent);
        ChangedParent { earlier, change }
    }

    /// Puts `node` in the place of a node with the same children, and returns that node.
    fn replace(&mut self, path: &str, node: Node) -> Node {
        let place = self.root.descend(path, 0);
        self.indexes.replace(path, place, &node);
        mem::replace(place, node)
    }
}

struct ChangedParent {
    earlier: History,
    change: Change,
}

fn parent_of(path: &str) -> &str {
    path::parent(path).expect("the path of an edit is valid")
}

fn built_in(path: &str, indexes: &Indexes) -> Node {
    let mut fields = Fields {
        name: path::name(path).as_bytes(),
        data: Some(&[]),
        ..Fields::default()
    };
    let mut permissions = Permissions::ALL;
    if path == path::CONFIG {
        permissions = Permissions::READ;
        fields.aversion = -1;
    }
    Node {
        record: Record::new(&fields),
        directory: indexes.acls.blank(&[Acl::anyone(permissions)]),
    }
}
