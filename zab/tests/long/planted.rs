//! Shows that the simulator detects bugs: it must find each planted bug within a budget of fresh
//! seeds, and ZAB without the bug must pass the seed that shows it.

use synod_sim::Kv;
use synod_testkit::hunt::{BUDGET, Hunt, selected};
use synod_zab::planted::Bug;

use crate::cluster::Cluster;

/// The bugs whose failures must also shrink to the few incidents that they need.
const SHRUNK: [Bug; 3] = [
    Bug::MajorityMinusOne,
    Bug::EpochNotPersisted,
    Bug::ReadUnconfirmed,
];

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
fn each_planted_bug_is_found_and_a_failure_shrinks() {
    for bug in selected(Bug::ALL) {
        let hunt = hunt(bug);
        hunt.find_on_fresh_seeds(BUDGET);
        if SHRUNK.contains(&bug) {
            hunt.assert_shrinks();
        }
    }
}
