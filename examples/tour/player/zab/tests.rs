//! The schedules notice planted bugs, and the runner notices errors in these words.

use std::collections::BTreeSet;

use synod_testkit::transcript::{Mode, Teeth, play, tell};
use synod_zab::planted::Bug;

use crate::tests::assert_notices;
use crate::{ALGORITHMS, read};

/// Each classic bug, with the transcript about it.
const CAUGHT: &[(Bug, &str)] = &[
    (Bug::ElectionIgnoresEpoch, "primary_order"),
    (Bug::ElectionByIdOnly, "primary_order"),
    (Bug::EpochNotPersisted, "phases"),
    (Bug::AckLeaderBeforeSync, "crash_while_synchronising"),
    (Bug::EpochBeforeHistory, "crash_while_synchronising"),
    (Bug::TruncationSkipped, "truncation"),
    (Bug::InFlightLost, "late_follower"),
    (Bug::CommitsWhileSyncingLost, "late_follower"),
    (Bug::CounterOverflows, "epoch_used_up"),
    (Bug::ObserversCounted, "observer"),
    (Bug::OldAckCounted, "late_follower"),
    (Bug::CountUnwritten, "phases"),
    (Bug::AckBeforeSync, "phases"),
    (Bug::ReadUnconfirmed, "stale_read"),
    (Bug::MajorityMinusOne, "phases"),
];

#[test]
fn each_bug_has_a_story_that_notices_it() {
    assert_notices("zab", CAUGHT);
    for bug in Bug::ALL {
        assert!(CAUGHT.iter().any(|(told, _)| *told == bug), "{bug:?}");
    }
}

/// The schedule `phases` announces the paper's names, and its exceptions.
#[test]
fn the_phases_have_the_messages_of_the_paper() {
    let text = read("zab/phases");
    let lines = play(ALGORITHMS, &text);
    let frames = lines.iter().flat_map(|it| &it.frames);
    let messages = frames.flat_map(|it| &it.sent);
    let kinds = BTreeSet::from_iter(messages.filter_map(|(.., text)| text.split(' ').next()));

    let paper =
        "CEPOCH NEWEPOCH ACK-E NEWLEADER ACK-LD COMMIT-LD PROPOSE ACK COMMIT".to_lowercase();
    assert_eq!(
        kinds,
        BTreeSet::from_iter(paper.split(' ').chain(["vote", "diff"]))
    );
}

#[test]
fn the_runner_notices_errors() {
    TEETH.check();
}

const TEETH: Teeth = Teeth {
    algorithms: ALGORITHMS,
    story: "\
# Two servers are an ensemble.
start zab A B
quietly boot A
> A has no leader: started
quietly boot B
> B has no leader: started
quietly settle
> B proposes epoch 1
> B leads epoch 1: a quorum has what it began with
> A is follower of B in epoch 1: the leader is established
expect B leads epoch 1
",
    first_claim: "A is down",
    wrong_claims: &[
        "B leads epoch 2",
        "A leads epoch 1",
        "A is follower of A",
        "A is without a leader",
        "A is down",
        "A holds 1.1:x",
        "A applied x",
        "A committed 1",
        "A accepted 2",
        "A entered 0",
        "A told x done",
        "A voters A",
        "A shines",
        "A",
        "leads epoch 1",
    ],
    wrong_commands: &["boot A", "sync A", "deliver A -> B", "voters C at A"],
};

#[test]
fn links_keep_order_and_lose_nothing() {
    let with = |command: &str| {
        let commands = format!("quietly propose x at B\nquietly read r at B\n{command}\nexpect");
        let story = TEETH.story.replace("expect", &commands);
        tell("story.txt", &play(ALGORITHMS, &story), Mode::Rewrite)
    };
    assert!(with("deliver B -> A").is_ok());
    assert!(with("deliver B -> A propose\ndeliver B -> A commit").is_ok());
    let late = with("deliver B -> A commit").unwrap_err();
    assert!(late.contains("a link keeps order"), "{late}");
    for command in ["drop B -> A", "repeat B -> A"] {
        let lost = with(command).unwrap_err();
        assert!(lost.contains("a link loses nothing"), "{lost}");
    }
}
