//! [`Node`] and [`Nodes`]: the nodes of a placement with their weights, zones and racks.

use alloc::vec::Vec;
use core::fmt;
use core::ops::Index;

use crate::NodeId;
use crate::availability::{Availability, Group};
use crate::error::PlacementError;
use crate::hash::mix;
use crate::limits::{MAX_NODES, MAX_WEIGHT};

/// A node with its weight, its zone and its rack.
///
/// ```
/// use synod_hashring::{Node, NodeId};
///
/// let large = Node::new(NodeId(7)).with_weight(2).in_zone(1).in_rack(4);
/// assert_eq!(large.weight, 2);
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Node {
    /// The id of the node.
    pub id: NodeId,
    /// The share of the node compared with a node of weight 1, from 1 to [`MAX_WEIGHT`]. Use small
    /// numbers, because most rules need memory in proportion to the weights; for a
    /// [`Ring`](crate::Ring) see also [`with_unit`](crate::Ring::with_unit).
    pub weight: u32,
    /// The largest unit that fails together: a data centre or an availability zone. Copies are
    /// spread over all zones, so the nodes of a small zone store more than others;
    /// [`Capped`](crate::Capped) limits their share.
    pub zone: u32,
    /// The unit that fails together within a zone. Racks of different zones are different racks,
    /// even if they have the same number.
    pub rack: u32,
}

impl Node {
    /// Creates a node with the weight 1 in zone 0 and rack 0.
    pub const fn new(id: NodeId) -> Self {
        Self {
            id,
            weight: 1,
            zone: 0,
            rack: 0,
        }
    }

    /// Returns the same node with another weight.
    #[must_use]
    pub const fn with_weight(self, weight: u32) -> Self {
        Self { weight, ..self }
    }

    /// Returns the same node in another zone.
    #[must_use]
    pub const fn in_zone(self, zone: u32) -> Self {
        Self { zone, ..self }
    }

    /// Returns the same node in another rack of its zone.
    #[must_use]
    pub const fn in_rack(self, rack: u32) -> Self {
        Self { rack, ..self }
    }
}

impl From<NodeId> for Node {
    fn from(id: NodeId) -> Self {
        Self::new(id)
    }
}

/// The nodes of a placement in ascending order of their ids. There is at least one. The *position*
/// of a node is its index in this order.
#[derive(Clone, PartialEq, Eq)]
pub struct Nodes {
    nodes: Vec<Node>,
    groups: Vec<Group>,
    all_up: Availability,
}

impl Nodes {
    /// Creates the list from nodes in any order.
    ///
    /// # Errors
    ///
    /// [`Empty`](PlacementError::Empty), [`Duplicate`](PlacementError::Duplicate),
    /// [`Weight`](PlacementError::Weight), [`TooManyNodes`](PlacementError::TooManyNodes).
    pub fn new<N: Into<Node>>(nodes: impl IntoIterator<Item = N>) -> Result<Self, PlacementError> {
        // One node more than the limit is enough to refuse the list.
        let nodes = nodes.into_iter().take(MAX_NODES + 1);
        let mut nodes: Vec<Node> = nodes.map(Into::into).collect();
        nodes.sort_unstable_by_key(|node| node.id);
        if nodes.is_empty() {
            return Err(PlacementError::Empty);
        }
        if nodes.len() > MAX_NODES {
            return Err(PlacementError::TooManyNodes { nodes: nodes.len() });
        }
        if let Some(twice) = nodes.windows(2).find(|pair| pair[0].id == pair[1].id) {
            return Err(PlacementError::Duplicate(twice[0].id));
        }
        if let Some(node) = nodes.iter().find(|n| !(1..=MAX_WEIGHT).contains(&n.weight)) {
            return Err(PlacementError::Weight {
                node: node.id,
                weight: node.weight,
            });
        }
        let groups = groups(&nodes);
        let all_up = Availability::all_up(fingerprint(&nodes), &groups);
        Ok(Self {
            nodes,
            groups,
            all_up,
        })
    }

