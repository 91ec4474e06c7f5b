//! Shows that the explorer detects bugs: it must find each planted bug, and the machine without the
//! bug must pass the same search.

use synod_raft::planted::Bug;
use synod_testkit::explore::assert_bugs_found;

use super::starts::Start::{
    self, Behind, BirthOfThree, Divergent, Figure8, HalfSnapshot, LateSnapshot, Led, OtherTail,
    TwoLeaders,
};
use super::world::{BARE, Budget};

/// The start and the budget that show each bug.
const TABLE: [(Bug, Start, Budget); 15] = [
    (
        Bug::VoteNotPersisted,
        BirthOfThree,
        BARE.crashes(1).terms(1),
    ),
    (Bug::TermNotPersisted, Divergent, BARE.crashes(1)),
    (Bug::CommitOldTermByCounting, Figure8, BARE.terms(4)),
    (Bug::MajorityMinusOne, BirthOfThree, BARE.terms(1)),
    (Bug::VoteForStaleLog, Behind, BARE),
    (Bug::VoteByLengthOnly, Divergent, BARE),
    (Bug::AppendUnchecked, TwoLeaders, BARE.beats(1)),
    (Bug::TruncateMatching, Led, BARE.proposals(1).copies(1)),
    (Bug::CommitBeyondMatch, OtherTail, BARE.beats(1)),
    (Bug::ReadUnconfirmed, TwoLeaders, BARE.reads(1)),
    (Bug::ReadBeforeFirstCommit, Behind, BARE.reads(1)),
    (Bug::SnapshotOverMatchingLog, LateSnapshot, BARE),
    (Bug::AckBeforeSync, Led, BARE.proposals(1).delays(1)),
    (Bug::CountUnwritten, Led, BARE.proposals(1).delays(1)),
    (Bug::HandOutTwice, HalfSnapshot, BARE.crashes(1)),
];

#[test]
fn each_planted_bug_is_found_and_the_machine_passes_the_same_search() {
    let table = TABLE.map(|(bug, start, budget)| (bug, start.with(budget)));
    assert_bugs_found(&table, 200_000, &[]);
    let all = TABLE.map(|(bug, ..)| bug);
    assert_eq!(all, Bug::ALL, "each bug has its row");
}
