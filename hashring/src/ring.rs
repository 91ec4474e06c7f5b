//! The hash ring: consistent hashing with virtual nodes.

use alloc::vec;
use alloc::vec::Vec;
use core::any::Any;
use core::fmt;

use crate::NodeId;
use crate::choice::Choice;
use crate::error::{PlacementError, check_size};
use crate::hash::{KeyHash, mix};
use crate::layout::Layout;
use crate::limits::{MAX_REPLICAS, MAX_WEIGHT};
use crate::node::{Node, Nodes};
use crate::placement::Placement;
use crate::replicas::Replicas;
use crate::span::HashRange;

/// The maximum number of points of a ring.
const MAX_POINTS: u64 = 1 << 26;

/// A zone is small if the largest one has more than this many times its weight.
const SMALL_ZONE: u64 = 8;

/// A hash ring: consistent hashing with virtual nodes (Karger et al. 1997). Each node has points on
/// the circle of all hashes, in proportion to its weight. The home node of a key is the node of the
/// first point at or after the hash of the key.
///
/// A node that joins takes keys from all other nodes, and no key moves between the others. A node
/// that leaves gives its keys to all other nodes. The same is true for a change of a weight,
/// because the number of points depends only on the node's own weight: remove the node and insert
/// it with the new weight. [`NamedRing`](crate::NamedRing) is this ring for nodes with names.
///
/// ```
/// use synod_hashring::{KeyHash, Node, NodeId, Placement, Ring};
///
/// let mut ring = Ring::new((1..=4).map(NodeId))?;
/// let key = KeyHash::of(b"user:42");
/// let before = ring.locate(key);
///
/// ring.insert(Node::new(NodeId(5)))?;
/// assert!([before, NodeId(5)].contains(&ring.locate(key)));
/// assert_eq!(ring.replicas(key, 3).len(), 3);
/// # Ok::<(), synod_hashring::PlacementError>(())
/// ```
///
/// A ring needs 160 points, or 2.6 KB, for each unit of weight, so use small weights with
/// [`new`](Self::new). If weights are disk sizes, use [`with_unit`](Self::with_unit); with `new`,
/// 40 nodes with the weight 4000 would need 420 MB.
#[derive(Clone, PartialEq, Eq)]
pub struct Ring {
    nodes: Nodes,
    density: Density,
    /// The hashes of the points in ascending order. Equal ones are ordered by the position of their
    /// node.
    points: Vec<u64>,
    /// The position of the node of each point.
    owners: Vec<u32>,
    /// The index of the first point of each equal part of the circle. Hashes are spread evenly, so
    /// this table finds a point almost immediately, whereas a binary search needs fifteen steps.
    starts: Vec<u32>,
    shift: u32,
    /// The indexes of the points of small zones. A replica in such a zone would otherwise need a
    /// walk that grows with the ring.
    rare: Vec<u32>,
    /// The numbers of the other zones, if there are small ones.
    large_zones: Vec<u32>,
}

impl Ring {
    /// The default number of points for each unit of weight. With this number, the fullest of 100
    /// nodes has 20 to 25 % more keys than the mean.
    pub const POINTS: u32 = 160;

    /// Creates a ring with [`POINTS`](Self::POINTS) points for each unit of weight.
    ///
    /// # Errors
    ///
    /// As [`Nodes::new`], and as [`with_points`](Self::with_points).
    pub fn new<N: Into<Node>>(nodes: impl IntoIterator<Item = N>) -> Result<Self, PlacementError> {
        Self::with_points(Nodes::new(nodes)?, Self::POINTS)
    }

    /// Creates a ring with `per_weight` points for each unit of weight. More points give a better
    /// balance and need more memory: 12 bytes for a point, and 4 to 8 in the index.
    ///
    /// # Errors
    ///
    /// [`PlacementError::Size`] if the ring would have no point, or more than 2²⁶.
    pub fn with_points(nodes: Nodes, per_weight: u32) -> Result<Self, PlacementError> {
        let density = Density {
            points: per_weight,
            unit: 1,
        };
        Self::with_density(nodes, density)
    }