    /// Returns the number of nodes.
    #[expect(clippy::len_without_is_empty, reason = "never empty")]
    #[inline]
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the nodes in ascending order of their ids.
    #[inline]
    pub fn iter(&self) -> core::slice::Iter<'_, Node> {
        self.nodes.iter()
    }

    /// Returns the position of the node with this id.
    pub fn position(&self, id: NodeId) -> Option<usize> {
        self.nodes.binary_search_by_key(&id, |node| node.id).ok()
    }

    /// Returns the node with this id.
    pub fn get(&self, id: NodeId) -> Option<&Node> {
        Some(&self.nodes[self.position(id)?])
    }

    /// Returns the availability of the nodes while those in `down` are not to be used. Unknown ids
    /// are stored, too, because such a node may join later. To remove a node permanently, use
    /// [`without_node`](Self::without_node).
    pub fn with_down(&self, down: impl IntoIterator<Item = NodeId>) -> Availability {
        let mut down: Vec<NodeId> = down.into_iter().collect();
        down.sort_unstable();
        down.dedup();
        let is_up = self
            .iter()
            .map(|node| down.binary_search(&node.id).is_err());
        let is_up = is_up.collect();
        self.all_up.with_down(&self.groups, down, is_up)
    }

    /// Returns the availability with all nodes up.
    #[inline]
    pub fn all_up(&self) -> &Availability {
        &self.all_up
    }

    /// Returns the sum of the weights.
    pub fn weight(&self) -> u64 {
        self.nodes.iter().map(|node| u64::from(node.weight)).sum()
    }

    /// Returns these nodes and another one.
    ///
    /// # Errors
    ///
    /// As [`new`](Self::new).
    pub fn with(&self, node: Node) -> Result<Self, PlacementError> {
        // A list that is in order needs no sorting.
        let (before, after) = self
            .nodes
            .split_at(self.nodes.partition_point(|it| it.id < node.id));
        Self::new([before, &[node], after].concat())
    }

    /// Returns these nodes without one of them.
    ///
    /// # Errors
    ///
    /// [`Unknown`](PlacementError::Unknown), and [`Empty`](PlacementError::Empty) if it is the only
    /// node.
    pub fn without_node(&self, id: NodeId) -> Result<Self, PlacementError> {
        let at = self.position(id).ok_or(PlacementError::Unknown(id))?;
        Self::new([&self.nodes[..at], &self.nodes[at + 1..]].concat())
    }

    /// Returns the positions of the nodes that only this list has, and of those that only `other`
    /// has. Returns `None` unless both spread `copies` replicas over zones and racks alike.
    pub(crate) fn differences(&self, other: &Self, copies: usize) -> Option<[Vec<usize>; 2]> {
        let (ours, theirs) = (&self.all_up, &other.all_up);
        let is_alike = |chosen| ours.zone_level(chosen) == theirs.zone_level(chosen);
        if self.len().min(other.len()) < copies || !(0..copies).all(is_alike) {
            return None;
        }
        let in_zone = ours.zone_level(copies.checked_sub(1)?);
        let (mut only, mut at) = ([Vec::new(), Vec::new()], 0);
        for (position, node) in self.iter().enumerate() {
            while at < other.len() && other[at].id < node.id {
                only[1].push(at);
                at += 1;
            }
            if other.nodes.get(at) != Some(node) {
                only[0].push(position);
                continue;
            }
            let (one, two) = (self.groups[position].zone, other.groups[at].zone);
            if (1..=in_zone)
                .any(|chosen| ours.rack_level(one, chosen) != theirs.rack_level(two, chosen))
            {
                return None;
            }
            at += 1;
        }
        only[1].extend(at..other.len());
        Some(only)
    }

    #[inline]
    pub(crate) fn groups(&self) -> &[Group] {
        &self.groups
    }
}

impl fmt::Debug for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.nodes).finish()
    }
}

impl Index<usize> for Nodes {
    type Output = Node;

    /// Returns the node at a position.
    #[inline]
    fn index(&self, position: usize) -> &Node {
        &self.nodes[position]
    }
}

impl<'a> IntoIterator for &'a Nodes {
    type Item = &'a Node;
    type IntoIter = core::slice::Iter<'a, Node>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// Numbers the zones and racks of the nodes without gaps.
fn groups(nodes: &[Node]) -> Vec<Group> {
    let numbered = |mut names: Vec<(u32, u32)>| {
        names.sort_unstable();
        names.dedup();
        names
    };
    let number = |names: &[(u32, u32)], name| names.partition_point(|other| *other < name) as u32;
    let racks = numbered(nodes.iter().map(|node| (node.zone, node.rack)).collect());
    let zones = numbered(racks.iter().map(|(zone, _)| (*zone, 0)).collect());
    nodes
        .iter()
        .map(|node| Group {
            zone: number(&zones, (node.zone, 0)),
            rack: number(&racks, (node.zone, node.rack)),
        })
        .collect()
}

/// Returns a hash that differs between different lists of nodes. It is only compared within a
/// process.
fn fingerprint(nodes: &[Node]) -> u64 {
    // The ids fix the order, so a sum suffices, and no hash waits for the previous one.
    nodes.iter().fold(0, |sum: u64, node| {
        let group = (u64::from(node.zone) << 32) | u64::from(node.rack);
        sum.wrapping_add(mix(mix(node.id.0, 0), group))
    })
}
