//! Shows that the simulator detects bugs: it must find each planted bug within a budget of fresh
//! seeds, and Raft without the bug must pass the seed that shows it.

use synod_raft::planted::{Bug, ChangeBug, LeaseBug};
use synod_sim::{Campaign, Kv};
use synod_testkit::hunt::{BUDGET, Hunt, selected};
use synod_testkit::invariant::NO_PANIC;

use crate::cluster::Cluster;
use crate::options::strain_leases;
use crate::seeds::changing_voters;

/// The bugs whose failures must also shrink to the few incidents that they need.
const SHRUNK: [Bug; 3] = [
    Bug::MajorityMinusOne,
    Bug::VoteNotPersisted,
    Bug::ReadUnconfirmed,
];

fn hunt(bug: Bug) -> Hunt<Cluster, Kv> {
    Hunt::new(bug, |bug| {
        let cluster = Cluster {
            bug,
            ..Cluster::default()
        };
        cluster.simulation()
    })
}

#[test]
fn each_planted_bug_is_found_and_a_failure_shrinks() {
    for bug in selected(Bug::ALL) {
        let hunt = hunt(bug);
        hunt.find_on_fresh_seeds(BUDGET);
        if SHRUNK.contains(&bug) {
            hunt.assert_shrinks();
        }
    }
}

/// A joint configuration lasts one round trip and few faults hit it, so
/// these seeds are the same for every base. A removed leader that stays breaks no
/// safety property: `tests/it/voters.rs` finds it.
#[test]
fn bugs_in_changes_of_the_voters_are_found() {
    let bugs = [
        ChangeBug::Overlapping,
        ChangeBug::JointAsOneMajority,
        ChangeBug::LearnerCounted,
    ];
    let simulation = |change_bug| {
        let cluster = Cluster {
            change_bug,
            ..Cluster::default()
        };
        cluster.simulation()
    };
    for bug in bugs {
        let breach = Hunt::new(bug, simulation).find(changing_voters("voters", BUDGET));
        assert_ne!(breach.rule, NO_PANIC, "{breach}");
    }
}

/// Each bug must show as a stale read. The seeds are the same for every base. A grant that is
/// forgotten in a restart needs a rarer schedule: `tests/it/leases.rs` finds it.
#[test]
fn bugs_in_leases_are_found() {
    let simulation = |lease_bug| {
        let cluster = Cluster {
            lease_bug,
            has_options: true,
            focus: Some(strain_leases),
            ..Cluster::default()
        };
        cluster.simulation()
    };
    for bug in [LeaseBug::ServedAfterTransfer, LeaseBug::IgnoresDrift] {
        let breach = Hunt::new(bug, simulation).find(Campaign::new("leases", BUDGET));
        assert_eq!(
            breach.rule,
            "a read sees what was committed before it was asked"
        );
    }
}
