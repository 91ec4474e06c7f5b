//! The transcripts in `tests/scenarios`, whose README describes Raft's words.

mod commands;
mod play;
mod words;

use synod_raft::planted::Bug;
use synod_testkit::transcript::Teeth;

use self::play::RaftPlay;

synod_testkit::transcripts! {
    RaftPlay:
        figure_7
        figure_8
        election
        split_vote
        split_vote_of_four
        vote_is_durable
        appends_are_durable
        log_repair
        old_appends
        stale_candidate
        entries_of_earlier_terms
        dead_term
        learner
        configuration_rolled_back
        snapshot
        snapshot_of_what_is_there
        restart
        reads
        pre_vote
        stale_read_1_late_answer
        stale_read_2_transfer
        stale_read_3_lease
        crash_1_before_the_leader
        crash_2_on_the_leader
        crash_3_on_some
        crash_4_on_all
        crash_5_committed
        crash_6_committed_everywhere
        crash_7_split_brain
        torn_write;
}

/// Each classic bug, with the transcripts about it.
const CAUGHT: &[(Bug, &str)] = &[
    (Bug::VoteNotPersisted, "vote_is_durable"),
    (Bug::TermNotPersisted, "stale_candidate"),
    (Bug::CommitOldTermByCounting, "entries_of_earlier_terms"),
    (Bug::MajorityMinusOne, "crash_7_split_brain"),
    (Bug::MajorityMinusOne, "appends_are_durable"),
    (Bug::VoteForStaleLog, "stale_candidate"),
    (Bug::VoteForStaleLog, "figure_7"),
    (Bug::VoteForStaleLog, "figure_8"),
    (Bug::VoteForStaleLog, "crash_5_committed"),
    (Bug::VoteByLengthOnly, "stale_candidate"),
    (Bug::AppendUnchecked, "figure_7"),
    (Bug::AppendUnchecked, "log_repair"),
    (Bug::TruncateMatching, "old_appends"),
    (Bug::CommitBeyondMatch, "crash_7_split_brain"),
    (Bug::ReadUnconfirmed, "stale_read_1_late_answer"),
    (Bug::ReadUnconfirmed, "stale_read_2_transfer"),
    (Bug::ReadUnconfirmed, "stale_read_3_lease"),
    (Bug::ReadBeforeFirstCommit, "reads"),
    (Bug::ReadBeforeFirstCommit, "crash_4_on_all"),
    (Bug::SnapshotOverMatchingLog, "snapshot_of_what_is_there"),
    (Bug::AckBeforeSync, "appends_are_durable"),
    (Bug::CountUnwritten, "appends_are_durable"),
    (Bug::HandOutTwice, "restart"),
];

#[test]
fn each_story_notices_the_bug_that_it_is_about() {
    DIRECTORY.assert_notices::<RaftPlay>(CAUGHT);
}

#[test]
fn each_bug_has_a_story() {
    for bug in Bug::ALL {
        assert!(CAUGHT.iter().any(|(told, _)| *told == bug), "{bug:?}");
    }
}

synod_testkit::teeth!(RaftPlay, TEETH);

const TEETH: Teeth = Teeth {
    story: "\
# One node is a cluster.
start a
quietly timeout a
> a: asks whether it would win term 1
> a: stands for election in term 1
> a: leader in term 1 (won the election)
> a: committed 1@1
expect a leads term 1
",
    first_claim: "a holds nothing",
    wrong_claims: &[
        "a leads term 2",
        "a follows nobody in term 1",
        "a holds 1 1",
        "a holds nothing",
        "a committed 0",
        "a applied x",
        "a learners a",
        "a voters nobody",
        "a snapshot 1",
        "a term 2",
        "a is stopped",
        "x done at 1",
        "a shines",
        "a",
        "a leads term 1\npropose x at a\n> a stores 2@1:x\nexpect x unanswered",
    ],
    wrong_commands: &[
        "crash b",
        "crash a keeping 1",
        "crash a keeping some",
        "elect a",
        "deliver a -> a",
        "deliver a -> * hearsay",
        "late a -> a",
        "sync a",
        "restart a",
        "read r at a by guess",
        "propose a at a",
        "snapshot a through 7",
    ],
};
