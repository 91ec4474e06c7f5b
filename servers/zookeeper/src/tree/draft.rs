//! A tree that is being read from ZooKeeper's files.
//!
//! ZooKeeper writes a snapshot while transactions continue. The snapshot has every transaction up
//! to the zxid in its name, and each node may have later ones. So a replayed transaction may find
//! a node missing, or a later node at the same path. A create or delete then removes that node with
//! its descendants: all of them are younger than the transaction, so the replay creates them again.

use alloc::vec::Vec;

use super::node::{History, Node};
use super::nodes::{Action, Edit};
use super::record::Kind;
use super::stored::{self, Metadata};
use super::walk::Walk;
use super::{Tree, path, quota};
use crate::wire::{Acl, SessionId, Zxid};

/// A tree that takes changes without the checks of a write, and follows ZooKeeper's digest.
pub(crate) struct Draft {
    tree: Tree,
    /// ZooKeeper hashes paths in the default charset of its JVM. The first sum is for UTF-8. The
    /// second is for ASCII, which Java before 18 uses without a locale, as in many containers.
    digests: [u64; 2],
}

/// A node of a snapshot or of a create.
pub(crate) struct NewNode<'a> {
    pub(crate) path: &'a str,
    pub(crate) data: Option<&'a [u8]>,
    pub(crate) acl: &'a [Acl],
    pub(crate) metadata: Metadata,
    /// Whether the owner is known to be a session.
    pub(crate) has_session: bool,
}

impl Draft {
    pub(crate) fn new() -> Self {
        let tree = Tree::new();
        let digests = [tree.digest(); 2];
        Self { tree, digests }
    }

    pub(crate) const fn digests(&self) -> [u64; 2] {
        self.digests
    }

    /// Adds a node of a snapshot, or returns the rule that it breaks.
    pub(crate) fn load(&mut self, new: &NewNode<'_>) -> Result<(), &'static str> {
        let mut node = self.build(new)?;
        if !path::BUILT_IN.contains(&new.path) {
            if self.find(new.path).is_some() {
                return Err("must not appear twice");
            }
            let parent = self.parent(new.path);
            let history = parent
                .ok_or("must follow a parent that is not ephemeral")?
                .1;
            self.apply(new.path, Action::Insert(node, history));
        } else if node.record.fields().kind == Kind::Persistent {
            let old = &self.tree.nodes.built_in(new.path).directory;
            node.grow(old.descendants.cast_signed()).children = old.children.clone();
            self.apply(new.path, Action::Replace(node));
        } else {
            return Err("must be persistent");
        }
        Ok(())
    }

    /// Replays a create, after which the parent has had `creates` children.
    pub(crate) fn create(&mut self, new: &NewNode<'_>, creates: i32) -> Result<(), &'static str> {
        let node = self.build(new)?;
        self.remove_subtree(new.path);
        if let Some((parent, history)) = self.parent(new.path) {
            self.apply(new.path, Action::Insert(node, history));
            if creates > parent.creates {
                let pzxid = new.metadata.czxid;
                self.set_parent(
                    new.path,
                    Metadata {
                        creates,
                        pzxid,
                        ..parent
                    },
                );
            }
        }
        Ok(())
    }

    pub(crate) fn delete(&mut self, path: &str, pzxid: Zxid) {
        self.remove_subtree(path);
        if let Some((parent, _)) = self.parent(path).filter(|(it, _)| pzxid > it.pzxid) {
            self.set_parent(path, Metadata { pzxid, ..parent });
        }
    }

    pub(crate) fn delete_ephemerals(&mut self, session: SessionId, zxid: Zxid) {
        for path in self.tree.ephemerals_of(session, "") {
            self.delete(&path, zxid);
        }
    }

    pub(crate) fn set_data(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        version: i32,
        zxid: Zxid,
        unix_ms: i64,
    ) {
        if let Some(old) = self.find(path) {
            self.apply(
                path,
                Action::Replace(old.with_data(data, version, zxid, unix_ms)),
            );
        }
    }

    pub(crate) fn set_acl(&mut self, path: &str, acl: &[Acl], aversion: i32) {
        if let Some(old) = self.find(path) {
            let node = old.with_acl(self.tree.nodes.indexes.acls.blank(acl), aversion);
            self.apply(path, Action::Replace(node));
        }
    }

    pub(crate) fn finish(mut self) -> Tree {
        quota::recount(&mut self.tree.nodes);
        self.tree
    }

    fn find(&self, path: &str) -> Option<&Node> {
        self.tree.nodes.root.find(path)
    }

    /// Returns the metadata of the parent, if a client could create or delete `path` there.
    fn parent(&self, path: &str) -> Option<(Metadata, History)> {
        let parent = self.find(path::parent(path).ok()?)?;
        let is_ephemeral = matches!(parent.record.fields().kind, Kind::Ephemeral(_));
        (!is_ephemeral && !path::BUILT_IN.contains(&path))
            .then(|| (Metadata::of(parent), parent.directory.history))
    }

    fn build(&self, new: &NewNode<'_>) -> Result<Node, &'static str> {
        path::validate(new.path).map_err(|_| "must have a path that ZooKeeper 3.9 accepts")?;
        let mut node = Node {
            record: new.metadata.record(new.path, new.data, new.has_session),
            directory: self.tree.nodes.indexes.acls.blank(new.acl),
        };
        let history = new.metadata.history();
        if history != History::default() {
            node.grow(0).history = history;
        }
        Ok(node)
    }

    /// Gives the existing parent of `path` the history in `metadata`.
    fn set_parent(&mut self, path: &str, metadata: Metadata) {
        let path = path::parent(path).expect("the caller has found the parent");
        let mut node = self
            .find(path)
            .expect("the caller has found the parent")
            .clone();
        node.grow(0).history = metadata.history();
        self.apply(path, Action::Replace(node));
    }

    fn remove_subtree(&mut self, path: &str) {
        let top = self.parent(path).and_then(|_| self.find(path));
        let subtree = Vec::from_iter(Walk::new(path, top).map(|(path, _)| path));
        for path in subtree.iter().rev() {
            let (_, history) = self.parent(path).expect("children go before their parent");
            self.apply(path, Action::Remove(history));
        }
    }

    /// Applies an action that changes no other node than the one at `path`.
    fn apply(&mut self, path: &str, action: Action) {
        let added = digests(path, &action);
        let inverse = self
            .tree
            .nodes
            .apply(Edit::new(path, action), &mut Vec::new());
        let removed = digests(path, &inverse.action);
        self.digests = [0, 1].map(|at| self.digests[at] + added[at] - removed[at]);
    }
}

/// Returns the parts in both digests of the node that `action` puts at `path`.
fn digests(path: &str, action: &Action) -> [u64; 2] {
    match action {
        Action::Remove(_) => [0; 2],
        Action::Insert(node, _) | Action::SetData(node) | Action::Replace(node) => {
            let in_utf8 = stored::digest(path, node);
            if path.is_ascii() {
                return [in_utf8; 2];
            }
            let ascii = path.replace(|it: char| !it.is_ascii(), "?");
            [in_utf8, stored::digest(&ascii, node)]
        }
    }
}
