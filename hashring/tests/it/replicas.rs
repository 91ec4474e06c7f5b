//! Lists of replicas: the nodes are distinct, spread over zones, and up.

use proptest::prelude::*;
use synod_hashring::{Choice, KeyHash, Node, NodeId, Nodes, Placement, Ring};

/// Generates nodes with few zones and racks of different sizes.
fn nodes() -> impl Strategy<Value = Vec<Node>> {
    proptest::collection::vec((0..4_u32, 0..3_u32), 1..24).prop_map(|places| {
        let node = |(id, (zone, rack))| Node::new(NodeId(id)).in_zone(zone).in_rack(rack);
        (1..).zip(places).map(node).collect()
    })
}

/// Generates up to three large zones, and a few nodes in small ones.
fn uneven_nodes() -> impl Strategy<Value = Vec<Node>> {
    let large = proptest::collection::vec((0..3_u32, 0..3_u32, 1..30_u32), 1..16);
    let small = proptest::collection::vec((3..6_u32, 0..3_u32, 1..3_u32), 1..6);
    (large, small).prop_map(|(large, small)| {
        let node = |(id, (zone, rack, weight))| Node {
            id: NodeId(id),
            weight,
            zone,
            rack,
        };
        (1..)
            .zip(small.into_iter().chain(large))
            .map(node)
            .collect()
    })
}

/// A rule with the order of a ring, and zones of its own.
struct Rezoned(Ring, Nodes);

impl Placement for Rezoned {
    fn nodes(&self) -> &Nodes {
        &self.1
    }

    fn position(&self, key: KeyHash) -> usize {
        self.0.position(key)
    }

    fn rank(&self, key: KeyHash, choice: &mut Choice<'_>) {
        self.0.rank(key, choice);
    }
}

/// The reference for [`synod_hashring::Choice`]: counts all zones and racks again for every
/// replica.
fn reference(order: &[Node], copies: usize, is_up: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
    let mut chosen: Vec<Node> = Vec::new();
    while chosen.len() < copies {
        let left: Vec<&Node> = order
            .iter()
            .filter(|node| is_up(node.id) && !chosen.contains(node))
            .collect();
        let in_zone = |n: &Node| chosen.iter().filter(|c| c.zone == n.zone).count();
        let in_rack = |n: &Node| {
            let same = |c: &&Node| (c.zone, c.rack) == (n.zone, n.rack);
            chosen.iter().filter(same).count()
        };
        let fewest = left.iter().map(|node| in_zone(node)).min();
        let next = left.iter().find(|node| {
            let neighbours = left.iter().filter(|other| other.zone == node.zone);
            Some(in_zone(node)) == fewest
                && Some(in_rack(node)) == neighbours.map(|other| in_rack(other)).min()
        });
        let Some(next) = next else {
            break;
        };
        chosen.push(**next);
    }
    chosen.iter().map(|node| node.id).collect()
}

/// Returns all nodes in the order of `key` on the ring.
fn order(ring: &Ring, key: KeyHash) -> Vec<Node> {
    let points: Vec<(u64, u32)> = ring.points().collect();
    let (before, after) = points.split_at(points.partition_point(|(point, _)| *point < key.0));
    let mut order: Vec<Node> = Vec::new();
    for (_, owner) in after.iter().chain(before) {
        let node = ring.nodes()[*owner as usize];
        if !order.contains(&node) {
            order.push(node);
        }
    }
    order
}

proptest! {
    #[test]
    fn lists_match_the_reference(nodes in prop_oneof![nodes(), uneven_nodes()], keys: [u64; 8], copies in 0..17_usize, down: u32) {
        let ring = Ring::with_points(Nodes::new(nodes).unwrap(), 8).unwrap();
        let is_up = |id: NodeId| down >> id.0 & 1 == 0;
        let availability = ring.nodes().with_down((0..32).map(NodeId).filter(|id| !is_up(*id)));
        for key in keys.map(KeyHash) {
            let order = order(&ring, key);
            prop_assert_eq!(ring.locate(key), order[0].id);
            prop_assert_eq!(&ring.replicas(key, copies)[..], reference(&order, copies.min(16), |_| true));
            prop_assert_eq!(&ring.replicas_among(key, copies, &availability)[..], reference(&order, copies.min(16), is_up));
        }
    }

    #[test]
    fn a_rule_that_wraps_a_ring_spreads_over_its_own_zones(nodes in uneven_nodes(), key: u64) {
        let ring = Ring::with_points(Nodes::new(nodes.clone()).unwrap(), 2).unwrap();
        let rezone = |node: Node| node.in_zone(node.id.0 as u32 % 4);
        let order = Vec::from_iter(order(&ring, KeyHash(key)).into_iter().map(rezone));
        let rule = Rezoned(ring, Nodes::new(nodes.into_iter().map(rezone)).unwrap());
        prop_assert_eq!(&rule.replicas(KeyHash(key), 4)[..], reference(&order, 4, |_| true));
    }

    #[test]
    fn a_new_ring_equals_one_that_has_grown(nodes in uneven_nodes(), points in 1..9_u32) {
        let ring = |nodes: &[Node]| Ring::with_points(Nodes::new(nodes.to_vec()).unwrap(), points);
        let mut grown = ring(&nodes[..1]).unwrap();
        nodes[1..].iter().for_each(|node| grown.insert(*node).unwrap());
        prop_assert!(grown.points().is_sorted());
        prop_assert_eq!(grown, ring(&nodes).unwrap());
    }

    #[test]
    fn availability_of_other_nodes_is_accepted(nodes in nodes(), key: u64, down: u32) {
        let old = Nodes::new(nodes).unwrap();
        let availability = old.with_down((0..32).map(NodeId).filter(|id| down >> id.0 & 1 == 1));
        let mut ring = Ring::with_points(old, 8).unwrap();
        ring.insert(Node::new(NodeId(0)).in_zone(9)).unwrap();
        let now = ring.nodes().with_down(availability.down().iter().copied());
        let key = KeyHash(key);
        prop_assert_eq!(ring.replicas_among(key, 3, &availability), ring.replicas_among(key, 3, &now));
    }
}

#[test]
fn zones_take_precedence_over_racks() {
    let node = |id, zone, rack| Node::new(NodeId(id)).in_zone(zone).in_rack(rack);
    let nodes = [node(1, 0, 0), node(2, 0, 0), node(3, 0, 1), node(4, 1, 0)];
    let ring = Ring::new(nodes).unwrap();
    for key in 0..1000_u64 {
        let key = KeyHash::of(&key.to_le_bytes());
        let two = ring.replicas(key, 2);
        assert!(two.contains(&NodeId(4)), "one in each zone: {two:?}");
        let three = ring.replicas(key, 3);
        assert!(three.contains(&NodeId(3)), "one in each rack: {three:?}");
        assert_eq!(two[..], three[..2]);
    }
}
