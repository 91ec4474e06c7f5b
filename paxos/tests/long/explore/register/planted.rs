//! The search must find each planted bug that can appear within its limits. The machine without
//! bugs passes the same search.

use synod_paxos::register::planted::Bug;
use synod_testkit::explore::assert_bugs_found;

use super::setups::{Setup, TWO_WRITES};

/// Returns the setup that finds each bug.
fn table() -> Vec<(Bug, Setup)> {
    vec![
        (Bug::MajorityMinusOne, TWO_WRITES),
        (Bug::PromiseNotPersisted, Setup::crashing()),
        (Bug::VoteNotPersisted, Setup::crashing()),
        (Bug::BallotReused, Setup::crashing()),
        (Bug::CacheKeptAfterUnknown, Setup::expiring()),
        (Bug::ReadUnfenced, Setup::reading()),
        (Bug::AcceptKeepsPromise, Setup::written()),
        (Bug::OneRoundTripByOthers, Setup::written()),
        (Bug::RetryBlindly, Setup::creating()),
        (Bug::PurgeEarly, Setup::purging()),
        (Bug::PurgeForgetsPromise, Setup::purging()),
    ]
}

/// Bugs that appear only when acceptors change, which they do not here.
const ELSEWHERE: &[Bug] = &[
    Bug::SettleWithoutRescan,
    Bug::EpochIgnored,
    Bug::EpochsUnordered,
];

#[test]
fn each_planted_bug_is_found_and_the_machine_passes_the_same_search() {
    assert_bugs_found(&table(), 200_000, &[]);
    let placed = |bug: &Bug| ELSEWHERE.contains(bug) || table().iter().any(|(b, _)| b == bug);
    assert!(Bug::ALL.iter().all(placed), "each bug has its row");
}
