//! The simulator must find each planted bug within a limited number of fresh seeds. Multi-Paxos
//! without the bug passes the seed that finds it.

use synod_paxos::log::planted::Bug;
use synod_sim::Kv;
use synod_testkit::hunt::{BUDGET, Hunt, selected};
use synod_testkit::invariant::NO_PANIC;

use crate::cluster::Cluster;

/// Bugs that need a schedule of several crashes and lost messages, which random seeds almost never
/// contain. Each has a test with its schedule, see `each_broken_rule_breaks_its_story` in
/// `paxos/tests/it/log/changes.rs`.
const BY_STORY: [Bug; 3] = [
    Bug::ProposesBehindStop,
    Bug::AcceptsUnchosenStop,
    Bug::VoidStopCounts,
];

/// Lease bugs that almost no seed finds. A leader that is cut off steps down within two election
/// rounds, long before its lease would end, and this hides them. Tests with their schedules find
/// them (`tests/it/log/leases.rs`).
const BY_NAME: [Bug; 3] = [Bug::LeaseFromAnswer, Bug::GrantNotKept, Bug::GrantForgotten];

/// The bugs whose failures must also shrink to the few incidents that they need.
const SHRUNK: [Bug; 3] = [
    Bug::MajorityMinusOne,
    Bug::FirstVoteWins,
    Bug::ReadUnconfirmed,
];

fn hunt(bug: Bug) -> Hunt<Cluster, Kv> {
    let fast = Bug::FAST.contains(&bug);
    let focus = None;
    Hunt::new(bug, |bug| {
        Cluster {
            bug,
            fast,
            focus,
            minority: None,
        }
        .simulation()
    })
}

#[test]
fn each_planted_bug_is_found_and_a_failure_shrinks() {
    let all = Bug::ALL.into_iter().chain(Bug::FAST);
    let frequent = all.filter(|bug| !BY_NAME.contains(bug) && !BY_STORY.contains(bug));
    for bug in selected(frequent) {
        let hunt = hunt(bug);
        for breach in hunt.find_on_fresh_seeds(BUDGET) {
            // With this threshold, the rule returns two values only where none can have been
            // chosen. That breaks no log, but an assertion in the code that there is one value.
            let is_asserted = bug == Bug::LeastThreshold;
            // These bugs can store a promise below the node's votes, which the next start refuses.
            let is_refused = matches!(bug, Bug::BallotReused | Bug::AcceptKeepsPromise)
                && breach.evidence.contains("VoteAhead");
            let is_seen = is_asserted || is_refused || breach.rule != NO_PANIC;
            assert!(is_seen, "{bug:?} breaks a rule: {breach:?}");
        }
        if SHRUNK.contains(&bug) {
            hunt.assert_shrinks();
        }
    }
}
