//! [`Plan`]: the moves between two layouts.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString as _};
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;

use crate::NodeId;
use crate::layout::Layout;
use crate::replicas::Replicas;
use crate::span::{HashRange, Span};

/// The difference between two layouts as a list of [`Move`]s, in ascending order and without
/// overlaps. Neighbouring ranges with the same change are one move. Keys outside of the list do not
/// move.
///
/// A plan copies the least possible amount of data: a node only receives keys that it should store
/// and does not have. The amount depends on the rule of the layouts.
///
/// ```
/// use synod_hashring::{Node, NodeId, Plan, Ring};
///
/// let old = Ring::new((1..=4).map(NodeId))?;
/// let mut new = old.clone();
/// new.insert(Node::new(NodeId(5)))?;
///
/// // Both layouts have three copies of every key.
/// let plan = Plan::between((&old, 3), (&new, 3));
/// for step in plan.moves() {
///     assert!(step.gains().all(|node| node == NodeId(5)));
/// }
/// println!("{plan}");
/// # Ok::<(), synod_hashring::PlacementError>(())
/// ```
///
/// A move needs about 300 bytes. If a node joins or leaves a ring, the number of moves is at most
/// its number of points, times the number of copies.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Plan<S = HashRange> {
    /// The moves in ascending order and without overlaps.
    pub(crate) moves: Vec<Move<S>>,
}

/// A range whose nodes change, or the order of its nodes.
///
/// To carry out a move, copy the range from [`source`](Self::source) to the nodes of
/// [`gains`](Self::gains), switch the range to `after` atomically, and then delete it on the nodes
/// of [`drops`](Self::drops).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Move<S = HashRange> {
    /// The range.
    pub what: S,
    /// The nodes that store the range so far, with the home node first.
    pub before: Replicas,
    /// The nodes that will store the range, with the home node first.
    pub after: Replicas,
}

impl<S> Move<S> {
    /// Returns the nodes that need a copy.
    pub fn gains(&self) -> impl Iterator<Item = NodeId> + '_ {
        missing(&self.after, &self.before)
    }

    /// Returns the nodes that can delete their copy after the switch.
    pub fn drops(&self) -> impl Iterator<Item = NodeId> + '_ {
        missing(&self.before, &self.after)
    }

    /// Returns the preferred source of the copies: the first node that keeps its own copy. A node
    /// that loses the range is the source only if no node keeps it, because it may have failed.
    /// Returns `None` if no node stores the range.
    pub fn source(&self) -> Option<NodeId> {
        let stays = self.before.iter().find(|node| self.after.contains(node));
        stays.or_else(|| self.before.first()).copied()
    }
}

/// Returns the nodes in `of` that are not in `others`.
fn missing<'a>(of: &'a [NodeId], others: &'a [NodeId]) -> impl Iterator<Item = NodeId> + 'a {
    of.iter().copied().filter(|node| !others.contains(node))
}

impl<S: Span> Plan<S> {
    /// Calculates the moves from `old` to `new`. Both can be `(&ring, copies)` or a table, in any
    /// combination with the same type of ranges.
    ///
    /// Between two rings, it compares the lists of nodes and then visits only the ranges of those
    /// that differ. It visits all ranges of a table, and of rings whose replicas are spread
    /// differently, for example because a third zone has joined.
    ///
    /// # Panics
    ///
    /// If a [`NamedRing`](crate::NamedRing) has more copies than [`MAX_REPLICAS`](crate::MAX_REPLICAS).
    /// For a [`Ring`](crate::Ring), a greater number counts as that limit.
    pub fn between(old: impl Layout<Span = S>, new: impl Layout<Span = S>) -> Self {
        let mut moves: Vec<Move<S>> = Vec::new();
        let differences = new
            .rule()
            .and_then(|(rule, copies)| old.differences(rule, copies));
        let mut ranges = differences.unwrap_or_else(|| vec![S::all()]).into_iter();
        let mut rest = None;
        while let Some(here) = rest.or_else(|| ranges.next()) {
            let (old_range, before) = old.around(here.first());
            let (new_range, after) = new.around(here.first());
            // Neither layout changes up to the nearer end.
            let common = old_range.cut(&new_range)[1].clone();
            let what = common.expect("both layouts answer with a range around the key");
            rest = here.cut(&what)[2].clone();
            if before == after {
                continue;
            }
            let neighbour = moves
                .last_mut()
                .filter(|m| (m.before, m.after) == (before, after));
            match neighbour.and_then(|m| Some((m.what.join(&what)?, m))) {
                Some((joined, neighbour)) => neighbour.what = joined,
                None => moves.push(Move {
                    what,
                    before,
                    after,
                }),
            }
        }
        Self { moves }
    }