    /// Creates a ring with [`POINTS`](Self::POINTS) points for each `unit` of weight, rounded up.
    /// The unit should be the weight of a typical node: for example 4000, if weights are gigabytes
    /// and most disks have 4 TB.
    ///
    /// Do not change the unit later, because the points of a node depend on it and nearly all keys
    /// would move.
    ///
    /// ```
    /// use synod_hashring::{Node, NodeId, Nodes, Ring};
    ///
    /// let disk = |id, gigabytes| Node::new(NodeId(id)).with_weight(gigabytes);
    /// let ring = Ring::with_unit(Nodes::new([disk(1, 4000), disk(2, 4000), disk(3, 8000)])?, 4000)?;
    /// assert_eq!(ring.points().len(), 4 * 160);
    /// # Ok::<(), synod_hashring::PlacementError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`PlacementError::Size`] unless `unit` is 1 to [`MAX_WEIGHT`], or if the ring would have
    /// more than 2²⁶ points.
    pub fn with_unit(nodes: Nodes, unit: u32) -> Result<Self, PlacementError> {
        check_size("the unit of weights", unit.into(), 1..=MAX_WEIGHT.into())?;
        let density = Density {
            points: Self::POINTS,
            unit,
        };
        Self::with_density(nodes, density)
    }

    fn with_density(nodes: Nodes, density: Density) -> Result<Self, PlacementError> {
        let count = density.check(&nodes)?;
        let all = || (0..nodes.len()).flat_map(|position| density.points_of(&nodes, position));
        // Hashes are spread evenly, so a counting sort by equal parts of the circle leaves only a
        // few points to sort in each part.
        let parts = count.div_ceil(4) as u32;
        let part = |point| KeyHash(point).among(parts) as usize;
        let mut ends = vec![0; parts as usize];
        all().for_each(|(point, _)| ends[part(point)] += 1);
        counts_to_starts(&mut ends);
        // Each point is one 128-bit number, because the processor compares such numbers without
        // branches.
        let mut points = vec![0_u128; count as usize];
        all().for_each(|(point, owner)| {
            let end = &mut ends[part(point)];
            points[*end as usize] = (u128::from(point) << 64) | u128::from(owner);
            *end += 1;
        });
        let mut start = 0;
        for end in ends {
            points[start..end as usize].sort_unstable();
            start = end as usize;
        }
        let points = points.into_iter();
        let points = points.map(|both| ((both >> 64) as u64, both as u32));
        Ok(Self::of(nodes, density, points))
    }

    /// Creates a ring from points in ascending order.
    pub(crate) fn of(
        nodes: Nodes,
        density: Density,
        points: impl Iterator<Item = (u64, u32)>,
    ) -> Self {
        let (points, owners) = points.unzip();
        let mut ring = Self {
            nodes,
            density,
            points,
            owners,
            starts: Vec::new(),
            shift: 0,
            rare: Vec::new(),
            large_zones: Vec::new(),
        };
        ring.index();
        ring
    }

    /// Builds the indexes of the parts of the circle and of the small zones.
    fn index(&mut self) {
        // There are at least two parts, because a shift by all 64 bits is not possible.
        let bits = self.points.len().next_power_of_two().ilog2().max(1);
        self.shift = u64::BITS - bits;
        self.starts.clear();
        self.starts.resize(1 << bits, 0);
        for point in &self.points {
            self.starts[(point >> self.shift) as usize] += 1;
        }
        counts_to_starts(&mut self.starts);
        (self.rare, self.large_zones) = self.small_zones().unwrap_or_default();
    }

    /// Returns the points of the small zones and the numbers of the others, if a list of replicas
    /// can reach beyond the others.
    fn small_zones(&self) -> Option<(Vec<u32>, Vec<u32>)> {
        let groups = self.nodes.groups();
        let zones = groups.iter().map(|group| group.zone).max()? + 1;
        let mut weights = vec![0; zones as usize];
        for (node, group) in self.nodes.iter().zip(groups) {
            weights[group.zone as usize] += u64::from(node.weight);
        }
        let most = *weights.iter().max()?;
        let is_small = |zone: u32| weights[zone as usize] * SMALL_ZONE < most;
        let large = Vec::from_iter((0..zones).filter(|zone| !is_small(*zone)));
        let is_rare = |at: &u32| is_small(groups[self.owners[*at as usize] as usize].zone);
        let rare = (0..self.owners.len() as u32).filter(is_rare);
        (large.len() < weights.len().min(MAX_REPLICAS)).then(|| (rare.collect(), large))
    }

    /// Adds a node.
    ///
    /// # Errors
    ///
    /// As [`Nodes::with`], and [`PlacementError::Size`] if there would be too many points.
    pub fn insert(&mut self, node: Node) -> Result<(), PlacementError> {
        let nodes = self.nodes.with(node)?;
        self.density.check(&nodes)?;
        let joins = nodes.iter().take_while(|other| other.id < node.id).count();
        for owner in &mut self.owners {
            *owner += u32::from(*owner as usize >= joins);
        }
        let mut new: Vec<(u64, u32)> = self.density.points_of(&nodes, joins).collect();
        new.sort_unstable();
        self.merge(&new);
        self.nodes = nodes;
        self.index();
        Ok(())
    }

