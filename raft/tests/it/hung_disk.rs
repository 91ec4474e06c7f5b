//! A node whose disk hangs still answers, and the memory for everything that waits for the disk is bounded.

use bytes::Bytes;
use synod_core::replicated_log::LogLimits;
use synod_core::{NodeId, ReplicatedLog};
use synod_raft::ConfigBuilder;

use crate::cluster::{Cluster, ms, n};

fn small(builder: ConfigBuilder) -> ConfigBuilder {
    builder.limits(LogLimits {
        command_bytes: 1_000,
        uncommitted_bytes: 10_000,
        log_bytes: 10_000,
        ..LogLimits::default()
    })
}

/// Proposes 1 kB every 5 ms for half a second. Returns how many proposals were accepted.
fn propose_steadily(cluster: &mut Cluster, at: NodeId) -> usize {
    let mut taken = 0;
    for _ in 0..100 {
        let now = cluster.now;
        let command = Bytes::from(vec![0; 900]);
        taken += usize::from(cluster.machine(at).propose(now, command).is_ok());
        cluster.run(ms(5));
    }
    taken
}

/// The followers commit without the leader's disk. Entries that are not written stay in the leader's memory, so the
/// leader must limit them, whether they are proposed there or forwarded.
#[test]
fn a_leader_with_a_hung_disk_accepts_no_more_than_its_limit() {
    for passed_on in [false, true] {
        let mut cluster = Cluster::with(3, small);
        let leader = cluster.elect();
        cluster.run(ms(100));
        cluster.stuck = vec![leader];
        let at = if passed_on {
            n(leader.0 % 3 + 1)
        } else {
            leader
        };
        let taken = propose_steadily(&mut cluster, at);
        let status = cluster.status(leader);
        assert!(status.log_bytes <= 21_000, "{taken}: {}", status.log_bytes);
        cluster.stuck.clear();
        cluster.run(ms(1_000));
        cluster.propose(leader, "it goes on").unwrap();
    }
}

/// A leader delivers no entry before its own disk has it, so clients of a leader whose disk hangs wait, although the
/// followers have committed.
#[test]
fn a_leader_with_a_hung_disk_steps_down() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    cluster.run(ms(100));
    cluster.stuck = vec![leader];
    cluster.propose(leader, "a").unwrap();
    cluster.run(ms(5_000));
    let next = cluster.leader().unwrap();
    assert_ne!(next, leader);
    cluster.propose(next, "b").unwrap();
    cluster.run(ms(100));
    assert_eq!(cluster.commands(next), ["a", "b"]);
    cluster.stuck.clear();
    cluster.run(ms(1_000));
    assert_eq!(cluster.commands(leader), ["a", "b"]);
}

#[test]
fn a_hung_disk_does_not_grow_the_state() {
    // A single-node cluster starts elections without an answer of a peer.
    let alone = (1, vec![1]);
    for (size, stuck) in [alone, (3, vec![1]), (3, vec![1, 2]), (3, vec![1, 2, 3])] {
        let mut cluster = Cluster::new(size);
        if size > 1 {
            cluster.elect();
            cluster.run(ms(100));
        }
        cluster.stuck = stuck.into_iter().map(n).collect();
        let mut sizes = Vec::new();
        for _ in 0..4 {
            cluster.run(ms(20_000));
            let size = |node: &crate::solo::Solo| format!("{:?}", node.machine).len();
            sizes.push(cluster.nodes.values().map(size).collect::<Vec<_>>());
        }
        let sum = |sizes: &Vec<usize>| sizes.iter().sum::<usize>();
        assert!(
            sum(&sizes[3]) < sum(&sizes[0]) * 5 / 4,
            "{:?}: {sizes:?}",
            cluster.stuck
        );
        cluster.stuck.clear();
        cluster.run(ms(2_000));
        assert!(cluster.leader().is_some(), "the nodes still answer");
    }
}

/// If all disks are equally slow, another leader would be no faster. An election needs votes on disk, and these disks
/// do not write them in time.
#[test]
fn a_leader_keeps_leading_if_all_disks_are_slow() {
    for size in [1, 3] {
        let mut cluster = Cluster::new(size);
        let leader = cluster.elect();
        cluster.run(ms(100));
        let all: Vec<NodeId> = cluster.ids();
        cluster.stuck.clone_from(&all);
        for command in ["a", "b", "c"] {
            cluster.propose(leader, command).unwrap();
            cluster.run(ms(1_500));
            for id in &all {
                cluster.sync(*id);
            }
            cluster.run(ms(1));
        }
        assert_eq!(cluster.commands(leader), ["a", "b", "c"]);
    }
}
