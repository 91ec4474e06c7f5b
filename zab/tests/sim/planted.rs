//! Shows that the simulator detects bugs: it must find each planted bug within a budget of fresh
//! seeds, and ZAB without the bug must pass the seed that shows it.

use core::time::Duration;

use synod_sim::{Campaign, Kv, ShrinkBudget, Simulation, test_shard};
use synod_zab::planted::Bug;

use crate::cluster::Cluster;
use crate::seeds;

/// The number of seeds in which the simulator must find each bug.
const BUDGET: u64 = 2_000;

fn plant(bug: Bug) -> Simulation<Cluster, Kv> {
    Simulation::new(
        Cluster {
            bug: Some(bug),
            focus: None,
        },
        Kv,
    )
}

/// Finds planted bugs on fresh seeds, and prints the number of seeds for each. `SYNOD_BUG` selects
/// one bug. `SYNOD_BASES` repeats the search on this number of bases, and prints the median and the
/// maximum. Without `SYNOD_BUG` each commit tests one bug in three ([`test_shard`]), and with
/// `SYNOD_SHARD=all` all of them.
#[test]
fn each_planted_bug_is_found() {
    let only = std::env::var("SYNOD_BUG").ok();
    let bases = std::env::var("SYNOD_BASES").ok();
    let bases = bases.and_then(|bases| bases.parse().ok()).unwrap_or(1);
    let bugs = match &only {
        Some(only) => Vec::from_iter(Bug::ALL.into_iter().filter(|b| *only == format!("{b:?}"))),
        None => test_shard(3, Bug::ALL),
    };
    let mut missed = Vec::new();
    println!("| planted bug | seeds: median, worst | virtual s | s | caught as |");
    println!("|---|---|---|---|---|");
    for bug in bugs {
        let mut found = Vec::new();
        for k in 0..bases {
            let base = format!(
                "{}{}",
                seeds::base(),
                if k == 0 { String::new() } else { k.to_string() }
            );
            let campaign = Campaign::new(&base, BUDGET).shrink(None);
            let summary = campaign.run(&plant(bug));
            match summary.failure {
                None => missed.push((bug, base)),
                Some((place, failure, _)) => {
                    let clean = Simulation::new(Cluster::default(), Kv).run(failure.plan.seed);
                    assert!(clean.is_ok(), "without {bug:?}: {clean:?}");
                    let time = summary.time + failure.at;
                    let cost = (time.as_secs_f64(), summary.wall.as_secs_f64());
                    found.push((place + 1, cost, failure.breach.rule));
                }
            }
        }
        found.sort_by_key(|(seeds, ..)| *seeds);
        let mut rules: Vec<_> = found.iter().map(|(.., rule)| *rule).collect();
        rules.sort_unstable();
        rules.dedup();
        if let (Some(median), Some(worst)) = (found.get(found.len() / 2), found.last()) {
            println!(
                "| {bug:?} | {}, {} | {:.0}, {:.0} | {:.1}, {:.1} | {} |",
                median.0,
                worst.0,
                median.1.0,
                worst.1.0,
                median.1.1,
                worst.1.1,
                rules.join("; ")
            );
        }
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}

/// The shrinker must reduce a failure to a much smaller one that violates the same invariant. It
/// does not reduce every failing seed by much within this budget, since each removed incident
/// changes all later events. One of a few seeds is enough. Each commit tests one bug in three.
#[test]
fn a_failure_shrinks_to_what_it_needs() {
    let bugs = [
        Bug::MajorityMinusOne,
        Bug::EpochNotPersisted,
        Bug::ReadUnconfirmed,
    ];
    for bug in test_shard(3, bugs) {
        let simulation = plant(bug);
        let small = (0..FEW).any(|k| shrinks(&simulation, &format!("{}{k}", seeds::base())));
        assert!(small, "{bug:?} stays large on each of {FEW} seeds");
    }
}

/// The number of failing seeds that may stay large.
const FEW: u64 = 5;

/// Finds a failure, reduces it, and repeats the reduced run. Returns whether the reduction
/// succeeded.
fn shrinks(simulation: &Simulation<Cluster, Kv>, base: &str) -> bool {
    let campaign = Campaign::new(base, BUDGET).shrink(None);
    let (_, failure, _) = campaign.run(simulation).failure.expect("it is found");
    let seed = failure.plan.seed;
    let effort = ShrinkBudget {
        runs: 200,
        time: Duration::from_secs(30),
    };
    let shrunk = simulation.shrink(seed, effort).expect("the seed fails");
    let (faults, asked) = shrunk.left();
    println!(
        "{}: {faults} of {} faults and {asked} of {} operations, {} runs",
        failure.breach.rule, shrunk.before.0, shrunk.before.1, shrunk.runs
    );
    let again = simulation.replay(seed, &shrunk.schedule, 0);
    let again = again.expect_err("what is left still breaks it");
    assert_eq!(again.breach.rule, failure.breach.rule);
    let before = shrunk.before.0 + shrunk.before.1;
    (faults + asked) * 4 <= before || faults + asked <= 20
}
