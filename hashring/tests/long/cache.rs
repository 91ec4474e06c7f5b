//! The results of the example `cache`.

use synod_hashring::{Modulo, NodeId, Ring};

#[path = "../../examples/cache/simulation.rs"]
mod simulation;

use simulation::{Cache, Change};

/// Checks that the keys of the plan move, and that the hit rate recovers.
fn check(change: &Change) {
    let planned = change.plan.share();
    assert!(
        (change.moved - planned).abs() < 0.01,
        "{planned} for {}",
        change.moved
    );
    let [before, _, later] = change.hits;
    assert!((before - later).abs() < 0.03, "{before}, later {later}");
}

#[test]
fn a_change_of_a_ring_moves_few_cached_keys() {
    let mut ring = Ring::new((1..=10).map(NodeId)).unwrap();
    let mut cache = Cache::new(&ring).unwrap();
    ring.insert(NodeId(11).into()).unwrap();
    let join = cache.change(&ring).unwrap();
    ring.remove(NodeId(3)).unwrap();
    let death = cache.change(&ring).unwrap();
    for change in [&join, &death] {
        check(change);
        assert!(change.moved < 0.1);
        assert!(change.hits[1] > change.hits[0] - 0.05, "{:?}", change.hits);
    }
    assert_eq!(death.losers, [NodeId(3)].into(), "no other entry is lost");
}

#[test]
fn a_change_with_modulo_empties_the_cache() {
    let mut modulo = Modulo::new((1..=10).map(NodeId)).unwrap();
    let mut cache = Cache::new(&modulo).unwrap();
    modulo.remove(NodeId(3)).unwrap();
    let death = cache.change(&modulo).unwrap();
    check(&death);
    assert!(death.moved > 0.85);
    assert!(death.hits[1] < death.hits[0] - 0.2, "{:?}", death.hits);
    assert_eq!(death.losers.len(), 10);
}
