//! Known mistakes of Raft implementations that no other module tests.

use synod_core::replicated_log::MemoryLog;
use synod_core::{Change, Machine, ReplicatedLog, Role};
use synod_raft::Content;
use synod_testkit::with_limits;

use crate::cluster::{Cluster, i, led, led_with, ms, n};
use crate::snapshots::{chunk, snapshot};
use crate::solo::{Peers, Solo, append, at, holding};

/// Returns the leader of nodes 1 to 3, with the joint configuration for nodes 1, 4 and 5 at index 2.
fn joint() -> Solo {
    let mut solo = Solo::leading(|builder| builder.learners([n(4), n(5)]));
    acknowledge(&mut solo, [4, 5], 1);
    solo.change(Change::Voters(vec![n(1), n(4), n(5)]));
    solo
}

fn acknowledge(solo: &mut Solo, peers: [u64; 2], index: u64) {
    solo.acknowledge(&peers, index);
    solo.settle();
}

fn restarted(image: &MemoryLog) -> Solo {
    Solo::on(1, 3, image.clone(), |builder| builder)
}

/// Whether node 1 wins an election in which only `voters` grant their votes.
fn wins(image: &MemoryLog, voters: [u64; 2]) -> bool {
    let mut solo = restarted(image);
    solo.campaign(&[2, 3, 4, 5]);
    solo.votes(&voters, true);
    solo.role() == Role::Leader
}

#[test]
fn no_crash_leaves_an_entry_without_its_term() {
    let mut solo = Solo::new(1, 3);
    solo.say(2, 7, append(at(0, 0), 7, 1, 0));
    for record in solo.writing.into_iter().flat_map(|(_, records)| records) {
        solo.disk.apply(record).unwrap();
        assert_eq!(restarted(&solo.disk).term(), 7);
    }
    assert_eq!(solo.disk.last(), i(1));
}

#[test]
fn a_restarted_node_campaigns_by_a_configuration_that_it_has_not_applied() {
    let mut solo = joint();
    assert!(!wins(&solo.disk, [2, 3]) && !wins(&solo.disk, [4, 5]));
    assert!(wins(&solo.disk, [2, 4]));
    acknowledge(&mut solo, [2, 4], 2);
    acknowledge(&mut solo, [4, 5], 3);
    assert_eq!(solo.status().committed, i(3));
    assert_eq!(restarted(&solo.disk).status().applied, i(0));
    assert!(!wins(&solo.disk, [2, 3]) && wins(&solo.disk, [4, 5]));
}

#[test]
fn a_joint_configuration_is_restored_from_a_snapshot() {
    let mut leader = joint();
    acknowledge(&mut leader, [2, 4], 2);
    let mut solo = Solo::new(1, 3);
    solo.tell(2, 1, chunk(&leader.machine.describe(i(2)).unwrap(), 0, 0));
    assert_eq!(solo.status().compacted, i(2));
    assert!(!wins(&solo.disk, [2, 3]) && !wins(&solo.disk, [4, 5]));
    assert!(wins(&solo.disk, [2, 4]));
}

#[test]
fn a_leader_steps_down_if_one_side_of_a_joint_configuration_is_silent() {
    for (answering, leads) in [([2, 3], false), ([4, 5], false), ([2, 4], true)] {
        let mut solo = joint();
        for _ in 0..20 {
            solo.wait(ms(50));
            acknowledge(&mut solo, answering, 1);
        }
        assert_eq!(solo.role() == Role::Leader, leads, "{answering:?}");
    }
}

#[test]
fn a_full_limit_delays_no_step_of_a_change() {
    let mut solo = Solo::leading(with_limits!(uncommitted_bytes: 1_000, command_bytes: 50));
    while solo.propose("x").is_some() {}
    solo.change(Change::Voters(vec![n(1), n(2)]));
    let joint = solo.status().last.0;
    acknowledge(&mut solo, [2, 3], joint - 1);
    while solo.propose("x").is_some() {}
    acknowledge(&mut solo, [2, 3], joint);
    assert_eq!(solo.status().voters, [n(1), n(2)]);
}

#[test]
fn a_snapshot_that_contradicts_a_committed_entry_stops_the_node() {
    let mut solo = holding(9, 6);
    solo.say(3, 2, snapshot(6, 2));
    assert_eq!(
        solo.stopped(),
        Some("committed entries never change (Raft §5.4.3)")
    );
}

#[test]
fn the_receiver_of_a_snapshot_gets_no_entries_and_survives_another_compaction() {
    let mut cluster = led_with(
        3,
        0,
        with_limits!(retained_entries: 0, snapshot_chunk_bytes: 1),
    );
    let commit_and_compact = |cluster: &mut Cluster, state| {
        cluster.propose(1, "b").unwrap();
        for _ in 0..4 {
            cluster.pump(1);
            let mut sent = cluster.network.iter().filter(|sent| sent.to == n(3));
            assert!(!sent.any(|sent| matches!(&sent.message.body, Content::AppendEntries(append) if !append.entries.is_empty())));
            cluster.hop();
        }
        let applied = cluster.status(1).applied;
        cluster.snapshot(1, applied, state);
    };
    cluster.crash(3);
    commit_and_compact(&mut cluster, b"the earlier state");
    cluster.restart(3);
    for _ in 0..6 {
        cluster.hop();
    }
    assert!(
        cluster.machine(1).is_sending_snapshot(),
        "a driver can postpone its next snapshot"
    );
    commit_and_compact(&mut cluster, b"the later state");
    cluster.propose(1, "c").unwrap();
    cluster.run(ms(100));
    assert_eq!(
        cluster.node(3).disk.snapshot_contents().unwrap(),
        "the later state"
    );
    assert_eq!(cluster.commands(3).last().unwrap(), "c");
}

#[test]
fn a_successor_campaigns_only_when_the_whole_log_is_on_its_disk() {
    let mut cluster = led(3, 0);
    cluster.stuck = vec![n(2)];
    cluster.propose(1, "b").unwrap();
    cluster.transfer(1, 2).unwrap();
    cluster.run(ms(100));
    assert_eq!(cluster.status(2).role, Role::Follower);
    cluster.stuck.clear();
    cluster.settle();
    assert_eq!(cluster.leader(), Some(n(2)));
}

#[test]
fn early_ticks_do_not_move_the_election() {
    let mut solo = Solo::new(1, 3);
    let deadline = solo.machine.deadline();
    (0..10).for_each(|_| solo.wait(ms(7)));
    assert_eq!(solo.machine.deadline(), deadline);
}
