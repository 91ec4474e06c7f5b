//! The setups of logs in classic rounds: three voters, of which n1 and n2 may be candidates.

use synod_core::NodeId;
use synod_paxos::log::Config;
use synod_paxos::log::planted::Bug;
use synod_testkit::explore::{Script, assert_bugs_found, assert_safe};

use super::voters::{OVERTAKEN, TWO_BECOME_ONE, TWO_BECOME_THREE, UNREADY};

synod_testkit::parameters! {
    /// A log with its initial state and limits.
    #[derive(Clone, Debug)]
    pub(super) struct Setup {
        name: &'static str = "from the beginning, 1 command",
        /// The initial steps, see [`parse`](crate::explore::script::parse).
        script: Script = Script::EMPTY,
        /// Whether a leader opens slots for fast votes.
        fast: bool = false,
        /// The nodes that may be candidates.
        standing: &'static [u64] = &[1, 2],
        /// The highest round of a candidate.
        rounds: u64 = 4,
        // The limits of inputs, including those of the script.
        commands: u8 = 1,
        beats: u8 = 0,
        reads: u8 = 0,
        slows: u8 = 0,
        crashes: u8 = 0,
        changes: u8 = 0,
        /// The number of nodes. The first of them are the initial voters, and the others are
        /// learners.
        nodes: u64 = 3,
        voters: u64 = 3,
        /// The voters after a change.
        next: &'static [u64] = &[],
        /// Whether the answers to proposals are lost. The rules still find chosen values from the
        /// disks.
        blind: bool = false,
        bug: Option<Bug> = None,
    }

    /// The initial state.
    const BIRTH;
}

impl Setup {
    pub(super) fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.nodes).map(NodeId)
    }

    /// Returns the configuration of a node for its first start or after a crash. Each start has
    /// another seed, so proposal ids of offers never repeat. (In classic rounds nothing depends on
    /// that, and one seed leads to fewer states.)
    pub(super) fn config(&self, id: NodeId, life: u64) -> Config {
        let voters = self.voters as usize;
        let builder = Config::builder(id)
            .voters(self.ids().take(voters))
            .learners(self.ids().skip(voters))
            .forward_proposals(false);
        let builder = if self.fast {
            builder.seed(id.0 + 100 * life).fast_rounds()
        } else {
            builder
        };
        let builder = match self.bug {
            Some(bug) => builder.danger_plant(bug),
            None => builder,
        };
        builder.for_exploration().unwrap()
    }
}

const CRASHING: Setup = BIRTH.crashes(1).name("the same, 1 crash");

/// n1 leads with the promise of n2.
pub(super) const LEADING: Setup = Setup {
    name: "n1 leads, 2 commands, 1 heartbeat",
    script: Script::of(&["1 stands", "2 prepare 2.1", "1 promise 2.1 2"]),
    ..BIRTH.commands(2).beats(1)
};

const SLOW: Setup = Setup {
    name: "n1 leads, 2 commands, a slow disk, 1 crash",
    ..LEADING.beats(0).slows(1).crashes(1)
};

/// n1 leads and has voted for its first command.
pub(super) const LED: Setup = Setup {
    name: "n1 has proposed, 1 more command, 1 crash",
    script: LEADING.script.then(&["1 proposes"]),
    ..BIRTH.commands(2).crashes(1)
};

/// n1 leads, and all nodes have promised its ballot.
pub(super) const ALL_PROMISED: Script = Script::of(&[
    "1 stands",
    "2 prepare 2.1",
    "3 prepare 2.1",
    "1 promise 2.1 2",
]);

/// The same, and n1 has voted for its first command.
const PROMISED: Setup = Setup {
    name: "all have promised, n1 has proposed, 1 crash",
    script: ALL_PROMISED.then(&["1 proposes"]),
    ..CRASHING
};

/// n1 has proposed in two slots, and n2 has received only the second one (Paxos Made Simple §3: a
/// gap).
const GAP: Setup = Setup {
    name: "a gap, 1 more command, 1 heartbeat",
    script: LED.script.then(&["1 proposes", "2 accept:2 2.1"]),
    ..BIRTH.commands(3).beats(1)
};

/// n1 and n3 have chosen a command, and only n1 knows it.
pub(super) const CHOSEN_WITH_3: Setup = Setup {
    name: "n1 and n3 have chosen, 1 more command, 1 crash",
    script: LED.script.then(&["3 accept:1 2.1", "1 accepted 2.1 3"]),
    ..BIRTH.commands(2).beats(1).crashes(1)
};

