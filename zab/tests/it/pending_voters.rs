//! The voters that count while a change of the voters is pending.

use synod_core::replicated_log::{LogEvent, MemoryLog};
use synod_core::replication::IdentitySource;
use synod_core::{Change, LogIndex, Machine, NodeId, ReadLevel, ReplicatedLog, Role};
use synod_testkit::with_limits;

use crate::cluster::{Actions, Cluster, ms, n, observed, settled};

/// Shuts a node down: messages that it has sent still arrive, and no others follow.
fn switch_off(cluster: &mut Cluster, id: u64) {
    cluster.hung.push(n(id));
    cluster.settle();
    cluster.crash(id);
}

/// The only voter is replaced by another node, learns that the change is committed, and is shut
/// down. The new voter must know that its own vote is enough.
#[test]
fn a_leader_that_votes_no_more_says_so_before_it_leaves() {
    let mut cluster = settled(1, 1);
    let change = cluster.let_vote(1, &[2]);
    cluster.act_until(|cluster| !cluster.outcome(1, change).is_empty());
    switch_off(&mut cluster, 1);
    cluster.run(ms(10_000));
    assert_eq!(cluster.leader(), Some(n(2)));
}

/// As soon as the change is reported, the old voters are shut down, and the leader crashes with all
/// unsent messages. The new voters must continue.
#[test]
fn other_voters_are_committed_once_enough_of_them_know_it() {
    for leaves in [false, true] {
        let mut cluster = settled(3, 3);
        let leader = cluster.leader().unwrap();
        let voters = [if leaves { 6 } else { leader.0 }, 4, 5];
        let change = cluster.let_vote(leader, &voters);
        cluster.act_until(|cluster| !cluster.outcome(leader, change).is_empty());
        for id in 1..=3 {
            cluster.crash(id);
        }
        cluster.run(ms(10_000));
        assert!(cluster.leader().is_some(), "the leader leaves: {leaves}");
    }
}

/// The entries of a voter change fit in the smallest epochs.
#[test]
fn voters_change_where_an_epoch_has_one_entry() {
    let mut cluster = observed(3, 2, |config| config.epoch_entries(1));
    cluster.run(ms(1_000));
    let leader = cluster.leader().unwrap();
    let change = cluster.let_vote(leader, &[leader.0, 4, 5]);
    cluster.run(ms(1_000));
    assert!(cluster.is_committed(leader, change));
}

/// The entries that a durable state machine has applied were committed, and so were the
/// configurations among them. Such a configuration is in force even if a crash prevented the node
/// from storing that.
#[test]
fn a_configuration_that_was_applied_before_a_crash_is_in_force() {
    let mut cluster = settled(1, 1);
    cluster.let_vote(1, &[2]);
    cluster.act_until(|cluster| cluster.node(2).disk.last() >= cluster.status(1).last);
    cluster.stuck.push(n(2));
    cluster.act_until(|cluster| cluster.node(2).application.last >= cluster.node(2).disk.last());
    switch_off(&mut cluster, 1);
    cluster.crash(2);
    let applied = cluster.node(2).application.last;
    assert_eq!(applied, cluster.node(2).disk.last());

    cluster.free(2);
    cluster.restart(2);
    cluster.input(2, |zab, now| zab.applied(now, applied));
    cluster.run(ms(10_000));
    assert_eq!(cluster.leader(), Some(n(2)));
}

/// A learner is removed and returns with the same id and a new disk, while member 1 is down.
/// Returns the leader. Member 1 still knows the old disk of the learner.
fn with_a_learner_that_came_back(cluster: &mut Cluster) -> NodeId {
    cluster.run(ms(1_000));
    cluster.crash(1);
    let leader = cluster.leader().expect("all are up");
    let out = Change::RemoveLearner(n(4));
    cluster.reconfigure(leader, out).expect("it leads");
    cluster.run(ms(100));
    cluster.crash(4);
    let back = Change::AddLearner(n(4));
    cluster.reconfigure(leader, back).expect("it leads");
    cluster.run(ms(100));
    // It returns as a node that knows no cluster, and the others know it as a founder.
    let learners = std::mem::take(&mut cluster.protocol.learners);
    cluster.join(4);
    cluster.protocol.learners = learners;
    cluster.run(ms(2_000));
    assert_eq!(cluster.status(4).leader, Some(leader));
    leader
}

