//! Single cases that take seconds without optimisation.

use core::fmt::Write as _;

use synod_hashring::{
    Bounded, Diagram, Ketama, KetamaFlavor, KeyHash, Layout, MAX_NODES, MAX_WEIGHT, Modulo, Node,
    NodeId, Placement, PlacementError, Plan, Ring, Slots,
};

use crate::bad_inputs::RULES;
use crate::ketama::ring;

/// The output of `libketama/ketama_test.c` in github.com/RJ/ketama has the checksum in `test.sh`.
/// The output is an empty line, then the hash, the point and the server of a million keys.
#[test]
fn a_million_keys_match_libketama() {
    let ring = ring(KetamaFlavor::Libketama, |i| format!("10.0.1.{i}:11211"));
    let upper = |hash: KeyHash| hash.0 >> 32;
    let range = |key| (&ring, 1).around(&key).0;
    let mut printed = md5::Context::new();
    printed.consume("\n");
    let mut line = String::new();
    for key in 0..1_000_000 {
        line.clear();
        write!(line, "{key}").unwrap();
        let hash = Ketama::key(line.as_bytes());
        let server = ring.server(line.as_bytes()).to_owned();
        // The point of a key is the end of its range. After the last point, it is the first one.
        let mut point = range(hash).last();
        if point == KeyHash(u64::MAX) {
            point = range(KeyHash(0)).last();
        }
        line.clear();
        writeln!(line, "{} {} {server}", upper(hash), upper(point)).unwrap();
        printed.consume(&line);
    }
    let sum = format!("{:x}", printed.finalize());
    assert_eq!(sum, "5672b131391f5aa2b280936aec1eea74");
}

/// The maximum number of nodes with the maximum weight would need a table of at least 10 billion
/// entries.
#[test]
fn weights_that_need_a_huge_table_are_refused() {
    for (name, new) in RULES {
        let heaviest = |id| Node::new(NodeId(id)).with_weight(MAX_WEIGHT);
        let result = new(&mut (0..MAX_NODES as u64).map(heaviest));
        // This rule has no table.
        let fits = name == "rendezvous";
        match result {
            Ok(_) => assert!(fits, "{name}"),
            Err(error) => assert!(matches!(error, PlacementError::Size { .. }), "{name}"),
        }
    }
}

#[test]
fn an_endless_list_of_nodes_is_refused() {
    for (name, new) in RULES {
        let error = new(&mut (0..).map(|id| Node::new(NodeId(id)))).err();
        let nodes = MAX_NODES + 1;
        let expected = PlacementError::TooManyNodes { nodes };
        assert_eq!(error, Some(expected), "{name}");
    }
}

/// The table in the documentation of [`Bounded`].
#[test]
fn the_table_of_moved_keys_is_correct() {
    let assign = |without: u64, excess_percent| -> Vec<NodeId> {
        let nodes = (1..=100).filter(|id| *id != without).map(NodeId);
        let mut bounded = Bounded::new(Ring::new(nodes).unwrap(), excess_percent);
        let keys = (0..10_000_u64).map(|key| KeyHash::of(&key.to_le_bytes()));
        keys.map(|key| bounded.assign(key)).collect()
    };
    let free = assign(0, u16::MAX);
    let differ =
        |one: &[NodeId], other: &[NodeId]| one.iter().zip(other).filter(|(a, b)| a != b).count();
    let row = |excess_percent| {
        let all = assign(0, excess_percent);
        let (mut had, mut changed) = (0, 0);
        for leaves in 1..=10 {
            had += all.iter().filter(|node| **node == NodeId(leaves)).count();
            changed += differ(&all, &assign(leaves, excess_percent));
        }
        let at_home = all.len() - differ(&all, &free);
        format!(
            "{excess_percent} % | {:.0} % | {:.1}",
            at_home as f64 / 100.0,
            changed as f64 / had as f64
        )
    };
    assert_eq!(
        [10, 25, 50, 100].map(row),
        [
            "10 % | 92 % | 6.8",
            "25 % | 98 % | 2.1",
            "50 % | 99 % | 1.1",
            "100 % | 100 % | 1.0"
        ]
    );
}

/// A thousand nodes with 160 points each, and a change that moves nearly all keys.
#[test]
fn diagrams_of_large_clusters_are_small() {
    let ring = Ring::new((1..=1000).map(NodeId)).unwrap();
    let diagram = Diagram::of_layout(ring.nodes(), (&ring, 3));
    let text = diagram.to_string();
    assert_eq!(text.lines().count(), 2 + 16 + 1 + 16);
    assert!(text.contains("968 others"));
    assert!(diagram.to_svg().len() < 30_000);

    let slots = |nodes| {
        let placement = Modulo::new((1..=nodes).map(NodeId)).unwrap();
        Slots::over(&placement, 1).unwrap()
    };
    let diagram = Diagram::of_plan(&Plan::between(&slots(999), &slots(1000)));
    assert!(diagram.to_string().lines().count() <= 1 + 13 * 13);
    assert!(diagram.to_svg().len() < 40_000);
}
