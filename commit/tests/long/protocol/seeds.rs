//! Campaigns in the simulator.

use synod_commit::protocol::planted::Bug;
use synod_sim::{Campaign, Simulation, Summary};
use synod_testkit::hunt::Hunt;
use synod_testkit::seeds;

use super::scenario::Workload;
use super::system::System;

/// The situations that each campaign must reach.
const COMMON: &[&str] = &[
    "crashes with prepared work",
    "decided alone",
    "outcomes: committed",
    "outcomes: in doubt",
    "outcomes: refused",
    "outcomes: timed out",
    "promises with a decision",
    "work joined again after a read-only vote",
];

/// The same for situations that a short campaign may miss, with their least numbers in a thousand seeds.
const RARE: &[(&str, u64)] = &[
    ("ballots preempted", 10_000),
    ("decided after doubt", 2_000),
    ("full coordinators", 2_000),
    ("resolved by an operator", 500),
    ("torn writes", 1_000),
];

fn without_coordinator(acceptors: usize, count: u64) -> Summary {
    let system = System {
        acceptors: Some(acceptors),
        is_fatal: true,
        bug: None,
    };
    seeds::campaign(count, "").run(&Simulation::new(system, Workload))
}

#[test]
fn no_seed_breaks_a_rule() {
    let summary = seeds::campaign(20, "").run(&Simulation::new(System::default(), Workload));
    seeds::assert_passed(&summary, RARE);
    summary.assert_reached(COMMON);
}

#[test]
fn paxos_commit_finishes_without_the_coordinator_and_f_acceptors() {
    for acceptors in [1, 3, 5] {
        let summary = without_coordinator(acceptors, 4);
        summary.assert_reached(&["prepared"]);
        assert_eq!(summary.marks.get("blocked"), 0);
    }
}

/// The scenario permits locks only where the status says that they wait for the coordinator.
#[test]
fn c4_two_phase_commit_blocks_without_the_coordinator() {
    without_coordinator(0, 16).assert_reached(&["blocked"]);
}

/// The exploration finds `HorizonBeforeDurable`, and a schedule in `forgetting.rs` finds `AbortNotRemembered`.
#[test]
fn the_simulation_finds_planted_bugs() {
    let bugs = [
        (Bug::DecisionSentBeforeDurable, 0),
        (Bug::VoteSentBeforeDurable, 0),
        (Bug::ForgottenBeforeAllAnswered, 0),
        (Bug::DecidesAloneAfterYes, 0),
        (Bug::AcceptedBeforeDurable, 3),
        (Bug::AcceptsBelowPromise, 3),
        (Bug::IgnoresAcceptedDecision, 3),
        (Bug::AbortsWithoutBallot, 3),
        (Bug::BeginsBeforeDurable, 0),
        (Bug::AcceptorForgetsUndecided, 3),
        (Bug::DoneBeforeDurable, 0),
        (Bug::JoinsCoveredWork, 0),
        (Bug::CommitsAloneBeforeDurable, 0),
        (Bug::RefusalAloneNotRemembered, 0),
    ];
    // The seeds are fixed, since other ones can take half a minute to reach the rarest bug.
    for (bug, acceptors) in bugs {
        let simulation = |bug| {
            let system = System {
                bug,
                acceptors: Some(acceptors),
                is_fatal: false,
            };
            Simulation::new(system, Workload)
        };
        Hunt::new(bug, simulation).find(Campaign::new(seeds::DEFAULT_BASE, 1_000).threads(1));
    }
}
