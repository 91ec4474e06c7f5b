//! The names of nodes, for the text of messages. It is not a stable interface.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::NodeId;

/// The lowest id that a named node draws.
pub const FIRST_RANDOM: u64 = 100_000_000;

/// The most nodes whose names are kept after they have left.
const FORMER: usize = 64;

/// The names that one node or program knows. Without any, each node appears by its id.
///
/// An id appears beside a name only if another present node has the same name, as the successor of
/// a lost disk does.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Labels {
    present: BTreeMap<NodeId, String>,
    /// Messages about a node, such as the end of its link, may follow its removal.
    former: Vec<(NodeId, String)>,
}

impl Labels {
    /// Returns the labels of these nodes.
    pub fn of(names: impl IntoIterator<Item = (NodeId, String)>) -> Self {
        let mut labels = Self::default();
        labels.update(names);
        labels
    }

    /// Replaces the present nodes. A name must be one plain word, because it may come from a peer
    /// and go to a terminal or a shell.
    pub fn update(&mut self, names: impl IntoIterator<Item = (NodeId, String)>) {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
        let names = names.into_iter();
        let names = names.filter(|(_, name)| !name.is_empty() && name.chars().all(is_plain));
        let earlier = core::mem::replace(&mut self.present, names.collect());

        self.former.extend(earlier);
        self.former.retain(|it| !self.present.contains_key(&it.0));
        self.former
            .drain(..self.former.len().saturating_sub(FORMER));
    }

    /// Returns the name of a node.
    #[must_use]
    pub fn name(&self, node: NodeId) -> Option<&str> {
        let former = || Some(&self.former.iter().find(|it| it.0 == node)?.1);
        self.present.get(&node).or_else(former).map(String::as_str)
    }

    /// Returns one word for a node: `orders-1`, `orders-1(123456789)` or `3`.
    #[must_use]
    pub fn word(&self, node: NodeId) -> String {
        match self.name(node) {
            Some(name) if self.has_namesake(node) => format!("{name}({})", node.0),
            Some(name) => name.into(),
            None => node.0.to_string(),
        }
    }

    /// Returns the same, but `n3` for a node without a name.
    #[must_use]
    pub fn short(&self, node: NodeId) -> String {
        let name = self.name(node);
        name.map_or_else(|| node.to_string(), |_| self.word(node))
    }

    /// Returns `orders-1`, `orders-1 (node 123456789)` or `node 3`.
    #[must_use]
    pub fn long(&self, node: NodeId) -> String {
        match self.name(node) {
            Some(name) if self.has_namesake(node) => format!("{name} (node {})", node.0),
            Some(name) => name.into(),
            None => format!("node {}", node.0),
        }
    }

    /// Returns the same, but `n3` for a node without a name.
    #[must_use]
    pub fn peer(&self, node: NodeId) -> String {
        let name = self.name(node);
        name.map_or_else(|| node.to_string(), |_| self.long(node))
    }

    /// Returns the same, but `unknown` for a random id among named nodes, which no operator knows.
    #[must_use]
    pub fn peer_or(&self, unknown: &str, node: NodeId) -> String {
        if node.0 >= FIRST_RANDOM && self.name(node).is_none() && *self != Self::default() {
            return unknown.into();
        }
        self.peer(node)
    }

    /// Returns `[orders-0, orders-1]` or `[n1, n2]`.
    #[must_use]
    pub fn list(&self, nodes: &[NodeId]) -> String {
        let labels = Vec::from_iter(nodes.iter().map(|node| self.short(*node)));
        format!("[{}]", labels.join(", "))
    }

    fn has_namesake(&self, node: NodeId) -> bool {
        let name = self.name(node);
        let mut present = self.present.iter();
        present.any(|(other, its)| *other != node && Some(its.as_str()) == name)
    }
}

/// Implements `Display` as the text of the type's `with_labels`, with each node by its id.
#[doc(hidden)]
#[macro_export]
macro_rules! display_with_ids {
    ($type:ty) => {
        impl ::core::fmt::Display for $type {
            fn fmt(&self, f: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                f.write_str(&self.with_labels(&$crate::machine::labels::Labels::default()))
            }
        }
    };
}