    /// Returns the moves in ascending order.
    pub fn moves(&self) -> &[Move<S>] {
        &self.moves
    }

    /// Returns whether no key moves.
    pub fn is_empty(&self) -> bool {
        self.moves.is_empty()
    }

    /// Returns the move that contains `key`, or `None` if the key does not move.
    pub fn get(&self, key: &S::Key) -> Option<&Move<S>> {
        let at = self.moves.binary_search_by(|step| step.what.seek(key));
        Some(&self.moves[at.ok()?])
    }
}

impl Plan {
    /// Returns how much is copied, as a fraction of all data. With several copies of every key, it
    /// can be more than 1.
    pub fn share(&self) -> f64 {
        // Start with 0, because the sum of an empty iterator of floats is -0, which would be
        // printed.
        let gets = self.traffic().into_iter().map(|node| node.gets);
        gets.fold(0.0, |sum, share| sum + share)
    }

    /// Returns the traffic of each node that takes part, in ascending order of the ids.
    pub fn traffic(&self) -> Vec<Traffic> {
        let mut nodes = BTreeMap::new();
        for step in &self.moves {
            let share = step.what.share();
            if let Some(source) = step.source() {
                for node in step.gains() {
                    Traffic::of(&mut nodes, node).gets += share;
                    Traffic::of(&mut nodes, source).gives += share;
                }
            }
            for node in step.drops() {
                Traffic::of(&mut nodes, node).drops += share;
            }
        }
        nodes.into_values().collect()
    }

    /// Writes a summary, then a line for each node that takes part.
    pub(crate) fn write(
        &self,
        f: &mut dyn fmt::Write,
        name: &dyn Fn(NodeId) -> String,
    ) -> fmt::Result {
        if self.is_empty() {
            return f.write_str("nothing moves");
        }
        let ranges = self.moves.len();
        let share = 100.0 * self.share();
        write!(
            f,
            "{share:.2} % of the data is copied; ranges that change: {ranges}"
        )?;
        for traffic in self.traffic() {
            let parts = [
                ("gets", traffic.gets),
                ("gives", traffic.gives),
                ("drops", traffic.drops),
            ];
            let mut before = " ";
            write!(f, "\n{}", name(traffic.node))?;
            for (what, share) in parts.into_iter().filter(|(_, share)| *share > 0.0) {
                write!(f, "{before}{what} {:.2} %", 100.0 * share)?;
                before = ", ";
            }
        }
        Ok(())
    }
}

/// The traffic that a plan causes for a node. The numbers are fractions of one copy of all data.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Traffic {
    /// The node.
    pub node: NodeId,
    /// The amount that is copied to the node.
    pub gets: f64,
    /// The amount that is copied from the node, if all copies come from [`Move::source`].
    pub gives: f64,
    /// The amount that the node can delete at the end.
    pub drops: f64,
}

impl Traffic {
    fn of(nodes: &mut BTreeMap<NodeId, Self>, node: NodeId) -> &mut Self {
        nodes.entry(node).or_insert(Self {
            node,
            gets: 0.0,
            gives: 0.0,
            drops: 0.0,
        })
    }
}

/// Writes a summary, then a line for each node that takes part.
impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, &|id| id.to_string())
    }
}

/// Writes the steps of the move in their order.
impl<S: fmt::Display> fmt::Display for Move<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.what)?;
        if let (Some(source), true) = (self.source(), self.gains().next().is_some()) {
            write!(f, " copy from {source} to")?;
            list(f, self.gains())?;
            f.write_str(",")?;
        }
        f.write_str(" let it live on")?;
        list(f, self.after)?;
        if self.drops().next().is_some() {
            f.write_str(", drop at")?;
            list(f, self.drops())?;
        }
        Ok(())
    }
}

fn list(f: &mut fmt::Formatter<'_>, nodes: impl IntoIterator<Item = NodeId>) -> fmt::Result {
    nodes.into_iter().try_for_each(|node| write!(f, " {node}"))
}
