//! A campaign in the simulator, and its planted bugs. `cargo long-tests -p synod-lock` runs them.
#![allow(clippy::print_stdout, reason = "a test says what it has seen")]
#![allow(clippy::unwrap_used, reason = "helpers of tests fail like tests")]

#[path = "../it/sim/mod.rs"]
mod sim;
#[path = "../it/stores.rs"]
mod stores;
#[allow(dead_code, reason = "other modules of `it` use the rest")]
#[path = "../it/support.rs"]
mod support;

use sim::rules::PLANTED;
use sim::scenario::Workload;
use sim::setup::Locks;
use synod_sim::{Campaign, Simulation};
use synod_testkit::hunt::{known_seeds, suggest_seed};

/// The number of seeds within which each planted bug must be found.
const BUDGET: u64 = 1_000;

/// Only one rule is checked for each bug, so that no rule depends on another.
#[test]
fn each_planted_bug_is_found() {
    let base = synod_testkit::seeds::base();
    for &(bug, rule) in PLANTED {
        let planted = Some((bug, rule));
        let name = format!("{bug:?}: {rule}");
        let campaign = Campaign::new(&base, BUDGET).keep(known_seeds(&name));
        let campaign = campaign.threads(1).shrink(None);
        let summary = campaign.run(&Simulation::new(Locks { planted }, Workload));
        let Some((place, failure, _)) = summary.failure else {
            panic!("{bug:?} is not found in {BUDGET} seeds from {base}");
        };
        println!("| {bug:?} | {rule} | {} |", place + 1);
        suggest_seed(&name, failure.plan.seed);
        assert_eq!(failure.breach.rule, rule, "{failure}");
    }
}
