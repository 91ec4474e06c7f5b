//! The real client and the real lock table in the simulator of `synod-sim`. `../README.md` describes the model.
#![allow(clippy::print_stdout, reason = "a test says what it has seen")]
#![allow(
    clippy::std_instead_of_alloc,
    clippy::std_instead_of_core,
    clippy::unwrap_used,
    reason = "tests have std, and helpers of tests fail like tests"
)]

mod claims;
mod ledger;
mod node;
mod resource;
mod rules;
mod scenario;
mod schedules;
mod server;
mod setup;

use rules::PLANTED;
use scenario::Workload;
use setup::Locks;
use synod_sim::{Campaign, Simulation};

/// The default base of the seeds.
const BASE: &str = "synod";
/// The number of seeds within which each planted bug must be found.
const BUDGET: u64 = 1_000;
/// The situations that each campaign must reach, and their least numbers in a thousand seeds.
const COMMON: &[(&str, u64)] = &[
    ("failures: cancelled", 10_000),
    ("failures: held", 10_000),
    ("failures: servers", 8_000),
    ("grants while an expired holder is paused", 500),
    ("grants: exclusive", 15_000),
    ("grants: read lease", 12_000),
    ("grants: shared", 4_000),
    ("holders crashed", 1_500),
    ("losses: broken", 400),
    ("losses: expired", 500),
    ("losses: recalled", 5_000),
    ("messages doubled", 50_000),
    ("messages lost", 150_000),
    ("releases unconfirmed", 4_000),
    ("requests that arrive after their claim", 20_000),
    ("server clocks stepped back", 800),
    ("server clocks stepped forwards", 800),
    ("servers restarted with data", 3_000),
    ("servers restarted without data", 700),
    ("stale writes refused", 25_000),
    ("wake-ups of one of several waiters", 2_500),
];
/// The same for situations that a short campaign may miss.
const RARE: &[(&str, u64)] = &[
    ("clock jumps", 500),
    ("conflicting holders under bad clocks", 10),
    ("failures: broken", 150),
    ("grants with ordered tokens from clocks", 7_000),
    ("grants: permit", 5_000),
    ("losses: revoked", 30),
];

#[test]
fn no_seed_breaks_a_rule() {
    let simulation = Simulation::new(Locks { planted: None }, Workload);
    let summary = Campaign::from_env(BASE, 60).run(&simulation);
    summary.assert_reached(&Vec::from_iter(COMMON.iter().map(|(mark, _)| *mark)));
    if summary.seeds >= 500 {
        assert_eq!(
            summary.missed(&[COMMON, RARE].concat()),
            Vec::<String>::new()
        );
    }
}

/// Only one rule is checked for each bug, so that no rule depends on another.
#[test]
fn each_planted_bug_is_found() {
    let base = std::env::var("SYNOD_SEED_BASE").unwrap_or_else(|_| BASE.into());
    for &(bug, rule) in PLANTED {
        let planted = Some((bug, rule));
        let campaign = Campaign::new(&base, BUDGET).threads(1).shrink(None);
        let summary = campaign.run(&Simulation::new(Locks { planted }, Workload));
        let Some((place, failure, _)) = summary.failure else {
            panic!("{bug:?} is not found in {BUDGET} seeds from {base}");
        };
        println!("| {bug:?} | {rule} | {} |", place + 1);
        assert_eq!(failure.breach.rule, rule, "{failure}");
    }
}
