//! Rings of nodes with names.

use std::collections::BTreeSet;

use proptest::prelude::*;
use synod_hashring::{KeyHash, MAX_WEIGHT, Named, NamedRing, Node, NodeId, Placement, Plan, Ring};

fn id(name: &str) -> NodeId {
    NodeId(KeyHash::of(name.as_bytes()).0)
}

#[derive(Clone, PartialEq, Debug)]
struct Server {
    name: String,
    number: u32,
}

impl Named for Server {
    fn name(&self) -> &str {
        &self.name
    }

    fn weight(&self) -> u32 {
        1 + self.number % 2
    }

    fn zone(&self) -> &str {
        ["east", "west"][self.number as usize / 4]
    }

    fn rack(&self) -> &str {
        ["a", "b", "c"][self.number as usize % 3]
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::with_cases(24) })]

    #[test]
    fn keys_stay_where_a_ring_of_hashed_names_has_them(changes in prop::collection::vec(0..7_u32, 1..12)) {
        let mut named = NamedRing::default();
        for number in changes {
            let server = Server { name: format!("cache-{number}"), number };
            match named.remove(&server.name) {
                Some(removed) => prop_assert_eq!(removed, server),
                None => named.insert(server).unwrap(),
            }
            prop_assert_eq!(&named, &NamedRing::new(named.nodes().iter().rev().cloned()).unwrap());
            let node = |it: &Server| Node { id: id(&it.name), weight: it.weight(), zone: it.number / 4, rack: it.number % 3 };
            let ring = Ring::new(named.nodes().iter().map(node)).ok();
            for key in (0..20).map(|key| format!("user:{key}")) {
                let hash = KeyHash::of(key.as_bytes());
                prop_assert_eq!(named.get(&key).map(|it| id(&it.name)), ring.as_ref().map(|it| it.locate(hash)));
                let expected = ring.iter().flat_map(|ring| ring.replicas(hash, 4));
                prop_assert!(named.replicas(&key, 4).map(|it| id(&it.name)).eq(expected));
            }
        }
    }
}

#[test]
fn a_ring_may_be_empty() {
    let (empty, one) = (NamedRing::new([]).unwrap(), NamedRing::new(["a"]).unwrap());
    assert_eq!(
        (empty.get("key"), empty.replicas("key", 3).count()),
        (None, 0)
    );
    let mut emptied = one.clone();
    assert_eq!(
        [emptied.remove("b"), emptied.remove("a")],
        [None, Some("a")]
    );
    assert_eq!(emptied, empty);
    let text = Plan::between((&one, 1), (&empty, 1)).with_names(&one, &empty);
    assert!(text.ends_with("\na drops 100.00 %"), "{text}");
}

#[test]
fn a_plan_shows_the_names_of_both_rings() {
    let [old, new] = ["a", "b"].map(|name| NamedRing::new([name]).unwrap());
    let text = Plan::between((&old, 1), (&new, 1)).with_names(&old, &new);
    assert!(
        text.contains("\na gives 100.00 %") && text.contains("\nb gets 100.00 %"),
        "{text}"
    );
}

#[test]
fn a_refusal_names_the_node_and_changes_nothing() {
    let nodes = [("a", 1), ("b", 2), ("c", 1)];
    let mut ring = NamedRing::new(nodes).unwrap();
    for (node, rule) in [(("b", 1), "listed twice"), (("d", 0), "weight")] {
        let at_once = NamedRing::new(nodes.into_iter().chain([node])).unwrap_err();
        assert_eq!(ring.insert(node).unwrap_err(), at_once);
        let text = at_once.to_string();
        assert!(
            text.contains(&format!("{:?}", node.0)) && text.contains(rule),
            "{text}"
        );
    }
    assert_eq!(ring, NamedRing::new(nodes).unwrap());
}

#[test]
fn a_refusal_shows_no_id() {
    let text = |node| NamedRing::new([("a", 1), node]).unwrap_err().to_string();
    let twice = r#"the ring cannot take "a": its name is listed twice"#;
    assert_eq!(text(("a", 1)), twice);
    let light = r#"the ring cannot take "b": its weight (0) must be between 1 and "#;
    assert_eq!(text(("b", 0)), format!("{light}{MAX_WEIGHT}"));
}

#[test]
fn a_walk_reaches_as_many_nodes_as_it_asks_for() {
    let server = |number: u32| Server {
        name: format!("cache-{number}"),
        number: number % 5,
    };
    let zoned = NamedRing::new((0..40).map(server)).unwrap();
    let plain = NamedRing::new((0..40).map(|number| server(number).name)).unwrap();
    for key in ["a", "b", "c"] {
        let hash = KeyHash::of(key.as_bytes());
        let walk = |copies| Vec::from_iter(zoned.replicas(key, copies).map(|it| id(&it.name)));
        let all = walk(usize::MAX);
        assert_eq!((all.len(), BTreeSet::from_iter(&all).len()), (40, 40));
        assert_eq!(all[..16], *zoned.by_id().unwrap().replicas(hash, 16));
        (0..=40).for_each(|copies| assert_eq!(walk(copies), all[..copies]));

        // Without zones, each node is the home of the key once the earlier ones have left.
        let mut rest = plain.clone();
        for node in plain.replicas(key, 40) {
            assert_eq!(rest.get(key), Some(node));
            rest.remove(node);
        }
        assert!(rest.nodes().is_empty());
    }
}

#[test]
#[should_panic(expected = "the number of copies (17) must be at most 16")]
fn a_plan_refuses_more_copies_than_a_move_can_list() {
    let ring = NamedRing::new((0..20).map(|number| number.to_string())).unwrap();
    assert!(Plan::between((&ring, 16), (&ring, 16)).is_empty());
    Plan::between((&ring, 16), (&ring, 17));
}