    /// Inserts new points, which are in ascending order.
    fn merge(&mut self, new: &[(u64, u32)]) {
        let mut end = self.points.len();
        self.points.reserve_exact(new.len());
        self.points.resize(end + new.len(), 0);
        self.owners.reserve_exact(new.len());
        self.owners.resize(end + new.len(), 0);
        // Begin with the last new point, so that each existing point moves only once.
        for (before, &(point, owner)) in new.iter().enumerate().rev() {
            let mut at = self.points[..end].partition_point(|other| *other < point);
            while at < end && self.points[at] == point && self.owners[at] < owner {
                at += 1;
            }
            self.points.copy_within(at..end, at + before + 1);
            self.owners.copy_within(at..end, at + before + 1);
            self.points[at + before] = point;
            self.owners[at + before] = owner;
            end = at;
        }
    }

    /// Removes a node.
    ///
    /// # Errors
    ///
    /// As [`Nodes::without_node`].
    pub fn remove(&mut self, id: NodeId) -> Result<(), PlacementError> {
        let nodes = self.nodes.without_node(id)?;
        let leaves = nodes.iter().take_while(|other| other.id < id).count() as u32;
        let mut owners = self.owners.iter();
        self.points.retain(|_| owners.next() != Some(&leaves));
        self.owners.retain(|owner| *owner != leaves);
        for owner in &mut self.owners {
            *owner -= u32::from(*owner > leaves);
        }
        self.nodes = nodes;
        self.index();
        Ok(())
    }

    /// Returns the points in ascending order, each with the position of its node. A point owns all
    /// hashes after the previous point up to and including itself. The first point also owns the
    /// hashes after the last one.
    pub fn points(&self) -> impl ExactSizeIterator<Item = (u64, u32)> + '_ {
        self.points.iter().copied().zip(self.owners.iter().copied())
    }

    /// Returns the distance from `key` to the first point at or after it, and the position of the
    /// node of this point.
    pub(crate) fn ahead(&self, key: KeyHash) -> (u64, u32) {
        let next = self.next(key);
        (self.points[next].wrapping_sub(key.0), self.owners[next])
    }

    /// Returns the ranges that the node at `position` stores. They lie directly before its points:
    /// a node that is no replica of a key does not become one when others get ahead of it.
    fn ranges_of(&self, position: usize, copies: usize) -> Vec<HashRange> {
        let points = self.density.points_of(&self.nodes, position);
        let mut points = Vec::from_iter(points.map(|(point, _)| point));
        points.sort_unstable();
        let mut ranges = Vec::new();
        for mut key in points.iter().copied() {
            loop {
                let (range, replicas) = (self, copies).around(&KeyHash(key));
                if !replicas.contains(&self.nodes[position].id) {
                    break;
                }
                ranges.push(range);
                key = range.first.0.wrapping_sub(1);
                if points.binary_search(&key).is_ok() {
                    break;
                }
            }
        }
        ranges
    }

    /// Offers the nodes of the small zones, from the point `next` on.
    fn rank_rare(&self, next: usize, choice: &mut Choice<'_>) {
        let first = self.rare.partition_point(|at| (*at as usize) < next);
        let (before, after) = self.rare.split_at(first);
        let mut points = after.iter().chain(before);
        let _ = points.try_for_each(|at| choice.offer(self.owners[*at as usize] as usize));
    }

    /// Returns the index of the first point at or after `key`.
    #[inline]
    fn next(&self, key: KeyHash) -> usize {
        let mut at = self.starts[(key.0 >> self.shift) as usize] as usize;
        // The point is nearly always one of the next four, and the count needs no branches.
        while let Some(four) = self.points.get(at..at + 4) {
            let before = four.iter().filter(|point| **point < key.0).count();
            at += before;
            if before < 4 {
                return at;
            }
        }
        while self.points.get(at).is_some_and(|point| *point < key.0) {
            at += 1;
        }
        if at == self.points.len() { 0 } else { at }
    }
}

impl Placement for Ring {
    #[inline]
    fn nodes(&self) -> &Nodes {
        &self.nodes
    }

    #[inline]
    fn position(&self, key: KeyHash) -> usize {
        self.owners[self.next(key)] as usize
    }

    fn rank(&self, key: KeyHash, choice: &mut Choice<'_>) {
        let next = self.next(key);
        let (before, after) = self.owners.split_at(next);
        for owner in after.iter().chain(before) {
            if choice.offer(*owner as usize).is_break() {
                return;
            }
            if !self.rare.is_empty() && choice.skips(&self.nodes, &self.large_zones) {
                return self.rank_rare(next, choice);
            }
        }
    }
}

