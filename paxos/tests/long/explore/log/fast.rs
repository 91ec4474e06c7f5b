//! Fast rounds with three voters, where a fast quorum has all three, or with four, where it has
//! three. Node n1 leads and has opened all slots.

use synod_paxos::log::planted::Bug;
use synod_testkit::explore::{Script, assert_bugs_found, assert_safe};

use super::setups::{ALL_PROMISED, BIRTH, Setup};

/// The steps with which n1 opens slots after a quorum has promised.
const OPENS: &[&str] = &[
    "2 accept 2.1",
    "3 accept 2.1",
    "1 accepted 2.1 2 newest",
    "1 accepted 2.1 3 newest",
    "2 accept 2.1 newest",
    "3 accept 2.1 newest",
];
const OPEN_OF_3: Script = ALL_PROMISED.then(OPENS);
const PROMISED_OF_4: Script = ALL_PROMISED.then(&["1 promise 2.1 3"]);
const OPEN_OF_4: Script = PROMISED_OF_4.then(OPENS);

/// Slots are open, and any node may get two commands.
const OPEN: Setup = Setup {
    name: "open slots, 2 commands",
    script: OPEN_OF_3,
    ..BIRTH.fast(true).standing(&[]).commands(2)
};

/// n1 and n2 have voted for their own commands in the first slot.
const COLLISION: Setup = Setup {
    name: "a collision, 1 heartbeat, n2 may stand",
    script: OPEN_OF_3.then(&["1 proposes", "2 proposes"]),
    ..OPEN.standing(&[2]).beats(1)
};

const CRASHING: Setup = Setup {
    name: "open slots, 2 commands, 1 heartbeat, 1 crash",
    ..OPEN.beats(1).crashes(1)
};

/// All have voted for a command, none has received the others' votes, and n2 may take over.
const UNHEARD: Setup = Setup {
    name: "chosen unheard, 1 more command, n2 may stand",
    script: OPEN_OF_3.then(&["1 proposes", "2 offer:1 2.1 1", "3 offer:1 2.1 1"]),
    ..OPEN.standing(&[2])
};

/// Of four voters, n1 and n2 have voted for one command, and n3 for another.
const FOUR: Setup = Setup {
    name: "4 voters, a collision, 1 heartbeat",
    script: OPEN_OF_4.then(&[
        "4 accept 2.1 newest",
        "1 proposes",
        "2 offer:1 2.1 1",
        "3 proposes",
    ]),
    ..OPEN.nodes(4).voters(4).beats(1)
};

/// Only n1 has voted for its command. n4 did not know of it, leads in the same round, and has
/// chosen another command with n2 and n3.
const SAME_ROUND: Setup = Setup {
    name: "4 voters, two ballots of one round",
    script: OPEN_OF_4.then(&[
        "1 proposes",
        "4 stands",
        "2 prepare 2.4",
        "3 prepare 2.4",
        "4 promise 2.4 2",
        "4 promise 2.4 3",
        "4 proposes",
        "2 accept:1 2.4",
        "3 accept:1 2.4",
    ]),
    ..OPEN.nodes(4).voters(4).standing(&[1])
};

/// n2 has taken over, proposed the value of n1's vote and opened slots. The other nodes have not
/// received this yet.
const TAKEN_OVER: Setup = Setup {
    name: "another leader opens slots",
    script: OPEN_OF_3.then(&[
        "1 proposes",
        "2 stands",
        "1 prepare 4.2",
        "3 prepare 4.2",
        "2 promise 4.2 1",
        "1 accept:1 4.2",
        "3 accept:1 4.2",
        "2 accepted 4.2 1 newest",
        "2 accepted 4.2 3 newest",
    ]),
    ..OPEN
};

#[test]
fn no_rule_is_broken_in_fast_rounds() {
    let setups = [
        OPEN, CRASHING, COLLISION, UNHEARD, FOUR, SAME_ROUND, TAKEN_OVER,
    ];
    assert_safe(&setups, 20_000);
}

/// The setup that finds each bug.
const TABLE: [(Bug, Setup); 7] = [
    (Bug::FastQuorumFloor, OPEN),
    (Bug::VoterCountedTwice, OPEN),
    (Bug::FastVoteUnwritten, CRASHING),
    (Bug::FastVoteAfterClassic, COLLISION),
    (Bug::OfferMoves, TAKEN_OVER),
    (Bug::LeastThreshold, FOUR),
    (Bug::PlainOrder, SAME_ROUND),
];

#[test]
fn each_planted_bug_of_fast_rounds_is_found() {
    // With this threshold, the rule returns two values only where none can have been chosen. That
    // breaks no log, but an assertion in the code that there is one value.
    assert_bugs_found(&TABLE, 200_000, &[Bug::LeastThreshold]);
    let has_row = |bug: &Bug| TABLE.iter().any(|(other, _)| other == bug);
    assert!(Bug::FAST.iter().all(has_row), "each bug has its row");
}
