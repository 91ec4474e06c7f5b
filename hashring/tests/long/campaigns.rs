//! Campaigns of migrations and of the shard map in the simulator.

use synod_hashring::migration::planted::Bug;
use synod_sim::Simulation;
use synod_testkit::hunt::{Hunt, selected};
use synod_testkit::seeds;

use crate::sim::cluster::Cluster;
use crate::sim::coordinator::Coordinator;
use crate::sim::metadata::{Maps, OnRaft};
use crate::sim::store::Mistake;

/// The number of seeds within which each planted bug must be found.
const BUDGET: u64 = 500;
/// The number of seeds for bugs that need several simultaneous faults.
const RARE_BUDGET: u64 = 4_000;
/// The minimum number of occurrences of rare situations for each thousand seeds.
const MARKS: &[(&str, u64)] = &[
    ("crashes", 20_000),
    ("migrations aborted", 300),
    ("migrations finished", 3_000),
    ("migrations forgotten", 50),
    ("migrations given up", 500),
    ("mirrors started again", 5_000),
    ("moves started again", 1_000),
    ("moves ended", 10_000),
    ("moves undone", 300),
    ("plans too old", 2_000),
    ("refusals that taught something", 30_000),
    ("stores crashed", 5_000),
    ("tasks too late", 30_000),
    ("writes passed on", 15_000),
];

fn simulation(bug: Option<Bug>, mistake: Option<Mistake>) -> Simulation<Coordinator, Cluster> {
    Simulation::new(Coordinator { bug }, Cluster { mistake })
}

#[test]
fn no_seed_loses_anything() {
    let summary = seeds::campaign(60, "")
        .replay_with("SYNOD_SEED={seed} cargo long-tests -p synod-hashring no_seed -- --nocapture")
        .run(&simulation(None, None));
    seeds::assert_passed(&summary, MARKS);
}

#[test]
fn all_nodes_have_the_same_map() {
    let summary = seeds::campaign(20, "")
        .replay_with("SYNOD_SEED={seed} cargo long-tests -p synod-hashring same_map -- --nocapture")
        .run(&Simulation::new(OnRaft, Maps));
    seeds::assert_passed(&summary, &[]);
}

#[test]
fn each_planted_bug_of_the_coordinator_is_found() {
    for bug in selected(Bug::ALL) {
        Hunt::new(bug, |bug| simulation(bug, None)).find_on_fresh_seeds(BUDGET);
    }
}

#[test]
fn each_planted_bug_of_a_store_is_found() {
    for mistake in selected(Mistake::ALL) {
        let is_rare = matches!(mistake, Mistake::DoubledTasks | Mistake::OldMirror);
        let budget = if is_rare { RARE_BUDGET } else { BUDGET };
        Hunt::new(mistake, |mistake| simulation(None, mistake)).find_on_fresh_seeds(budget);
    }
}
