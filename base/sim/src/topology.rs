//! Elections under partial connectivity: all possible ways to connect a few nodes.
//!
//! A [`Topology`] is the set of links between nodes. [`Elections`] connects a cluster of any
//! [`ReplicatedLog`](synod_core::ReplicatedLog) by a topology, without other faults, and measures
//! the time until a leader has committed a command.

mod cluster;
mod elections;

use core::fmt;

use synod_core::NodeId;

pub use elections::{Elections, Hindrance, Needs, Outcomes, Situation};

/// The two-way links between the nodes `1..=nodes`.
///
/// ```
/// use synod_core::NodeId;
/// use synod_sim::topology::Topology;
///
/// // Five nodes have ten pairs, and each pair has a link or not.
/// assert_eq!(Topology::all(5).count(), 1024);
///
/// let chain = Topology::new(3, [(1, 2), (2, 3)]);
/// assert_eq!(chain.to_string(), "1-2 2-3");
/// assert_eq!(chain.reach(NodeId(2)).count(), 3);
/// assert_eq!(chain.reach(NodeId(3)).count(), 2);
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Topology {
    nodes: u64,
    /// One bit for each pair, in the order of [`pairs`].
    links: u64,
}

/// Iterates over all pairs of nodes.
fn pairs(nodes: u64) -> impl Iterator<Item = (NodeId, NodeId)> {
    (1..=nodes).flat_map(move |a| (a + 1..=nodes).map(move |b| (NodeId(a), NodeId(b))))
}

impl Topology {
    /// The most nodes. Their pairs fit in 64 bits.
    pub const MAX_NODES: u64 = 11;

    /// Creates a topology of the nodes `1..=nodes` with these links.
    ///
    /// # Panics
    ///
    /// If there are more than [`MAX_NODES`](Self::MAX_NODES) nodes.
    #[must_use]
    pub fn new(nodes: u64, links: impl IntoIterator<Item = (u64, u64)>) -> Self {
        assert!(
            nodes <= Self::MAX_NODES,
            "a topology has at most {} nodes, not {nodes}",
            Self::MAX_NODES
        );
        let links: Vec<(u64, u64)> = links.into_iter().collect();
        let has =
            |(a, b): (NodeId, NodeId)| links.contains(&(a.0, b.0)) || links.contains(&(b.0, a.0));
        let bits = pairs(nodes).enumerate().filter(|(_, pair)| has(*pair));
        Self {
            nodes,
            links: bits.fold(0, |links, (bit, _)| links | 1 << bit),
        }
    }

    /// Returns the topology with a link between every two nodes.
    #[must_use]
    pub fn complete(nodes: u64) -> Self {
        Self::new(nodes, pairs(nodes).map(|(a, b)| (a.0, b.0)))
    }

    /// Returns the topology with links between `centre` and all other nodes only.
    #[must_use]
    pub fn star(nodes: u64, centre: NodeId) -> Self {
        Self::new(nodes, (1..=nodes).map(|other| (centre.0, other)))
    }

    /// Iterates over all topologies of `nodes` nodes. It includes isomorphic ones, since protocols
    /// compare node ids.
    pub fn all(nodes: u64) -> impl Iterator<Item = Self> {
        let complete = Self::complete(nodes).links;
        (0..=complete).map(move |links| Self { nodes, links })
    }

    /// Iterates over the nodes.
    pub fn nodes(self) -> impl Iterator<Item = NodeId> {
        (1..=self.nodes).map(NodeId)
    }

    /// Returns whether two nodes have a link.
    #[must_use]
    pub fn is_linked(self, a: NodeId, b: NodeId) -> bool {
        self.links().any(|pair| pair == (a, b) || pair == (b, a))
    }

    /// Iterates over the links. Each is a pair with the smaller node first.
    pub fn links(self) -> impl Iterator<Item = (NodeId, NodeId)> {
        let linked = pairs(self.nodes).enumerate();
        let linked = linked.filter(move |(bit, _)| self.links >> bit & 1 == 1);
        linked.map(|(_, pair)| pair)
    }

    /// Iterates over a node and all nodes to which it has a link.
    pub fn reach(self, node: NodeId) -> impl Iterator<Item = NodeId> {
        self.nodes()
            .filter(move |other| *other == node || self.is_linked(node, *other))
    }
}

impl fmt::Display for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (k, (a, b)) in self.links().enumerate() {
            let space = if k == 0 { "" } else { " " };
            write!(f, "{space}{}-{}", a.0, b.0)?;
        }
        Ok(())
    }
}
