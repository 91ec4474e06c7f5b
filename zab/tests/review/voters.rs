//! The voters that count while a change of the voters is pending.

use synod_core::replicated_log::{
    LogDisposition, LogEvent, LogLimits, LogRecord, MemoryLog, SnapshotSource,
};
use synod_core::replication::IdentitySource;
use synod_core::{Change, LogIndex, Machine, NodeId, ReadLevel, ReplicatedLog, Role};

use crate::cluster::Cluster;

/// The only voter is replaced by another node, learns that the change is committed, and is shut
/// down. The new voter must know that its own vote is enough.
#[test]
fn a_leader_that_votes_no_more_says_so_before_it_leaves() {
    let mut cluster = Cluster::new(&[1], &[2], |config| config);
    cluster.pass(1_000);
    let change = cluster.let_vote(1, &[2]);
    while cluster.fate(1, change).is_none() {
        assert!(cluster.step());
    }
    cluster.switch_off(1);
    cluster.pass(10_000);
    assert_eq!(cluster.leader(), Some(2));
}

/// As soon as the change is reported, the old voters are shut down, and the leader crashes with all
/// unsent messages. The new voters must continue.
#[test]
fn other_voters_are_committed_once_enough_of_them_know_it() {
    for leaves in [false, true] {
        let mut cluster = Cluster::new(&[1, 2, 3], &[4, 5, 6], |config| config);
        cluster.pass(1_000);
        let leader = cluster.leader().unwrap();
        let voters = [if leaves { 6 } else { leader }, 4, 5];
        let change = cluster.let_vote(leader, &voters);
        while cluster.fate(leader, change).is_none() {
            assert!(cluster.step());
        }
        for id in 1..=3 {
            cluster.stop(id);
        }
        cluster.pass(10_000);
        assert!(cluster.leader().is_some(), "the leader leaves: {leaves}");
    }
}

/// The entries of a voter change fit in the smallest epochs.
#[test]
fn voters_change_where_an_epoch_has_one_entry() {
    let mut cluster = Cluster::new(&[1, 2, 3], &[4, 5], |config| config.epoch_entries(1));
    cluster.pass(1_000);
    let leader = cluster.leader().unwrap();
    let change = cluster.let_vote(leader, &[leader, 4, 5]);
    cluster.pass(1_000);
    assert_eq!(cluster.fate(leader, change), Some("committed"));
}

/// The entries that a durable state machine has applied were committed, and so were the
/// configurations among them. Such a configuration is in force even if a crash prevented the node
/// from storing that.
#[test]
fn a_configuration_that_was_applied_before_a_crash_is_in_force() {
    let mut cluster = Cluster::new(&[1], &[2], |config| config);
    cluster.pass(1_000);
    cluster.let_vote(1, &[2]);
    while cluster.peers[&2].disk.last() < cluster.peers[&1].zab.status().last {
        assert!(cluster.step());
    }
    cluster.peer(2).hangs = true;
    while cluster.peers[&2].applied < cluster.peers[&2].disk.last() {
        assert!(cluster.step());
    }
    cluster.switch_off(1);
    let before = cluster.stop(2);
    assert_eq!(before.applied, before.disk.last());

    cluster.start(2, before.disk);
    let now = cluster.now;
    cluster.zab(2).applied(now, before.applied);
    cluster.pass(10_000);
    assert_eq!(cluster.leader(), Some(2));
}

/// A learner is removed and returns with the same id and a new disk, while member 1 is down.
/// Returns the leader, and the disk of member 1, which still knows the old disk of the learner.
fn with_a_learner_that_came_back(cluster: &mut Cluster) -> (u64, MemoryLog) {
    cluster.pass(1_000);
    let sleeper = cluster.stop(1).disk;
    let leader = cluster.leader().expect("all are up");
    let now = cluster.now;
    let out = Change::RemoveLearner(NodeId(4));
    cluster.zab(leader).reconfigure(now, out).expect("it leads");
    cluster.pass(100);
    cluster.stop(4);
    let back = Change::AddLearner(NodeId(4));
    let now = cluster.now;
    cluster
        .zab(leader)
        .reconfigure(now, back)
        .expect("it leads");
    cluster.pass(100);
    cluster.join(4);
    cluster.pass(2_000);
    assert_eq!(cluster.zab(4).status().leader, Some(NodeId(leader)));
    (leader, sleeper)
}

