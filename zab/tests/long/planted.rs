//! Shows that the simulator detects bugs: it must find each planted bug within a budget of fresh
//! seeds, and ZAB without the bug must pass the seed that shows it.

use synod_sim::Kv;
use synod_testkit::hunt::{BUDGET, Hunt, selected};
use synod_zab::planted::Bug;

use crate::cluster::Cluster;

fn hunt(bug: Bug) -> Hunt<Cluster, Kv> {
    Hunt::new(bug, |bug| {
        let cluster = Cluster {
            bug,
            ..Cluster::default()
        };
        cluster.simulation()
    })
}

#[test]
fn each_planted_bug_is_found() {
    for bug in selected(Bug::ALL) {
        hunt(bug).find_on_fresh_seeds(BUDGET);
    }
}

#[test]
fn a_failure_shrinks_to_what_it_needs() {
    let bugs = [
        Bug::MajorityMinusOne,
        Bug::EpochNotPersisted,
        Bug::ReadUnconfirmed,
    ];
    for bug in bugs {
        hunt(bug).assert_shrinks();
    }
}
