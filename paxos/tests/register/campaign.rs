//! Campaigns over many seeds: no seed fails, the runs cover all features, and planted bugs are
//! found.

use std::panic::catch_unwind;

use synod_paxos::register::planted::Bug;
use synod_sim::CoverageCounters;
use synod_testkit::{cases, seeds};

use super::world::{Plan, World};

/// The events that every campaign must reach.
const EVENTS: &[&str] = &[
    "done",
    "refused",
    "unknown",
    "mismatched",
    "asked",
    "purged",
    "crashed",
];

/// Returns the counters of a run, or `None` after a violation.
fn run(seed: u64, steps: bool, bug: Option<Bug>) -> Option<CoverageCounters> {
    catch_unwind(|| World::new(Plan { seed, steps, bug }).run()).ok()
}

fn storm(steps: bool, count: u64, further_events: &[&str]) {
    let from = std::env::var("SYNOD_SEED").ok();
    let from: u64 = from.and_then(|text| text.parse().ok()).unwrap_or(0);

    let mut all = CoverageCounters::default();
    for seed in from..from + seeds::count(count) {
        all.merge(&run(seed, steps, None).unwrap_or_else(|| panic!("seed {seed} fails")));
    }

    println!("steps {steps}: {all:?}");
    for event in EVENTS.iter().chain(further_events) {
        assert!(all.get(event) > 0, "{event}");
    }
}

#[test]
fn registers_are_linearizable_whatever_happens() {
    storm(false, cases!(3, 150), &[]);
}

#[test]
fn registers_are_linearizable_while_the_acceptors_change() {
    storm(true, cases!(3, 100), &["stepped", "settled", "overtaken"]);
}

#[test]
fn planted_bugs_are_found() {
    // `EpochsUnordered` appears in one of several thousand seeds, so `steps.rs` has its schedule as
    // a test.
    let drawn = Bug::ALL.iter().filter(|bug| **bug != Bug::EpochsUnordered);
    for &bug in drawn.take(cases!(1, usize::MAX)) {
        let steps = matches!(bug, Bug::SettleWithoutRescan | Bug::EpochIgnored);
        let seed = (0..500).find(|seed| run(*seed, steps, Some(bug)).is_none());
        println!("{bug:?}: seed {seed:?}");
        assert!(seed.is_some(), "{bug:?} is not found");
    }
}
