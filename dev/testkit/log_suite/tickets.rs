//! A ticket resolves exactly once, and correctly (contract rule 6). `outcome` checks the "once".

use synod_core::Role;
use synod_core::replication::ForwardOutcome::Accepted;
use synod_testkit::cluster::{i, ms};
use synod_testkit::with_limits;

use super::rig::{
    REQUEST_TIMEOUT, TEN, WEIGHT, all_have, answer, led, led_with, lose_requests, numbers, refusal,
    rejoin, successor,
};
use super::subject::{RESIGNS_WITHIN, TRUNCATES, proposed};

#[test]
fn proposals_of_all_nodes_are_committed_with_their_indexes() {
    let mut cluster = led(5);
    let mut proposals = Vec::new();
    for k in 0..50 {
        let id = k % 5 + 1;
        proposals.push((id, cluster.propose(id, &k.to_string()).unwrap()));
        cluster.hop();
    }
    cluster.run(ms(2));

    let log = cluster.applied(1);
    all_have(&cluster, &log);
    assert_eq!(cluster.status(1).committed, i(52));
    for (index, command) in (3..).zip(log.split(' ')) {
        let (id, ticket) = proposals[command.parse::<usize>().unwrap()];
        assert_eq!(cluster.outcome(id, ticket), format!("committed i{index}"));
    }
}

#[test]
fn a_leader_without_a_quorum_limits_proposals_and_steps_down() {
    let mut cluster = led_with(
        3,
        with_limits!(uncommitted_bytes: 3 * WEIGHT, command_bytes: 10),
    );
    cluster.write(1, "a");
    cluster.isolate(1);
    let lost = [TEN; 3].map(|it| cluster.propose(1, it).unwrap());
    assert!(refusal(cluster.propose(1, TEN)).contains("exceed the limit"));

    cluster.run(RESIGNS_WITHIN);
    assert_ne!(cluster.status(1).role, Role::Leader);
    assert_eq!(refusal(cluster.propose(1, "x")), "no leader is known");

    let leader = successor(&mut cluster);
    cluster.write(leader, "b c d");
    rejoin(&mut cluster, 1);
    assert_eq!(lost.map(|it| cluster.outcome(1, it)), ["displaced"; 3]);
    all_have(&cluster, "a b c d");
}

/// No client sends a further proposal that would replace the lost ones.
#[test]
fn a_proposal_beyond_the_end_of_the_new_log_is_resolved() {
    let mut cluster = led(3);
    cluster.isolate(1);
    let lost = ["a", "b", "c"].map(|it| cluster.propose(1, it).unwrap());
    let leader = successor(&mut cluster);

    rejoin(&mut cluster, 1);
    let outcome = if TRUNCATES {
        assert_eq!(cluster.status(1).last, cluster.status(leader).last);
        "displaced"
    } else {
        cluster.run(REQUEST_TIMEOUT);
        "unknown"
    };
    assert_eq!(lost.map(|it| cluster.outcome(1, it)), [outcome; 3]);
    all_have(&cluster, "");
}

/// The clients of a partitioned leader must not wait forever.
#[test]
fn proposals_of_a_partitioned_leader_become_unknown() {
    let mut cluster = led(3);
    cluster.isolate(1);
    let ticket = cluster.propose(1, "lost").unwrap();
    cluster.run(ms(1_500));
    assert_eq!(cluster.outcome(1, ticket), "");

    cluster.run(REQUEST_TIMEOUT);
    assert_eq!(cluster.outcome(1, ticket), "unknown");
    rejoin(&mut cluster, 1);
    assert_eq!(cluster.outcome(1, ticket), "unknown");
}

/// A snapshot does not show which entry was committed at an index that it covers.
#[test]
fn a_proposal_below_a_snapshot_becomes_unknown() {
    let mut cluster = led_with(3, with_limits!(retained_entries: 0));
    cluster.isolate(1);
    let lost = cluster.propose(1, "lost").unwrap();
    let leader = successor(&mut cluster);
    cluster.write(leader, "a b c d");
    cluster.compact(2, 5);
    cluster.compact(3, 5);

    rejoin(&mut cluster, 1);
    assert_eq!(cluster.status(1).snapshot, i(5));
    assert_eq!(cluster.outcome(1, lost), "unknown");
}

#[test]
fn each_proposal_is_committed_at_its_own_index() {
    let mut start = led(3);
    let requests = ["a", "b", "c"].map(|command| {
        let ticket = start.propose(2, command).unwrap();
        (lose_requests(&mut start), ticket)
    });

    for order in [
        [3, 4, 5],
        [3, 5, 7],
        [5, 4, 3],
        [3, 5, 4],
        [4, 3, 7],
        [7, 3, 5],
    ] {
        for first_batch in [1, 3, 5] {
            let mut cluster = start.clone();
            for ((life, ticket), index) in requests.into_iter().zip(order) {
                answer(&mut cluster, proposed(life, ticket, 1, Accepted(i(index))));
            }
            cluster.write(1, &numbers(first_batch));
            cluster.write(1, &numbers(6 - first_batch));

            let outcomes = requests.map(|(_, ticket)| cluster.outcome(2, ticket));
            assert_eq!(outcomes, order.map(|index| format!("committed i{index}")));
        }
    }
}

/// No correct leader gives two proposals the same index.
#[test]
fn two_proposals_at_one_index_do_not_hang_the_node() {
    for indexes in [[3, 3], [3, 4], [4, 3]] {
        let mut cluster = led(3);
        let tickets = indexes.map(|index| {
            let pair = ["x", "y"].map(|it| cluster.propose(2, it).unwrap());
            let life = lose_requests(&mut cluster);
            answer(&mut cluster, proposed(life, pair[0], 2, Accepted(i(index))));
            pair
        });
        cluster.write_each(1, 5);

        for ticket in tickets.concat() {
            assert_ne!(cluster.outcome(2, ticket), "", "{ticket} of {indexes:?}");
        }
    }
}

/// The answer names an index that was delivered, so the response of the state machine is gone.
#[test]
fn an_answer_after_the_commit_resolves_the_ticket_as_unknown() {
    for index in [2, 3] {
        let mut cluster = led(3);
        let ticket = cluster.propose(2, "x").unwrap();
        let life = lose_requests(&mut cluster);
        cluster.write(1, "x");

        answer(&mut cluster, proposed(life, ticket, 1, Accepted(i(index))));
        assert_eq!(cluster.outcome(2, ticket), "unknown", "at i{index}");
    }
}

#[test]
fn accepted_proposals_wait_while_the_leader_is_alive() {
    let mut cluster = led(3);
    let ticket = cluster.propose(2, "slow").unwrap();
    let life = lose_requests(&mut cluster);
    answer(&mut cluster, proposed(life, ticket, 1, Accepted(i(3))));
    cluster.run(ms(5_000));
    assert_eq!(cluster.outcome(2, ticket), "");

    cluster.isolate(2);
    cluster.run(REQUEST_TIMEOUT);
    assert_eq!(cluster.outcome(2, ticket), "unknown");
}
