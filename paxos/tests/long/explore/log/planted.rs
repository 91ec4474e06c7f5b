//! The search must find each planted bug that can appear within its limits. The machine without
//! bugs passes the same search.

use synod_paxos::log::planted::Bug;
use synod_testkit::explore::assert_bugs_found;

use super::setups::{BIRTH, Setup};

/// Returns the setup that finds each bug.
fn table() -> Vec<(Bug, Setup)> {
    vec![
        (Bug::MajorityMinusOne, BIRTH),
        (Bug::PromiseNotPersisted, Setup::crashing()),
        (Bug::VoteNotPersisted, Setup::promised()),
        (Bug::VoteWithoutBallot, Setup::two_values_unheard()),
        (Bug::BallotReused, Setup::slow()),
        (Bug::SuffixNotProposed, Setup::chosen_with_3()),
        (Bug::FirstVoteWins, Setup::two_values()),
        (Bug::ChosenWithoutBallot, Setup::two_values()),
        (Bug::ReadUnconfirmed, Setup::two_leaders()),
        (Bug::ReadBeforeRecovery, Setup::taken_over()),
        (Bug::CountUnwritten, Setup::slow()),
        (Bug::AcceptKeepsPromise, Setup::unasked()),
        (Bug::ChosenGoesBack, Setup::chosen_with_3()),
        (Bug::ProposesBehindStop, Setup::two_become_three()),
        (Bug::NextOnAccepted, Setup::two_become_one()),
        (Bug::VoidStopCounts, Setup::overtaken()),
        (Bug::AcceptsUnchosenStop, Setup::unready()),
    ]
}

/// Bugs that appear only in parts that the search does not cover: snapshots, work that never ends,
/// quorum reads and leases.
const ELSEWHERE: &[Bug] = &[
    Bug::GapNotFilled,
    Bug::SnapshotDropsVotes,
    Bug::HandOutTwice,
    Bug::TrimUnapplied,
    Bug::QuorumReadDoesNotWait,
    Bug::QuorumReadFromTooFew,
    Bug::LeaseFromAnswer,
    Bug::GrantNotKept,
    Bug::GrantForgotten,
];

#[test]
fn each_planted_bug_is_found_and_the_machine_passes_the_same_search() {
    assert_bugs_found(&table(), 200_000, &[]);
    let placed = |bug: &Bug| ELSEWHERE.contains(bug) || table().iter().any(|(b, _)| b == bug);
    assert!(Bug::ALL.iter().all(placed), "each bug has its row");
}