/// A member that was down has an old storage id of the learner. Its message must not stop the
/// learner, which the leader has admitted.
#[test]
fn who_has_slept_does_not_stop_a_learner_that_came_back() {
    let mut cluster = observed(3, 1, |config| config);
    with_a_learner_that_came_back(&mut cluster);
    cluster.restart(1);
    for other in [2, 3] {
        cluster.disconnect(1, other);
    }
    cluster.run(ms(2_000));
    assert_eq!(cluster.status(4).role, Role::Learner);
}

/// As above, while the learner looks for a leader. For a while, it receives messages from member 1
/// only.
#[test]
fn who_has_slept_does_not_stop_a_learner_that_looks_for_a_leader() {
    let mut cluster = observed(3, 1, |config| config);
    let leader = with_a_learner_that_came_back(&mut cluster);
    cluster.restart(1);
    let ways = [(1, 2), (1, 3), (4, 2), (4, 3)];
    ways.into_iter().for_each(|(a, b)| cluster.disconnect(a, b));
    cluster.run(ms(2_000));
    ways.into_iter().for_each(|(a, b)| cluster.connect(a, b));
    cluster.run(ms(2_000));
    let status = cluster.status(4);
    assert_eq!(status.role, Role::Learner);
    assert_eq!(status.leader, Some(leader));
}

/// A quorum knows another disk of this learner, so no leader will admit it. The learner reports
/// that and stops.
#[test]
fn a_learner_that_lost_its_disk_stops() {
    let mut cluster = observed(3, 1, |config| config);
    cluster.protocol.may_stop = true;
    cluster.run(ms(1_000));
    cluster.crash(4);
    cluster.join(4);
    cluster.run(ms(1_000));
    assert_eq!(cluster.status(4).role, Role::Stopped);
}

/// Without its disk, the node considers itself the learner that it was when the cluster was
/// founded. Node 2 could lead with its vote. Node 2 has never met the old disk and lacks a
/// committed entry, and would begin a later epoch than the nodes that have it.
#[test]
fn a_voter_that_lost_its_disk_elects_nobody_as_the_learner_that_it_was() {
    let mut cluster = observed(3, 1, |config| config);
    cluster.protocol.may_stop = true;
    cluster.disconnect(2, 4);
    cluster.run(ms(1_000));
    assert_eq!(cluster.leader(), Some(n(3)));
    cluster.let_vote(3, &[2, 3, 4]);
    cluster.run(ms(100));
    cluster.crash(1);
    cluster.disconnect(2, 3);
    let ticket = cluster.propose(3, "a").unwrap();
    cluster.settle();
    assert!(cluster.is_committed(3, ticket));
    let end = cluster.status(3).committed;

    cluster.crash(4);
    cluster.join(4);
    cluster.disconnect(2, 4);
    cluster.settle();
    cluster.crash(3);
    cluster.connect(2, 4);
    cluster.run(ms(5_000));
    assert_eq!(cluster.leader(), None, "nobody left has what is committed");

    cluster.restart(3);
    cluster.run(ms(5_000));
    assert_eq!(cluster.leader(), Some(n(3)));
    assert_eq!(cluster.status(2).committed, end);
}

/// Leader 3 replaces voter 1 by 4. Both hold the configuration and are then cut off. Voter 2 crashes
/// with the witness and a command on its disk, but without the state that says that the
/// configuration is committed. It joins again, and the leader commits the command and stops.
/// Returns the index of the command, and the disk of voter 2 at its crash.
fn with_a_torn_witness() -> (Cluster, LogIndex, MemoryLog) {
    let mut cluster = settled(3, 1);
    cluster.let_vote(3, &[2, 3, 4]);
    let config = cluster.status(3).last;
    cluster.stuck = vec![n(2), n(3)];
    cluster.settle();
    for id in [2, 3] {
        cluster.disconnect(id, 1);
        cluster.disconnect(id, 4);
        cluster.free(id);
    }
    cluster.wait_in_actions(|cluster| cluster.status(3).last > config);
    let write = cluster.propose(3, "w").unwrap();
    let written = cluster.status(3).last;
    cluster.stuck.push(n(2));
    cluster.settle();
    cluster.crash_keeping(2, 1);
    cluster.free(2);
    let torn = cluster.node(2).disk.clone();
    assert_eq!(torn.last(), written);

    cluster.restart(2);
    cluster.disconnect(2, 1);
    cluster.disconnect(2, 4);
    cluster.wait_in_actions(|cluster| cluster.is_committed(3, write));
    cluster.crash(3);
    (cluster, written, torn)
}