/// A member that was down has an old storage id of the learner. Its message must not stop the
/// learner, which the leader has admitted.
#[test]
fn who_has_slept_does_not_stop_a_learner_that_came_back() {
    let mut cluster = Cluster::new(&[1, 2, 3], &[4], |config| config);
    let (_, sleeper) = with_a_learner_that_came_back(&mut cluster);
    cluster.start(1, sleeper);
    for other in [2, 3] {
        cluster.link(1, other, false);
    }
    cluster.pass(2_000);
    assert_eq!(cluster.zab(4).status().role, Role::Learner);
}

/// As above, while the learner looks for a leader. For a while, it receives messages from member 1
/// only.
#[test]
fn who_has_slept_does_not_stop_a_learner_that_looks_for_a_leader() {
    let mut cluster = Cluster::new(&[1, 2, 3], &[4], |config| config);
    let (leader, sleeper) = with_a_learner_that_came_back(&mut cluster);
    cluster.start(1, sleeper);
    let ways = [(1, 2), (1, 3), (4, 2), (4, 3)];
    for up in [false, true] {
        for (one, other) in ways {
            cluster.link(one, other, up);
        }
        cluster.pass(2_000);
    }
    let status = cluster.zab(4).status();
    assert_eq!(status.role, Role::Learner);
    assert_eq!(status.leader, Some(NodeId(leader)));
}

/// A quorum knows another disk of this learner, so no leader will admit it. The learner reports
/// that and stops.
#[test]
fn a_learner_that_lost_its_disk_stops() {
    let mut cluster = Cluster::new(&[1, 2, 3], &[4], |config| config);
    cluster.pass(1_000);
    cluster.stop(4);
    cluster.start(4, MemoryLog::new());
    cluster.pass(1_000);
    assert_eq!(cluster.zab(4).status().role, Role::Stopped);
}

/// Without its disk, the node considers itself the learner that it was when the cluster was
/// founded. Node 2 could lead with its vote. Node 2 has never met the old disk and lacks a
/// committed entry, and would begin a later epoch than the nodes that have it.
#[test]
fn a_voter_that_lost_its_disk_elects_nobody_as_the_learner_that_it_was() {
    let mut cluster = Cluster::new(&[1, 2, 3], &[4], |config| config);
    cluster.link(2, 4, false);
    cluster.pass(1_000);
    assert_eq!(cluster.leader(), Some(3));
    cluster.let_vote(3, &[2, 3, 4]);
    cluster.pass(100);
    cluster.stop(1);
    cluster.link(2, 3, false);
    let ticket = cluster.propose(3, "a");
    cluster.run();
    assert_eq!(cluster.fate(3, ticket), Some("committed"));
    let end = cluster.zab(3).status().committed;

    cluster.stop(4);
    cluster.start(4, MemoryLog::new());
    cluster.link(2, 4, false);
    cluster.run();
    let disk = cluster.stop(3).disk;
    cluster.link(2, 4, true);
    cluster.pass(5_000);
    assert_eq!(cluster.leader(), None, "nobody left has what is committed");

    cluster.start(3, disk);
    cluster.pass(5_000);
    assert_eq!(cluster.leader(), Some(3));
    assert_eq!(cluster.zab(2).status().committed, end);
}

/// Leader 3 replaces voter 1 by 4. Both hold the configuration and are then cut off. Voter 2 crashes
/// with the witness and a command on its disk, but without the state that says that the
/// configuration is committed. It joins again, and the leader commits the command and stops.
/// Returns the index of the command, and the disk of voter 2 at its crash.
fn with_a_torn_witness() -> (Cluster, LogIndex, MemoryLog) {
    let mut cluster = Cluster::new(&[1, 2, 3], &[4], |config| config);
    cluster.pass(1_000);
    cluster.let_vote(3, &[2, 3, 4]);
    let config = cluster.zab(3).status().last;
    for id in [2, 3] {
        cluster.peer(id).hangs = true;
    }
    cluster.run();
    for id in [2, 3] {
        cluster.link(id, 1, false);
        cluster.link(id, 4, false);
        cluster.peer(id).hangs = false;
    }
    cluster.until(|cluster| cluster.peers[&3].zab.status().last > config);
    let write = cluster.propose(3, "w");
    let written = cluster.zab(3).status().last;
    cluster.peer(2).hangs = true;
    cluster.run();
    let torn = cluster.crash(2, 1);
    assert_eq!(torn.last(), written);

    cluster.start(2, torn.clone());
    cluster.link(2, 1, false);
    cluster.link(2, 4, false);
    cluster.until(|cluster| cluster.fate(3, write) == Some("committed"));
    cluster.stop(3);
    (cluster, written, torn)
}

