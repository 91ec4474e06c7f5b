//! [`Choice`]: the selection of replicas over zones and racks.

use core::ops::ControlFlow;

use crate::NodeId;
use crate::availability::Availability;
use crate::limits::MAX_REPLICAS;
use crate::load_limit::LoadLimit;
use crate::node::Nodes;
use crate::replicas::Replicas;

/// The selection of the replicas of a key. A [`Placement`](crate::Placement) offers nodes in the
/// order in which the key prefers them, and the selection accepts nodes that are up and spreads
/// them over zones and racks.
///
/// Each replica is in a zone with the fewest replicas so far, and within the zone in a rack with
/// the fewest. Among the remaining nodes, the first one in the order of the key is chosen. Zones
/// and racks without a remaining node do not count.
#[derive(Debug)]
pub struct Choice<'a> {
    nodes: &'a Nodes,
    availability: &'a Availability,
    /// Further nodes that are down, in ascending order. They do not affect the levels.
    down: &'a [NodeId],
    /// The limit on the load of each node, if there is one.
    room: Option<&'a LoadLimit<'a>>,
    wanted: usize,
    chosen: [u32; MAX_REPLICAS],
    len: usize,
    /// The number of replicas that the zone of the next replica already has.
    level: usize,
    /// Whether an earlier node in the order was not accepted, but may be at the next level.
    passed_over: bool,
}

impl<'a> Choice<'a> {
    /// Selects `wanted` nodes that are up and have room. `rank` offers all nodes.
    #[inline]
    pub(crate) fn select(
        nodes: &'a Nodes,
        availability: &'a Availability,
        room: Option<&'a LoadLimit<'a>>,
        wanted: usize,
        rank: impl FnMut(&mut Choice<'_>),
    ) -> Replicas {
        let recounted;
        let (all_up, down) = (nodes.all_up(), availability.down());
        let (availability, down) = if availability.is_for(all_up) {
            (availability, &[][..])
        } else if all_up.outlasts(down.len(), wanted) {
            (all_up, down)
        } else {
            recounted = nodes.with_down(down.iter().copied());
            (&recounted, &[][..])
        };
        let choice = Choice {
            nodes,
            availability,
            down,
            room,
            wanted: wanted.min(MAX_REPLICAS).min(availability.up()),
            chosen: [0; MAX_REPLICAS],
            len: 0,
            level: 0,
            passed_over: false,
        };
        choice.complete(rank)
    }

    /// Offers the node at `position` of the placement's [`Nodes`]. After a `Break`, the placement
    /// must stop to offer nodes. A repeated offer of the same node has no effect.
    pub fn offer(&mut self, position: usize) -> ControlFlow<()> {
        if self.is_complete() {
            return ControlFlow::Break(());
        }
        let groups = self.nodes.groups();
        let group = groups[position];
        let (mut in_zone, mut in_rack) = (0, 0);
        for &other in &self.chosen[..self.len] {
            if other as usize == position {
                return ControlFlow::Continue(());
            }
            let other = groups[other as usize];
            in_zone += usize::from(other.zone == group.zone);
            in_rack += usize::from(other.rack == group.rack);
        }
        let is_full = |room: &LoadLimit<'_>| !room.has(self.nodes, position);
        let is_down = !self.availability.is_up(position)
            || !self.down.is_empty() && self.down.binary_search(&self.nodes[position].id).is_ok();
        if is_down || self.room.is_some_and(is_full) {
            return ControlFlow::Continue(());
        }
        if in_zone != self.level || in_rack != self.availability.rack_level(group.zone, in_zone) {
            self.passed_over = true;
            return ControlFlow::Continue(());
        }
        self.take(position)
    }

    /// Returns whether no node in these zones of `nodes` can be the next replica. The placement may then skip
    /// them: the selection ends with a `Break` before they can be chosen again.
    pub(crate) fn skips(&mut self, nodes: &Nodes, zones: &[u32]) -> bool {
        let (groups, chosen) = (self.nodes.groups(), &self.chosen[..self.len]);
        let is_ahead = |zone: &u32| {
            let in_zone = chosen
                .iter()
                .filter(|it| groups[**it as usize].zone == *zone);
            in_zone.count() > self.level
        };
        // A rule that wraps another one may give the nodes other zones.
        let skips = zones.iter().all(is_ahead) && self.nodes.all_up().is_for(nodes.all_up());
        self.passed_over |= skips;
        skips
    }

    #[inline]
    fn take(&mut self, position: usize) -> ControlFlow<()> {
        self.chosen[self.len] = position as u32;
        self.len += 1;
        if self.is_complete() {
            return ControlFlow::Break(());
        }
        let level = self.availability.zone_level(self.len);
        let again = level != self.level && self.passed_over;
        self.level = level;
        if again {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }

    #[inline]
    pub(crate) fn is_complete(&self) -> bool {
        self.len == self.wanted
    }

    /// Calls `rank`, which offers all nodes, until the selection is complete.
    fn complete(mut self, mut rank: impl FnMut(&mut Self)) -> Replicas {
        while !self.is_complete() {
            let before = self.len;
            self.passed_over = false;
            rank(&mut self);
            assert!(
                self.len > before,
                "a placement offers all of its nodes until it is told to stop"
            );
        }
        let mut ids = [NodeId(0); MAX_REPLICAS];
        for (id, position) in ids.iter_mut().zip(&self.chosen[..self.len]) {
            *id = self.nodes[*position as usize].id;
        }
        Replicas::from_distinct(ids, self.len)
    }
}
