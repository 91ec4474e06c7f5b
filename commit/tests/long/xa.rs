//! The campaign of the transaction manager, and its planted bugs.

#[path = "../it/xa/log.rs"]
mod log;
#[path = "../it/xa/recovery.rs"]
mod recovery;
mod register;
#[path = "../it/xa/simulation.rs"]
mod simulation;
#[allow(dead_code, reason = "the quick tests use the rest")]
#[path = "../it/xa/site.rs"]
mod site;

use synod_testkit::seeds;

use simulation::{Bug, assert_seeds_pass, simulate};

#[test]
fn each_transaction_is_all_or_nothing_as_reported_and_all_locks_are_released() {
    assert_seeds_pass(seeds::count(8));
}

#[test]
fn servers_that_break_their_promises_are_noticed() {
    const SPLIT: &str = "the parties have it";
    for (bug, symptom) in [
        (Bug::DecisionIsNotDurable, SPLIT),
        (Bug::EarlierHolderIsNotFenced, SPLIT),
        (Bug::BranchIsTakenForFinished, SPLIT),
        // The manager reports the branch, and commits it when it is listed again.
        (Bug::BranchIsNotListed, "cannot prove the commit"),
    ] {
        let shows = |seed| simulate(seed, Some(bug)).is_err_and(|error| error.contains(symptom));
        assert!((0..200).any(shows), "{bug:?}");
    }
}
