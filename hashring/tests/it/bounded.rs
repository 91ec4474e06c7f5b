//! Bounded loads: no node exceeds its limit, and a key goes to the first possible node.

use proptest::prelude::*;
use synod_hashring::{Bounded, KeyHash, Node, NodeId, Placement, PlacementError, Rendezvous, Ring};

/// Returns all nodes in the order of `key`. They are in one zone, and fit into one list of
/// replicas.
fn order(placement: &Rendezvous, key: KeyHash) -> Vec<Node> {
    let ids = placement.replicas(key, 16);
    let nodes = placement.nodes();
    ids.iter().map(|id| *nodes.get(*id).unwrap()).collect()
}

#[derive(Clone, Debug)]
enum Step {
    /// Assigns among the nodes without a bit in this mask.
    Assign(u64, u64),
    Release(usize),
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        // There are few keys, so that some are frequent.
        6 => (0..20_u64, prop_oneof![Just(0), 0..512_u64]).prop_map(|(key, down)| Step::Assign(key, down)),
        2 => any::<usize>().prop_map(Step::Release),
        1 => Just(Step::Restart),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(synod_testkit::cases!(32, 256)))]

    #[test]
    fn a_key_goes_to_the_first_node_below_its_limit(
        weights in proptest::collection::vec(1..9_u32, 1..9),
        excess_percent in 0..200_u16,
        steps in proptest::collection::vec(step(), 0..200),
    ) {
        let node = |(id, weight)| Node::new(NodeId(id)).with_weight(weight);
        let placement = Rendezvous::new((1..).zip(weights).map(node)).unwrap();
        let mut bounded = Bounded::new(placement.clone(), excess_percent);
        let mut assigned: Vec<NodeId> = Vec::new();
        let mut was_uneven = false;
        for step in steps {
            let load = |id, assigned: &[NodeId]| assigned.iter().filter(|node| **node == id).count() as u64;
            match step {
                Step::Assign(key, down) => {
                    let key = KeyHash::of(&key.to_le_bytes());
                    let is_up = |node: &&Node| down >> node.id.0 & 1 == 0;
                    let up: Vec<Node> = placement.nodes().iter().filter(is_up).copied().collect();
                    let whole: u64 = up.iter().map(|node| u64::from(node.weight)).sum();
                    let total = up.iter().map(|node| load(node.id, &assigned)).sum::<u64>() + 1;
                    let bound = |node: &Node| {
                        (total * u64::from(node.weight) * (100 + u64::from(excess_percent))).div_ceil(100 * whole)
                    };
                    let order: Vec<Node> = order(&placement, key).into_iter().filter(|node| is_up(&node)).collect();
                    let first = order.iter().find(|node| load(node.id, &assigned) < bound(node));
                    let availability = placement.nodes().with_down((1..9).filter(|id| down >> id & 1 == 1).map(NodeId));
                    let chosen = if down == 0 {
                        Some(bounded.assign(key))
                    } else {
                        bounded.assign_among(key, &availability)
                    };
                    prop_assert_eq!(chosen, first.map(|node| node.id));
                    prop_assert_eq!(chosen.is_none(), up.is_empty());
                    assigned.extend(chosen);
                    was_uneven |= down > 0;
                    let is_above = |node: &&Node| load(node.id, &assigned) > bound(node);
                    prop_assert!(was_uneven || order.iter().find(is_above).is_none());
                }
                Step::Release(which) if !assigned.is_empty() => {
                    let node = assigned.swap_remove(which % assigned.len());
                    prop_assert_eq!(bounded.release(node), Ok(()));
                    was_uneven = true;
                }
                Step::Release(_) => prop_assert_eq!(bounded.release(NodeId(1)), Err(PlacementError::Idle(NodeId(1)))),
                Step::Restart => {
                    let again = Bounded::restore(placement.clone(), excess_percent, bounded.loads()).unwrap();
                    prop_assert_eq!(&again, &bounded);
                    bounded = again;
                }
            }
            for (id, found) in bounded.loads() {
                prop_assert_eq!(found, load(id, &assigned));
            }
        }
    }
}

#[test]
fn loads_of_unknown_nodes_are_refused() {
    let ring = Ring::new([NodeId(1), NodeId(2)]).unwrap();
    let strange = Bounded::restore(ring.clone(), 25, [(NodeId(3), 1)]);
    assert_eq!(strange, Err(PlacementError::Unknown(NodeId(3))));
    assert_eq!(
        Bounded::new(ring, 25).release(NodeId(3)),
        Err(PlacementError::Unknown(NodeId(3)))
    );
}
