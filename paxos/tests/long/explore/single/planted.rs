//! The search must find each planted bug. The machine without bugs passes the same search. Each
//! commit runs every third bug.

use synod_paxos::single::planted::Bug;
use synod_sim::test_shard;
use synod_testkit::explore::assert_bugs_found;

use super::setups::{ONE_APART, Setup};

/// Acceptor 1 has voted in 2.11 and promised 2.12, in which acceptors 2 and 3 chose another value.
const PROMISED_AFTER_A_VOTE: &str = "
    11 proposes
    12 proposes
    1 prepare 2.11
    2 prepare 2.11
    11 promise 2.11 1
    11 promise 2.11 2
    1 accept 2.11
    2 prepare 2.12
    3 prepare 2.12
    12 promise 2.12 2
    12 promise 2.12 3
    2 accept 2.12
    3 accept 2.12
    1 prepare 2.12
    2 accept 2.11
    11 refused 2.11 2
";

/// Acceptors 1 and 2 have chosen a value in 2.12, which acceptor 1 had not promised before.
const VOTED_UNASKED: &str = "
    11 proposes
    12 proposes
    2 prepare 2.11
    3 prepare 2.11
    11 promise 2.11 2
    11 promise 2.11 3
    2 prepare 2.12
    3 prepare 2.12
    12 promise 2.12 2
    12 promise 2.12 3
    1 accept 2.12
    2 accept 2.12
    2 accept 2.11
    11 refused 2.11 2
";

/// Restarts, and lost votes.
fn lossy() -> Setup {
    let setup = Setup::crashing().blind(&[]);
    setup.named("3 acceptors, 1 round each, 1 crash, votes are lost")
}

/// Returns the setup that finds each bug. [`Bug::MinimalThreshold`] is missing: it finds two values
/// only if none was chosen, so it breaks no state. `tests/single/recovery.rs` finds it, because it
/// checks the whole rule.
fn table() -> Vec<(Bug, Setup)> {
    vec![
        (Bug::MajorityMinusOne, Setup::classic()),
        (
            Bug::FastQuorumRoundedDown,
            Setup::fast_of_five().opened("opened"),
        ),
        (
            Bug::VoteWithoutItsBallot,
            Setup::classic()
                .blind(&[11])
                .after(PROMISED_AFTER_A_VOTE)
                .named("after a late promise"),
        ),
        (Bug::PromiseNotPersisted, lossy()),
        (Bug::VoteNotPersisted, lossy()),
        (Bug::BallotUsedAgain, Setup::crashing()),
        (
            Bug::VoteIsNoPromise,
            Setup::classic()
                .blind(&[11])
                .after(VOTED_UNASKED)
                .named("after an unasked vote"),
        ),
        (Bug::OwnValueFirst, Setup::classic()),
        (
            Bug::FastVotesAsClassic,
            Setup::fast()
                .blind(&[11])
                .opened("after a fast choice")
                .after(ONE_APART),
        ),
        (Bug::CountTwice, Setup::classic()),
    ]
}

#[test]
fn each_planted_bug_is_found_and_the_machine_passes_the_same_search() {
    assert_bugs_found(&test_shard(3, table()), 1_500_000, &[]);
    let missing =
        |bug: &Bug| *bug != Bug::MinimalThreshold && !table().iter().any(|(b, _)| b == bug);
    assert!(!Bug::ALL.iter().any(missing), "each bug has its row");
}
