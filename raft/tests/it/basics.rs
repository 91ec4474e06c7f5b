//! Normal operation: elections, proposals, reads, a restart and a snapshot.

use synod_core::{LogIndex, ReadLevel, Role};
use synod_testkit::with_limits;

use crate::cluster::{Cluster, ms, n};

#[test]
fn three_nodes_elect_a_leader_and_commit() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let ticket = cluster.propose(leader, "a").unwrap();
    cluster.settle();
    assert_eq!(cluster.outcome(leader, ticket), "committed i2");
    cluster.run(ms(2));
    for id in 1..=3 {
        assert_eq!(
            cluster.commands(id),
            ["a"],
            "n{id} learns of the commit within 2 ms"
        );
    }
}

#[test]
fn a_single_node_commits_and_reads() {
    let mut cluster = Cluster::new(1);
    cluster.run(ms(1));
    let ticket = cluster.propose(n(1), "a").unwrap();
    let read = cluster.read(n(1), ReadLevel::Linearizable).unwrap();
    cluster.settle();
    assert_eq!(cluster.outcome(n(1), ticket), "committed i2");
    assert_eq!(cluster.outcome(n(1), read), "read i1");
}

#[test]
fn a_crashed_leader_is_replaced_and_returns_as_a_follower() {
    let mut cluster = Cluster::new(3);
    let old = cluster.elect();
    cluster.propose(old, "a").unwrap();
    cluster.settle();
    cluster.crash(old);
    let new = cluster.elect();
    assert_ne!(old, new);
    let ticket = cluster.propose(new, "b").unwrap();
    cluster.settle();
    assert_eq!(cluster.outcome(new, ticket), "committed i4");
    cluster.restart(old);
    cluster.run(ms(200));
    assert_eq!(cluster.commands(old), ["a", "b"]);
    assert_eq!(cluster.status(old).role, Role::Follower);
}

#[test]
fn a_follower_forwards_proposals_and_reads() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let follower = n(leader.0 % 3 + 1);
    let ticket = cluster.propose(follower, "a").unwrap();
    let read = cluster.read(follower, ReadLevel::Linearizable).unwrap();
    cluster.run(ms(3));
    assert_eq!(cluster.outcome(follower, ticket), "committed i2");
    assert_ne!(cluster.outcome(follower, read), "");
}

#[test]
fn a_follower_that_needs_compacted_entries_gets_the_snapshot() {
    let mut cluster = Cluster::with(
        3,
        with_limits!(retained_entries: 2, snapshot_chunk_bytes: 4),
    );
    let leader = cluster.elect();
    let late = n(leader.0 % 3 + 1);
    cluster.isolate(late);
    for k in 0..20 {
        cluster.propose(leader, &format!("c{k}")).unwrap();
        cluster.settle();
    }
    cluster.snapshot(leader, LogIndex(18), b"the state at eighteen");
    cluster.heal();
    cluster.run(ms(2000));
    let status = cluster.status(late);
    assert_eq!(status.committed, LogIndex(21));
    assert_eq!(status.snapshot, LogIndex(18));
    let contents = cluster.node(late).disk.snapshot_contents().unwrap();
    assert_eq!(&contents[..], b"the state at eighteen");
    cluster.crash(late);
    cluster.restart(late);
    cluster.run(ms(200));
    assert_eq!(cluster.status(late).committed, LogIndex(21));
}
