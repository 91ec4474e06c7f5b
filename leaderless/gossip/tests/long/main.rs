//! A campaign in the simulator, and its planted bugs. `cargo long-tests -p synod-gossip` runs them.
#![allow(clippy::unwrap_used, reason = "helpers of tests fail like tests")]

#[path = "../it/host.rs"]
mod host;
#[path = "../it/sim.rs"]
mod sim;

use synod_gossip::machine::Bug;
use synod_testkit::hunt::{BUDGET, Hunt};
use synod_testkit::seeds;

#[test]
fn no_seed_breaks_a_rule() {
    let summary = seeds::campaign(100, "").run(&sim::simulation(None));
    seeds::assert_passed(&summary, &[("down", 1_000), ("alone", 100)]);
}

#[test]
fn each_planted_bug_is_found() {
    for bug in [
        Bug::TrustHearsay,
        Bug::SuspicionOutlivesIncarnation,
        Bug::ForgetLostAddresses,
        Bug::IgnoreStall,
    ] {
        Hunt::new(bug, sim::simulation).find_on_fresh_seeds(BUDGET);
    }
}
