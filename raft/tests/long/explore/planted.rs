//! Shows that the explorer detects bugs: it must find each planted bug, and the machine without the
//! bug must pass the same search.

use synod_raft::planted::Bug;
use synod_testkit::explore::assert_bugs_found;

use super::starts::{BARE, Start};
use super::world::Budget;

/// The start and the budget that show each bug.
const TABLE: [(Bug, Start, Budget); 15] = [
    (
        Bug::VoteNotPersisted,
        Start::BirthOfThree,
        Budget {
            crashes: 1,
            terms: 1,
            ..BARE
        },
    ),
    (
        Bug::TermNotPersisted,
        Start::Divergent,
        Budget { crashes: 1, ..BARE },
    ),
    (
        Bug::CommitOldTermByCounting,
        Start::Figure8,
        Budget { terms: 4, ..BARE },
    ),
    (
        Bug::MajorityMinusOne,
        Start::BirthOfThree,
        Budget { terms: 1, ..BARE },
    ),
    (Bug::VoteForStaleLog, Start::Behind, BARE),
    (Bug::VoteByLengthOnly, Start::Divergent, BARE),
    (
        Bug::AppendUnchecked,
        Start::TwoLeaders,
        Budget { beats: 1, ..BARE },
    ),
    (
        Bug::TruncateMatching,
        Start::Led,
        Budget {
            proposals: 1,
            copies: 1,
            ..BARE
        },
    ),
    (
        Bug::CommitBeyondMatch,
        Start::OtherTail,
        Budget { beats: 1, ..BARE },
    ),
    (
        Bug::ReadUnconfirmed,
        Start::TwoLeaders,
        Budget { reads: 1, ..BARE },
    ),
    (
        Bug::ReadBeforeFirstCommit,
        Start::Behind,
        Budget { reads: 1, ..BARE },
    ),
    (Bug::SnapshotOverMatchingLog, Start::LateSnapshot, BARE),
    (
        Bug::AckBeforeSync,
        Start::Led,
        Budget {
            proposals: 1,
            delays: 1,
            ..BARE
        },
    ),
    (
        Bug::CountUnwritten,
        Start::Led,
        Budget {
            proposals: 1,
            delays: 1,
            ..BARE
        },
    ),
    (
        Bug::HandOutTwice,
        Start::HalfSnapshot,
        Budget { crashes: 1, ..BARE },
    ),
];

#[test]
fn each_planted_bug_is_found_and_the_machine_passes_the_same_search() {
    let table = TABLE.map(|(bug, start, budget)| (bug, start.with(budget)));
    assert_bugs_found(&table, 200_000, &[]);
    let all = TABLE.map(|(bug, ..)| bug);
    assert_eq!(all, Bug::ALL, "each bug has its row");
}
