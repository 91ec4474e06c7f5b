//! The bounds of the exploration. `Faults` has the meaning of the five numbers.

use synod_commit::protocol::planted::Bug;
use synod_testkit::explore::Limits;

use super::explorer::{Bounds, Faults, explore};

/// Acceptors on the nodes of the coordinator and the participants.
const SHARED: &[u64] = &[0, 1, 2];

const fn bounds(
    participants: &'static [u64],
    acceptors: &'static [u64],
    faults: [u8; 5],
) -> Bounds {
    Bounds {
        participants,
        acceptors,
        has_all_votes: false,
        faults: Faults(faults),
    }
}

const fn all_votes(mut bounds: Bounds) -> Bounds {
    bounds.has_all_votes = true;
    bounds
}

/// Each search with its approximate number of states. `SYNOD_EXPLORE_STATES` selects those up to a number.
const SEARCHES: &[(Bounds, usize)] = &[
    (all_votes(bounds(&[1], &[], [2, 2, 1, 2, 0])), 3_000),
    (all_votes(bounds(&[1, 2], &[], [1, 1, 0, 1, 0])), 50_000),
    (all_votes(bounds(&[0, 1], &[], [1, 1, 1, 1, 0])), 20_000),
    (all_votes(bounds(&[1, 2], &[], [2, 1, 1, 1, 0])), 2_000_000),
    (bounds(&[1, 2], SHARED, [1, 0, 0, 0, 1]), 20_000),
    (bounds(&[1, 2], SHARED, [0, 1, 0, 0, 1]), 80_000),
    (bounds(&[1, 2], &[3, 4, 5], [0, 1, 0, 0, 1]), 400_000),
    (bounds(&[1, 2], SHARED, [0, 1, 0, 0, 2]), 2_000_000),
    (bounds(&[1, 2], SHARED, [1, 1, 0, 1, 1]), 3_000_000),
    (
        all_votes(bounds(&[1, 2], SHARED, [1, 1, 0, 0, 1])),
        5_000_000,
    ),
];

#[test]
fn no_state_within_the_bounds_breaks_a_rule() {
    let most = Limits::from_env(80_000).states;
    for (bounds, _) in SEARCHES.iter().filter(|(_, states)| *states <= most) {
        let (report, outcomes) = explore(*bounds, None);
        println!("{bounds:?}: {} states after the start", report.distinct - 1);
        report.assert_no_violation(&format!("{bounds:?}"));
        assert_eq!(outcomes.len(), 2, "an outcome was not reached");
    }
}

/// A search has one transaction, so only the simulation finds `BeginsBeforeDurable`. `AbortNotRemembered` needs a crash, a horizon
/// and two ballots among three acceptors, and has a schedule in `forgetting.rs`.
#[test]
fn the_exploration_finds_planted_bugs() {
    let two_phase = |faults| bounds(&[1, 2], &[], faults);
    let alone = bounds(&[1], &[], [1, 0, 0, 0, 0]);
    let paxos = bounds(&[1, 2], SHARED, [0, 1, 0, 0, 1]);
    let one_acceptor = bounds(&[1, 2], &[3], [1, 1, 0, 0, 1]);
    for (bug, bounds) in [
        (Bug::DecisionSentBeforeDurable, two_phase([1, 0, 0, 0, 0])),
        (Bug::VoteSentBeforeDurable, two_phase([1, 0, 0, 0, 0])),
        (Bug::ForgottenBeforeAllAnswered, two_phase([0; 5])),
        (Bug::DecidesAloneAfterYes, two_phase([0, 1, 0, 0, 0])),
        (Bug::AcceptedBeforeDurable, one_acceptor),
        (Bug::AcceptsBelowPromise, paxos),
        (Bug::IgnoresAcceptedDecision, paxos),
        (Bug::AbortsWithoutBallot, paxos),
        (Bug::HorizonBeforeDurable, two_phase([1, 0, 0, 1, 0])),
        (Bug::AcceptorForgetsUndecided, one_acceptor),
        (Bug::DoneBeforeDurable, two_phase([1, 1, 0, 0, 0])),
        (Bug::JoinsCoveredWork, two_phase([0, 0, 0, 1, 0])),
        (Bug::CommitsAloneBeforeDurable, alone),
        (Bug::RefusalAloneNotRemembered, alone),
    ] {
        let failure = explore(bounds, Some(bug)).0.failure;
        let (violation, steps) = failure.unwrap_or_else(|| panic!("{bug:?} is not found"));
        println!("| `{bug:?}` | {} | {} |", steps.len(), violation.rule);
    }
}
