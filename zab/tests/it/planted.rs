//! The tests for each planted bug. A test that has never failed proves nothing, so each of these must fail with its
//! bug.

use synod_zab::planted::Bug;

use crate::cluster::passes_with;
use crate::{broadcast, elections, membership, observers, suite, synchronisation, zookeeper as zk};

/// Returns the tests that must fail with a bug.
fn caught_by(bug: Bug) -> Vec<fn()> {
    match bug {
        Bug::ElectionIgnoresEpoch | Bug::ElectionByIdOnly => vec![
            elections::votes_are_compared_by_epoch_then_by_log_then_by_id,
            synchronisation::a_leader_resigns_if_a_voter_has_a_longer_history,
        ],
        Bug::EpochNotPersisted => vec![
            synchronisation::an_epoch_is_accepted_from_one_leader_only,
            zk::zk2307_a_server_starts_from_every_prefix_of_its_writes,
        ],
        Bug::AckLeaderBeforeSync => {
            vec![zk::zk3911_a_leader_is_acknowledged_after_its_history_is_durable]
        }
        Bug::EpochBeforeHistory => {
            vec![zk::zk4643_an_epoch_without_its_history_wins_no_election]
        }
        Bug::TruncationSkipped => vec![
            synchronisation::a_follower_drops_entries_that_the_new_leader_lacks,
            zk::zk2845_a_deposed_leader_drops_its_uncommitted_entries,
        ],
        Bug::InFlightLost => {
            vec![zk::zk2355_proposals_in_flight_do_not_count_as_durable]
        }
        Bug::CommitsWhileSyncingLost => {
            vec![zk::zk4394_proposals_during_a_synchronisation_arrive]
        }
        Bug::CounterOverflows => {
            vec![zk::zk1277_the_leader_begins_another_epoch_when_one_is_full]
        }
        Bug::ObserversCounted => {
            vec![observers::an_observer_receives_committed_entries_only]
        }
        Bug::OldAckCounted => {
            vec![zk::zk3911_acknowledgements_count_after_the_leader_is_acknowledged]
        }
        Bug::CountUnwritten | Bug::AckBeforeSync => {
            vec![broadcast::a_proposal_is_committed_after_a_quorum_has_written_it]
        }
        Bug::ReadUnconfirmed => vec![
            suite::reads::a_partitioned_leader_answers_no_read,
            zk::zk1675_a_replaced_leader_answers_no_linearizable_read,
        ],
        Bug::MajorityMinusOne => vec![
            broadcast::a_proposal_is_committed_after_a_quorum_has_written_it,
            membership::a_change_of_the_voters_needs_quorums_of_both_sets,
        ],
    }
}

#[test]
fn each_planted_bug_fails_its_tests() {
    for bug in Bug::ALL {
        for (k, test) in caught_by(bug).into_iter().enumerate() {
            assert!(
                !passes_with(bug, test),
                "test {k} of {bug:?} does not find the bug"
            );
        }
    }
}
