//! The setups of registers: three acceptors, two of which also propose.

use synod_core::NodeId;
use synod_paxos::register::Config;
use synod_paxos::register::planted::Bug;
use synod_testkit::explore::{Script, assert_bugs_found, assert_safe};

use super::member::Op;

synod_testkit::parameters! {
    /// A register with its initial state and limits.
    #[derive(Clone, Debug)]
    pub(super) struct Setup {
        name: &'static str = "2 writes, 1 read",
        /// The initial steps, see [`parse`](crate::explore::script::parse).
        script: Script = Script::EMPTY,
        /// The operations and their nodes. They are requested in any order.
        ops: &'static [(u64, Op)] = &[(1, Op::Write(1)), (2, Op::Write(2)), (2, Op::Read)],
        /// The highest round in which a node proposes, counted from the first one after its start.
        rounds: u64 = 4,
        crashes: u8 = 0,
        /// The number of times that all changes time out.
        expiries: u8 = 0,
        bug: Option<Bug> = None,
    }

    /// Two writers and a reader.
    const TWO_WRITES;
}

impl Setup {
    pub(super) fn config(&self, id: NodeId) -> Config {
        let acceptors = (1..=super::ACCEPTORS as u64).map(NodeId);
        let builder = Config::builder(id).acceptors(acceptors);
        let builder = match self.bug {
            Some(bug) => builder.danger_plant(bug),
            None => builder,
        };
        builder.for_exploration().unwrap()
    }
}

const CRASHING: Setup = Setup {
    name: "2 writes by one node, 1 read, 1 crash",
    ops: &[(1, Op::Write(1)), (1, Op::Write(2)), (2, Op::Read)],
    ..TWO_WRITES.crashes(1)
};

/// Only n1 has the first write on its disk.
const EXPIRING: Setup = Setup {
    name: "the first write is under way, its time may be up",
    script: Script::of(&["1 asks-0", "3 prepare 2.1", "1 promised 2.1 3"]),
    ..CRASHING.crashes(0).expiries(1)
};

const CREATING: Setup = Setup {
    name: "1 create under way, 1 read",
    ops: &[(1, Op::Create(1)), (2, Op::Read)],
    ..EXPIRING.expiries(0).rounds(8)
};

const READING: Setup = Setup {
    name: "1 write under way, 2 reads",
    ops: &[(1, Op::Write(1)), (2, Op::Read), (2, Op::Read)],
    ..EXPIRING.expiries(0).rounds(6)
};

/// The first write is chosen with n3, and n1 knows it.
const WRITTEN: Setup = Setup {
    name: "1 write done, 2 more by both nodes",
    script: EXPIRING.script.then(&["3 accept 2.1", "1 accepted 2.1 3"]),
    ops: &[(1, Op::Write(1)), (2, Op::Write(2)), (1, Op::Write(3))],
    ..TWO_WRITES.rounds(6)
};

const DELETING: Setup = Setup {
    name: "1 write done, 1 delete and its purge, 1 create",
    ops: &[(1, Op::Write(1)), (1, Op::Delete), (2, Op::Create(2))],
    ..WRITTEN.expiries(1)
};

/// A write and then a delete are chosen with n3, and n1 begins the purge.
/// The purged register is then used again.
const PURGING: Setup = Setup {
    name: "1 delete done, its purge under way, 1 create",
    script: WRITTEN
        .script
        .then(&["1 asks-1", "3 accept 4.1", "1 accepted 4.1 3", "1 expires"]),
    ..DELETING.rounds(8)
};

/// The machine without planted bugs breaks no rule.
#[test]
fn no_rule_is_broken() {
    let setups = [
        TWO_WRITES,
        CRASHING,
        EXPIRING,
        CREATING,
        READING,
        WRITTEN,
        WRITTEN.crashes(1).name("the same, 1 crash"),
        DELETING,
        PURGING,
    ];
    assert_safe(&setups, 30_000);
}

/// The setup that finds each bug.
const TABLE: &[(Bug, Setup)] = &[
    (Bug::MajorityMinusOne, TWO_WRITES),
    (Bug::PromiseNotPersisted, CRASHING),
    (Bug::VoteNotPersisted, CRASHING),
    (Bug::BallotReused, CRASHING),
    (Bug::CacheKeptAfterUnknown, EXPIRING),
    (Bug::ReadUnfenced, READING),
    (Bug::AcceptKeepsPromise, WRITTEN),
    (Bug::OneRoundTripByOthers, WRITTEN),
    (Bug::RetryBlindly, CREATING),
    (Bug::PurgeEarly, PURGING),
    (Bug::PurgeForgetsPromise, PURGING),
];

/// Bugs that appear only when acceptors change, which they do not here.
const ELSEWHERE: &[Bug] = &[
    Bug::SettleWithoutRescan,
    Bug::EpochIgnored,
    Bug::EpochsUnordered,
];

/// The search must find each planted bug that can appear within its limits. The machine without
/// bugs passes the same search.
#[test]
fn each_planted_bug_is_found_and_the_machine_passes_the_same_search() {
    assert_bugs_found(TABLE, 200_000, &[]);
    let placed = |bug: &Bug| ELSEWHERE.contains(bug) || TABLE.iter().any(|(b, _)| b == bug);
    assert!(Bug::ALL.iter().all(placed), "each bug has its row");
}
