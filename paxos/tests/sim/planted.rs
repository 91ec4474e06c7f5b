//! The simulator must find each planted bug within a limited number of fresh seeds. Multi-Paxos
//! without the bug passes the seed that finds it.

use core::time::Duration;

use synod_paxos::log::planted::Bug;
use synod_sim::{Campaign, Kv, ShrinkBudget, Simulation, test_shard};

use crate::cluster::Cluster;
use crate::seeds;

/// The number of seeds in which each bug must be found.
const BUDGET: u64 = 2_000;

/// Bugs that need a schedule of several crashes and lost messages, which random seeds almost never
/// contain. Each has a test with its schedule, see `each_broken_rule_breaks_its_story` in
/// `paxos/tests/it/log/changes.rs`.
const BY_STORY: [Bug; 3] = [
    Bug::ProposesBehindStop,
    Bug::AcceptsUnchosenStop,
    Bug::VoidStopCounts,
];

fn simulation(bug: Bug, is_planted: bool) -> Simulation<Cluster, Kv> {
    let cluster = Cluster {
        bug: is_planted.then_some(bug),
        fast: Bug::FAST.contains(&bug),
        focus: None,
    };
    Simulation::new(cluster, Kv)
}

/// Lease bugs that almost no seed finds. A leader that is cut off steps down within two election
/// rounds, long before its lease would end, and this hides them. Tests with their schedules find
/// them (`tests/it/log/leases.rs`).
const BY_NAME: [Bug; 3] = [Bug::LeaseFromAnswer, Bug::GrantNotKept, Bug::GrantForgotten];

/// Finds each bug on fresh seeds, and prints the number of seeds that it took. `SYNOD_BUG` selects
/// one bug. `SYNOD_BASES` sets the number of seed bases, and prints the median and the maximum.
/// Without `SYNOD_BUG`, a run covers every fourth bug ([`test_shard`]), or all of them with
/// `SYNOD_SHARD=all`.
#[test]
fn each_planted_bug_is_found() {
    let only = std::env::var("SYNOD_BUG").ok();
    let bases = std::env::var("SYNOD_BASES").ok();
    let bases = bases.and_then(|bases| bases.parse().ok()).unwrap_or(1);
    let all = Bug::ALL.into_iter().chain(Bug::FAST);
    let bugs = match &only {
        Some(only) => Vec::from_iter(all.filter(|bug| *only == format!("{bug:?}"))),
        None => test_shard(
            4,
            all.filter(|b| !BY_NAME.contains(b) && !BY_STORY.contains(b)),
        ),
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
            let summary = campaign.run(&simulation(bug, true));
            match summary.failure {
                None => missed.push((bug, base)),
                Some((place, failure, _)) => {
                    let clean = simulation(bug, false).run(failure.plan.seed);
                    assert!(clean.is_ok(), "without {bug:?}: {clean:?}");
                    let time = summary.time + failure.at;
                    let cost = (time.as_secs_f64(), summary.wall.as_secs_f64());
                    // With this threshold, the rule returns two values only where none can have
                    // been chosen. That breaks no log, but an assertion in the code that there is
                    // one value.
                    let own = bug == Bug::LeastThreshold;
                    // This bug can store a promise below the node's own votes, which the next start refuses.
                    let is_refused =
                        bug == Bug::BallotReused && failure.breach.evidence.contains("VoteAhead");
                    let seen = own || is_refused || failure.breach.rule != "nothing panics";
                    assert!(seen, "{bug:?} breaks a rule: {:?}", failure.breach);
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

/// A failing run shrinks to a much smaller one that breaks the same rule. Some failing seeds do not
/// shrink much within this effort, because each omission changes everything after it, but one of a
/// few does. Each commit runs one of three bugs.
#[test]
fn a_failure_shrinks_to_what_it_needs() {
    let bugs = [
        Bug::MajorityMinusOne,
        Bug::FirstVoteWins,
        Bug::ReadUnconfirmed,
    ];
    for bug in test_shard(3, bugs) {
        let simulation = simulation(bug, true);
        let small = (0..FEW).any(|k| shrinks(&simulation, &format!("{}{k}", seeds::base())));
        assert!(small, "{bug:?} stays large on each of {FEW} seeds");
    }
}

/// The number of failing seeds that may stay large.
const FEW: u64 = 5;

/// Finds a failing seed, shrinks it, and repeats the result. Returns whether it became small.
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