#[test]
fn a_voter_that_rejoins_with_the_witness_learns_of_the_commit() {
    let (mut cluster, ..) = with_a_torn_witness();
    cluster.crash(1);
    cluster.reboot([2]);
    cluster.run(ms(10_000));
    assert_eq!(cluster.leader(), Some(n(2)));
}

/// Voter 2 has not learnt of the commit, and returns with the disk of its crash.
#[test]
fn a_read_sees_the_initial_history_while_a_voter_change_is_held() {
    let (mut cluster, written, torn) = with_a_torn_witness();
    cluster.crash(2);
    cluster.start(2, torn);
    cluster.wait_in_actions(|cluster| cluster.leader() == Some(n(2)));
    cluster.stuck.push(n(4));
    cluster.settle();
    cluster.read(1, ReadLevel::Linearizable).unwrap();
    cluster.settle();
    cluster.free(4);
    cluster.run(ms(100));
    let read = cluster.node(1).events.iter().find_map(|event| match event {
        LogEvent::Read { index, .. } => Some(*index),
        _ => None,
    });
    assert!(read >= Some(written), "{read:?} misses {written}");
}

/// The old voter acknowledges the witness only. The next entry is already durable on the new voter.
#[test]
fn entries_after_the_witness_are_committed_by_the_new_voters_alone() {
    let mut cluster = settled(2, 0);
    let change = cluster.let_vote(2, &[2]);
    let witness = cluster.status(2).last.next();
    cluster.wait_in_actions(|cluster| cluster.node(1).disk.last() == witness);
    cluster.stuck.push(n(1));
    let write = cluster.propose(2, "w").unwrap();
    cluster.wait_in_actions(|cluster| !cluster.outcome(2, change).is_empty());
    cluster.crash(1);
    cluster.run(ms(5_000));
    assert!(cluster.is_committed(2, write));
}

/// Each session of node 2 ends before `UpToDate`, so it becomes the only voter without the key.
#[test]
fn a_later_voter_draws_no_second_cluster_key() {
    let mut cluster = observed(1, 1, |config| config.identities(IdentitySource::Seed));
    let is_synchronised = |cluster: &Cluster| {
        let peers = cluster.status(1).peers;
        peers.iter().any(|peer| peer.state == "following")
    };
    cluster.wait_in_actions(is_synchronised);
    cluster.let_vote(1, &[2]);
    // One session for the configuration, and one for the witness.
    for _ in 0..2 {
        cluster.connect(1, 2);
        cluster.wait_in_actions(is_synchronised);
    }
    let key = cluster.machine(1).cluster().expect("the founder has a key");
    cluster.crash(1);
    cluster.run(ms(10_000));
    assert_eq!(cluster.leader(), Some(n(2)));
    assert_eq!(cluster.machine(2).cluster(), None);

    cluster.restart(1);
    cluster.run(ms(10_000));
    assert_eq!(cluster.machine(2).cluster(), Some(key));
}

/// A snapshot does not say whether a member was removed and added again, or has lost its disk. So
/// a node with a new disk needs a new id (`dev/docs/membership.md`).
#[test]
fn a_snapshot_does_not_excuse_another_storage() {
    let mut cluster = observed(3, 1, with_limits!(retained_entries: 0));
    let leader = with_a_learner_that_came_back(&mut cluster);
    let node = cluster.node_mut(leader);
    node.snapshot(node.application.last, b"s");
    cluster.restart(1);
    cluster.disconnect(1, 4);
    cluster.run(ms(2_000));
    cluster.connect(1, 4);
    cluster.crash(leader);
    cluster.run(ms(2_000));
    let told = format!("{:?}", cluster.node(1).events);
    assert!(
        told.contains("SnapshotInstalled") && told.contains("Amnesia"),
        "{told}"
    );
}