/// n1 and n2 have chosen a command, and only n1 knows it. Now n2 leads with the promise of n3 and
/// proposes the command again.
const TAKEN_OVER: Setup = Setup {
    name: "n2 has taken over, 1 read",
    script: LED.script.then(&[
        "2 accept:1 2.1",
        "1 accepted 2.1 2",
        "2 stands",
        "3 prepare 4.2",
        "2 promise 4.2 3",
    ]),
    ..BIRTH.reads(1)
};

/// The same, and n2 has chosen a second command with n3. n1 does not know that it no longer leads.
const TWO_LEADERS: Setup = Setup {
    name: "two leaders, 1 more command, 1 read",
    script: TAKEN_OVER.script.then(&[
        "3 accept:1 4.2",
        "2 accepted 4.2 3",
        "2 proposes",
        "3 accept:2 4.2",
        "2 accepted 4.2 3 newest",
    ]),
    ..BIRTH.commands(3).beats(1).reads(1).rounds(6)
};

/// n1 has voted for its own command in 2.1, and n2 and n3 have chosen another one in 4.2.
const TWO_VALUES: Setup = Setup {
    name: "votes for two values, one of them chosen",
    script: LED.script.then(&[
        "2 stands",
        "3 prepare 4.2",
        "2 promise 4.2 3",
        "2 proposes",
        "3 accept:1 4.2",
    ]),
    ..BIRTH.commands(2).beats(1).rounds(6)
};

/// The same, and no node knows that the command is chosen.
const TWO_VALUES_UNHEARD: Setup = Setup {
    name: "the same, answers to proposals are lost",
    ..TWO_VALUES.blind(true).beats(0)
};

/// n1 has proposed in 2.1 and lost its own vote. With its promise, n2 leads in 4.2 and has chosen
/// another command with n3, which had not promised anything before.
const UNASKED: Setup = Setup {
    name: "a vote without a promise before, after a torn write",
    script: LEADING.script.then(&[
        "1 proposes torn 0",
        "2 stands",
        "1 prepare 4.2",
        "2 promise 4.2 1",
        "2 proposes",
        "3 accept:1 4.2",
    ]),
    ..BIRTH.commands(2).rounds(6)
};

/// The machine without planted bugs breaks no rule.
#[test]
fn no_rule_is_broken_from_the_beginning() {
    let setups = [BIRTH, CRASHING, LEADING, SLOW];
    assert_safe(&setups, 60_000);
}

#[test]
fn no_rule_is_broken_where_ballots_meet() {
    let setups = [
        LED,
        PROMISED,
        GAP,
        CHOSEN_WITH_3,
        TAKEN_OVER,
        TWO_LEADERS,
        TWO_VALUES,
        TWO_VALUES_UNHEARD,
        UNASKED,
    ];
    assert_safe(&setups, 60_000);
}

/// The setup that finds each bug.
const TABLE: &[(Bug, Setup)] = &[
    (Bug::MajorityMinusOne, BIRTH),
    (Bug::PromiseNotPersisted, CRASHING),
    (Bug::VoteNotPersisted, PROMISED),
    (Bug::VoteWithoutBallot, TWO_VALUES_UNHEARD),
    (Bug::BallotReused, SLOW),
    (Bug::SuffixNotProposed, CHOSEN_WITH_3),
    (Bug::FirstVoteWins, TWO_VALUES),
    (Bug::ChosenWithoutBallot, TWO_VALUES),
    (Bug::ReadUnconfirmed, TWO_LEADERS),
    (Bug::ReadBeforeRecovery, TAKEN_OVER),
    (Bug::CountUnwritten, SLOW),
    (Bug::AcceptKeepsPromise, UNASKED),
    (Bug::ChosenGoesBack, CHOSEN_WITH_3),
    (Bug::ProposesBehindStop, TWO_BECOME_THREE),
    (Bug::NextOnAccepted, TWO_BECOME_ONE),
    (Bug::VoidStopCounts, OVERTAKEN),
    (Bug::AcceptsUnchosenStop, UNREADY),
];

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

/// The search must find each planted bug that can appear within its limits. The machine without
/// bugs passes the same search.
#[test]
fn each_planted_bug_is_found_and_the_machine_passes_the_same_search() {
    assert_bugs_found(TABLE, 200_000, &[]);
    let placed = |bug: &Bug| ELSEWHERE.contains(bug) || TABLE.iter().any(|(b, _)| b == bug);
    assert!(Bug::ALL.iter().all(placed), "each bug has its row");
}
