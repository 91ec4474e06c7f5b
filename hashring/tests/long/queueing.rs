//! The results of the simulation in the example `policies`.

#[path = "../../examples/policies/queue.rs"]
mod queue;

use queue::{nodes, policies, simulate};

#[test]
fn policies_that_use_loads_are_better() {
    const BLIND: [&str; 5] = [
        "random",
        "round robin",
        "smooth round robin",
        "plain hash",
        "consistent hash",
    ];
    for clients in [1, 20] {
        let policies = policies(&nodes());
        let results = policies
            .iter()
            .map(|(name, make)| (*name, simulate(make, clients, 50_000)));
        let (blind, seeing): (Vec<_>, Vec<_>) = results.partition(|(name, _)| BLIND.contains(name));
        assert_eq!((blind.len(), seeing.len()), (5, 5));
        for (_, without) in &blind {
            for (name, with) in &seeing {
                let is_better = with.p99 * 4 < without.p99 * 3 && with.most < without.most;
                assert!(
                    is_better,
                    "{name} with {clients} clients: {with:?}, {blind:?}"
                );
            }
        }
        let random = blind[0].1;
        assert!(
            seeing.iter().all(|(_, with)| with.p50 < random.p50),
            "{seeing:?}"
        );
    }
}

#[test]
fn requests_for_a_key_go_to_the_same_node() {
    let expected = [
        ("random", 5..15),
        ("plain hash", 97..99),
        ("consistent hash", 97..99),
        ("the same, bounded", 80..95),
    ];
    let policies = policies(&nodes());
    for (name, again) in expected {
        let (_, make) = policies.iter().find(|(other, _)| *other == name).unwrap();
        // The first request of each of the thousand keys does not count.
        let summary = simulate(make, 20, 50_000);
        assert!(again.contains(&summary.again), "{name}: {summary:?}");
    }
}
