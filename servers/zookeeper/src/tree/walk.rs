//! A walk through a subtree.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::node::{Directory, Node};

/// An iterator over a node and its descendants with their paths, parents first. The path of the
/// root is empty. Later writes do not affect the walk.
pub(super) struct Walk {
    /// The first node, until it is returned.
    top: Option<Node>,
    /// The next node of each level, with its siblings and the length of its parent's path.
    pending: Vec<(Node, Arc<Directory>, usize)>,
    /// The path of the last node.
    path: String,
}

impl Walk {
    pub(super) fn new(path: &str, top: Option<&Node>) -> Self {
        Self {
            top: top.cloned(),
            pending: Vec::new(),
            path: path.into(),
        }
    }

    fn next_descendant(&mut self) -> Option<Node> {
        let (node, siblings, parent_len) = self.pending.pop()?;
        self.path.truncate(parent_len);
        self.path.extend(["/", node.name()]);
        let next = siblings
            .children
            .iter_from(node.record.name())
            .nth(1)
            .cloned();
        self.pending
            .extend(next.map(|next| (next, siblings, parent_len)));
        Some(node)
    }
}

impl Iterator for Walk {
    type Item = (String, Node);

    fn next(&mut self) -> Option<Self::Item> {
        let node = self.top.take().or_else(|| self.next_descendant())?;
        if let Some(child) = node.directory.children.iter_from(&[]).next() {
            let siblings = Arc::clone(&node.directory);
            self.pending
                .push((child.clone(), siblings, self.path.len()));
        }
        Some((self.path.clone(), node))
    }
}
