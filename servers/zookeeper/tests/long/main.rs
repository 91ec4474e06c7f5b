//! Campaigns in the simulator, and planted bugs. `cargo long-tests -p synod-zookeeper` runs them.
#![allow(clippy::print_stdout, reason = "a test says what it has seen")]
#![allow(clippy::unwrap_used, reason = "helpers of tests fail like tests")]

#[path = "../shared/client.rs"]
mod client;
#[path = "../it/sim/mod.rs"]
mod sim;

use sim::rules::{
    Bug, CONNECTIONS, COURTESY, DEAD, EPHEMERALS, EVENTS, LEASE, LIVE, LOCK, MONOTONIC, ORDER,
    READS, REAL_TIME, REPLICAS, Rule, VERDICT,
};
use synod_sim::Campaign;
use synod_testkit::hunt::{known_seeds, suggest_seed};
use synod_testkit::seeds;
use synod_zookeeper::planted;

/// Each planted bug, with a rule that it must break.
const PLANTED: &[(Bug, Rule)] = &[
    (Bug::Server(planted::Bug::GapIgnored), ORDER),
    (Bug::Server(planted::Bug::DuplicateApplied), ORDER),
    (Bug::Server(planted::Bug::DuplicateApplied), REAL_TIME),
    (Bug::Server(planted::Bug::EventAfterReply), EVENTS),
    (Bug::Server(planted::Bug::ReadOvertakesWrite), ORDER),
    (Bug::Server(planted::Bug::ReadOvertakesWrite), READS),
    (Bug::Server(planted::Bug::ResumeWithoutLog), MONOTONIC),
    (Bug::Server(planted::Bug::OldConnectionNotFenced), ORDER),
    (Bug::Server(planted::Bug::WriteAfterExpiry), EPHEMERALS),
    (Bug::Server(planted::Bug::AnswersWithoutLease), LEASE),
    (Bug::Server(planted::Bug::AnswersWithoutLease), LOCK),
    (Bug::Server(planted::Bug::ExpiryUnconditional), LEASE),
    (Bug::ResetAtElection, CONNECTIONS),
    (Bug::NeverLeads, DEAD),
    (Bug::ExpiryAtDisconnect, LIVE),
    (Bug::SnapshotIgnored, REPLICAS),
    (Bug::InputDropped, COURTESY),
    (Bug::PasswordForgotten, VERDICT),
];

/// The number of seeds within which each planted bug must be found. The rarest shows in one seed of
/// about a hundred.
const BUDGET: u64 = 3_000;

/// The situations that a campaign must reach, and their least numbers in a thousand seeds.
const MARKS: &[(&str, u64)] = &[
    ("clients killed", 1_000),
    ("clients told of an expiry", 300),
    ("closed: no quorum", 10_000),
    ("closed: reset", 200),
    ("closed: session expired", 400),
    ("closed: session moved", 1_500),
    ("connections not read for a while", 100_000),
    ("elections won", 4_000),
    ("events found by setWatches", 4_000),
    ("hand-overs", 200),
    ("locks taken", 5_000),
    ("pauses", 1_000),
    ("pings", 20_000),
    ("proposals lost", 8_000),
    ("proposals repeated", 8_000),
    ("sessions resumed", 10_000),
    ("snapshots restored", 1_500),
    ("sockets stalled", 1_500),
    ("state machines stalled", 1_000),
    ("unanswered writes resolved", 6_000),
];

/// The seeds that show a bug which the server has had.
const KEPT: &str = "
8322684632163490514 # Each lapse of a node's lease restarted the timer of a dead client's session.
";

#[test]
fn no_seed_breaks_a_rule() {
    let summary = seeds::campaign(100, KEPT).run(&sim::SIMULATION);
    seeds::assert_passed(&summary, MARKS);
}

#[test]
fn each_planted_bug_is_found() {
    let is_listed = |&bug| PLANTED.iter().any(|&(it, _)| it == Bug::Server(bug));
    assert!(planted::Bug::ALL.iter().all(is_listed));
    let base = seeds::base();
    for &(bug, rule) in PLANTED {
        let name = format!("{bug:?}: {rule}");
        let campaign = Campaign::new(&base, BUDGET).keep(known_seeds(&name));
        let found = (0..BUDGET).find(|&place| sim::breaks(bug, rule, campaign.seed(place)));
        let Some(place) = found else {
            panic!("{bug:?} does not break \"{rule}\" in {BUDGET} seeds from {base}");
        };
        println!("| {bug:?} | {rule} | {} |", place + 1);
        suggest_seed(&name, campaign.seed(place));
    }
}
