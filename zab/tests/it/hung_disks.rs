//! A hanging disk is not a crash: the node continues to send messages, none of which depends on a
//! new write.

use synod_core::NodeId;

use crate::cluster::{Cluster, ms, n};
use crate::solo::Solo;

/// The node with the best vote runs, but cannot accept an epoch. The others must not wait for it
/// forever.
#[test]
fn a_node_whose_disk_hangs_does_not_keep_the_others_from_leading() {
    let mut cluster = Cluster::new(3);
    cluster.run(ms(1_000));
    assert_eq!(cluster.leader(), Some(n(3)));
    cluster.crash(3);
    cluster.restart(3);
    cluster.stuck.push(n(3));
    cluster.run(ms(20_000));
    let leader = cluster.leader().expect("two of three can write");
    let ticket = cluster.propose(leader, "a").unwrap();
    cluster.run(ms(100));
    assert!(cluster.outcome(leader, ticket).starts_with("committed"));

    cluster.free(3);
    cluster.run(ms(5_000));
    assert_eq!(
        cluster.node(3).application.last,
        cluster.node(leader).application.last
    );
}

/// The followers of a leader commit an entry. The leader does not deliver it before it is on its
/// own disk, so its clients would wait.
#[test]
fn a_leader_whose_disk_hangs_makes_room_for_another() {
    let mut cluster = Cluster::new(3);
    cluster.run(ms(1_000));
    cluster.stuck.push(n(3));
    cluster.propose(3, "a").unwrap();
    cluster.run(ms(20_000));
    assert!(matches!(cluster.leader(), Some(NodeId(1 | 2))));
}

/// The disks of all voters hang for a long time, then all continue.
#[test]
fn nodes_whose_disks_have_hung_elect_a_leader_once_they_go_on() {
    let mut cluster = Cluster::new(3);
    cluster.run(ms(1_000));
    cluster.propose(3, "a").unwrap();
    cluster.stuck = cluster.ids();
    cluster.run(ms(20_000));
    cluster.stuck.clear();
    cluster.run(ms(5_000));
    assert!(cluster.leader().is_some());
}

/// The other nodes cannot accept an epoch, so a leader is elected repeatedly and never
/// established. An elected node that is not established does not lead, so it resolves its earlier
/// proposals like any isolated node.
#[test]
fn a_proposal_of_a_node_that_is_only_elected_does_not_wait_for_ever() {
    let mut cluster = Cluster::new(3);
    cluster.run(ms(1_000));
    for other in [1, 2] {
        cluster.stuck.push(n(other));
        cluster.disconnect(3, other);
    }
    let ticket = cluster.propose(3, "a").unwrap();
    cluster.run(ms(1_500));
    for other in [1, 2] {
        cluster.connect(3, other);
    }
    cluster.run(ms(30_000));
    assert_eq!(cluster.outcome(3, ticket), "unknown");
}

/// The outputs that a node holds back for a hanging disk must not grow with time.
#[test]
fn what_waits_for_a_disk_that_hangs_does_not_grow() {
    let mut cluster = Cluster::new(3);
    cluster.run(ms(1_000));
    for id in [1, 2] {
        cluster.stuck.push(n(id));
        cluster.disconnect(3, id);
    }
    cluster.run(ms(2_000));
    for id in [1, 2] {
        cluster.connect(3, id);
    }
    let mut sizes = Vec::new();
    for _ in 0..5 {
        cluster.run(ms(60_000));
        let size = |node: &Solo| format!("{:?}", node.machine).len();
        sizes.push(cluster.nodes.values().map(size).collect::<Vec<_>>());
    }
    let sum = |sizes: &Vec<usize>| sizes.iter().sum::<usize>();
    assert!(sum(&sizes[4]) < sum(&sizes[0]) * 5 / 4, "{sizes:?}");
}