/// Shows the nodes and the density, but not the thousands of points.
impl fmt::Debug for Ring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ring")
            .field("nodes", &self.nodes)
            .field("per_weight", &self.density)
            .finish_non_exhaustive()
    }
}

/// A ring with a number of copies. The nodes of a key only change at points of the ring.
impl Layout for (&Ring, usize) {
    type Span = HashRange;

    fn around(&self, key: &KeyHash) -> (HashRange, Replicas) {
        let (ring, copies) = *self;
        let next = ring.next(*key);
        // The hashes after the last point belong to the first one.
        let (before, last) = match ring.points[next] {
            last if last >= key.0 => (next, last),
            _ => (ring.points.len(), u64::MAX),
        };
        let first = before.checked_sub(1).map_or(0, |at| ring.points[at] + 1);
        let range = HashRange::new(KeyHash(first), KeyHash(last));
        (range.expect("points ascend"), ring.replicas(*key, copies))
    }

    fn rule(&self) -> Option<(&dyn Any, usize)> {
        Some((self.0, self.1))
    }

    /// If both rings spread replicas alike, a key moves only if a changed node stores it in one.
    fn differences(&self, rule: &dyn Any, copies: usize) -> Option<Vec<HashRange>> {
        let (old, new) = (self.0, rule.downcast_ref::<Ring>()?);
        if (old.density, self.1) != (new.density, copies) {
            return None;
        }
        let copies = copies.min(MAX_REPLICAS);
        let [left, joined] = old.nodes.differences(&new.nodes, copies)?;
        if (left.len() + joined.len()) * copies > old.nodes.len() {
            return None;
        }
        let left = left
            .into_iter()
            .flat_map(|node| old.ranges_of(node, copies));
        let joined = joined
            .into_iter()
            .flat_map(|node| new.ranges_of(node, copies));
        let mut ranges = Vec::from_iter(left.chain(joined));
        ranges.sort_unstable();
        ranges.dedup_by(|next, kept| {
            let overlaps = next.first <= kept.last;
            if overlaps {
                kept.last = kept.last.max(next.last);
            }
            overlaps
        });
        Some(ranges)
    }
}

/// Replaces each count by the sum of the earlier ones.
fn counts_to_starts(counts: &mut [u32]) {
    let mut next = 0;
    for count in counts {
        next += core::mem::replace(count, next);
    }
}

/// Checks the number of points of a ring.
pub(crate) fn check_points(count: u64) -> Result<(), PlacementError> {
    check_size("the points of a ring", count, 1..=MAX_POINTS)
}

/// The number of points for each `unit` of weight.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Density {
    points: u32,
    unit: u32,
}

impl Density {
    /// The density of a ring whose points do not depend on weights.
    #[cfg(feature = "ketama")]
    pub(crate) const NONE: Self = Self { points: 0, unit: 1 };

    /// Returns the number of points of these nodes.
    fn check(self, nodes: &Nodes) -> Result<u64, PlacementError> {
        let counts = nodes.iter().map(|node| self.count(node));
        let count = counts.fold(0, u64::saturating_add);
        check_points(count).map(|()| count)
    }

    /// Returns the number of points of a node, rounded up so that each node has a point.
    fn count(self, node: &Node) -> u64 {
        (u64::from(node.weight) * u64::from(self.points)).div_ceil(self.unit.into())
    }

    fn points_of(self, nodes: &Nodes, position: usize) -> impl Iterator<Item = (u64, u32)> + use<> {
        let node = nodes[position];
        (0..self.count(&node)).map(move |point| (mix(node.id.0, point), position as u32))
    }
}

impl fmt::Debug for Density {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.points)?;
        match self.unit {
            1 => Ok(()),
            unit => write!(f, "/{unit}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hash::salt;

    #[test]
    fn a_changed_ring_equals_a_new_one() {
        // Two nodes have a point in common, so that their ids decide.
        let twin = 3 ^ salt(0) ^ salt(1);
        let ids = [3, 5, 900, twin].map(NodeId);
        assert_eq!(mix(3, 1), mix(twin, 0));
        for last in ids {
            let before = Ring::new(ids.into_iter().filter(|id| *id != last)).unwrap();
            let mut ring = before.clone();
            ring.insert(Node::new(last)).unwrap();
            assert_eq!(ring, Ring::new(ids).unwrap());
            ring.remove(last).unwrap();
            assert_eq!(ring, before);
        }
    }
}
