//! Shows that the explorer detects bugs: it must find each planted bug, and the machine without the
//! bug must pass the same search.

use synod_testkit::explore::assert_bugs_found;
use synod_zab::planted::Bug;

use super::setups::{
    AHEAD, BEHIND, BIRTH, DIVERGENT, JOINING, LED, NONE, OBSERVED, SHORT, Setup, TWO_LEADERS,
};

/// A setup with pending writes.
const SLOW: Setup = LED.budget(NONE.commands(1).slows(1));

/// A setup in which an established leader sends messages.
const SPOKEN: Setup = AHEAD.budget(NONE.stands(1).beats(1));

/// The setup that shows each bug.
const TABLE: [(Bug, Setup); 15] = [
    (Bug::ElectionIgnoresEpoch, DIVERGENT),
    (Bug::ElectionByIdOnly, BEHIND),
    (Bug::EpochNotPersisted, BIRTH),
    (Bug::AckLeaderBeforeSync, AHEAD),
    (Bug::EpochBeforeHistory, BEHIND),
    (Bug::TruncationSkipped, DIVERGENT),
    (Bug::InFlightLost, JOINING),
    (Bug::CommitsWhileSyncingLost, SPOKEN),
    (Bug::CounterOverflows, SHORT),
    (Bug::ObserversCounted, OBSERVED),
    (Bug::OldAckCounted, JOINING),
    (Bug::CountUnwritten, SLOW),
    (Bug::AckBeforeSync, SLOW),
    (Bug::ReadUnconfirmed, TWO_LEADERS),
    (Bug::MajorityMinusOne, LED),
];

#[test]
fn each_planted_bug_is_found_and_the_machine_passes_the_same_search() {
    assert_bugs_found(&TABLE, 200_000, &[]);
    let all = TABLE.map(|(bug, _)| bug);
    assert_eq!(all, Bug::ALL, "each bug has its row");
}