#[test]
fn a_voter_that_rejoins_with_the_witness_learns_of_the_commit() {
    let (mut cluster, ..) = with_a_torn_witness();
    cluster.stop(1);
    let disk = cluster.stop(2).disk;
    cluster.start(2, disk);
    cluster.pass(10_000);
    assert_eq!(cluster.leader(), Some(2));
}

/// A leader of an earlier version does not tell voter 2 of the commit, and leaves it with the disk
/// of its crash.
#[test]
fn a_read_sees_the_initial_history_while_a_voter_change_is_held() {
    let (mut cluster, written, torn) = with_a_torn_witness();
    cluster.stop(2);
    cluster.start(2, torn);
    cluster.until(|cluster| cluster.leader() == Some(2));
    cluster.peer(4).hangs = true;
    cluster.run();
    let now = cluster.now;
    cluster.zab(1).read(now, ReadLevel::Linearizable).unwrap();
    cluster.run();
    cluster.peer(4).hangs = false;
    cluster.pass(100);
    let read = cluster.peers[&1].told.iter().find_map(|event| match event {
        LogEvent::Read { index, .. } => Some(*index),
        _ => None,
    });
    assert!(read >= Some(written), "{read:?} misses {written}");
}

/// The old voter acknowledges the witness only. The next entry is already durable on the new voter.
#[test]
fn entries_after_the_witness_are_committed_by_the_new_voters_alone() {
    let mut cluster = Cluster::new(&[1, 2], &[], |config| config);
    cluster.pass(1_000);
    let change = cluster.let_vote(2, &[2]);
    let witness = cluster.zab(2).status().last.next();
    cluster.until(|cluster| cluster.peers[&1].disk.last() == witness);
    cluster.peer(1).hangs = true;
    let write = cluster.propose(2, "w");
    cluster.until(|cluster| cluster.fate(2, change).is_some());
    cluster.stop(1);
    cluster.pass(5_000);
    assert_eq!(cluster.fate(2, write), Some("committed"));
}

/// Each session of node 2 ends before `UpToDate`, so it becomes the only voter without the key.
#[test]
fn a_later_voter_draws_no_second_cluster_key() {
    let mut cluster = Cluster::new(&[1], &[2], |config| config.identities(IdentitySource::Seed));
    let is_synchronised = |cluster: &Cluster| {
        let peers = cluster.peers[&1].zab.status().peers;
        peers.iter().any(|peer| peer.state == "following")
    };
    cluster.until(is_synchronised);
    cluster.let_vote(1, &[2]);
    // One session for the configuration, and one for the witness.
    for _ in 0..2 {
        cluster.link(1, 2, true);
        cluster.until(is_synchronised);
    }
    let key = cluster.zab(1).cluster().expect("the founder has a key");
    let founder = cluster.stop(1).disk;
    cluster.pass(10_000);
    assert_eq!(cluster.leader(), Some(2));
    assert_eq!(cluster.zab(2).cluster(), None);

    cluster.start(1, founder);
    cluster.pass(10_000);
    assert_eq!(cluster.zab(2).cluster(), Some(key));
}

/// A snapshot does not say whether a member was removed and added again, or has lost its disk. So
/// a node with a new disk needs a new id (`docs/operations.md`).
#[test]
fn a_snapshot_does_not_excuse_another_storage() {
    let mut cluster = Cluster::new(&[1, 2, 3], &[4], |config| {
        config.limits(LogLimits {
            retained_entries: 0,
            ..LogLimits::default()
        })
    });
    let (leader, sleeper) = with_a_learner_that_came_back(&mut cluster);
    let now = cluster.now;
    let peer = cluster.peer(leader);
    let mut meta = peer.zab.describe(peer.applied).unwrap();
    meta.size = 1;
    let stage = LogRecord::Stage {
        lane: SnapshotSource::Taken,
        id: meta.id,
        offset: 0,
        chunk: "s".into(),
    };
    let activate = LogRecord::Activate {
        meta: meta.clone(),
        log: LogDisposition::Keep,
    };
    for record in [stage, activate] {
        peer.disk.apply(record).unwrap();
    }
    peer.zab.compact(now, meta);
    cluster.start(1, sleeper);
    cluster.link(1, 4, false);
    cluster.pass(2_000);
    cluster.link(1, 4, true);
    cluster.stop(leader);
    cluster.pass(2_000);
    let told = format!("{:?}", cluster.peers[&1].told);
    assert!(
        told.contains("SnapshotInstalled") && told.contains("Amnesia"),
        "{told}"
    );
}
