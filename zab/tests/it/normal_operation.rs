//! Normal operation, restarts and the change to another epoch.

use synod_core::{ReadLevel, Role};

use crate::cluster::{Actions, Cluster, ms, n};

#[test]
fn three_servers_elect_a_leader_and_commit() {
    let mut cluster = Cluster::new(3);
    assert_eq!(cluster.elect().0, 3, "with equal logs the greatest id wins");
    let ticket = cluster.propose(3, "a").unwrap();
    cluster.settle();
    assert_eq!(cluster.outcome(3, ticket), "committed i1");
    cluster.run(ms(1));
    for id in 1..=3 {
        assert_eq!(cluster.applied(id), "a", "n{id} learns of the commit");
    }
}

#[test]
fn a_single_server_commits_and_reads() {
    let mut cluster = Cluster::new(1);
    assert_eq!(cluster.elect().0, 1);
    let ticket = cluster.propose(1, "a").unwrap();
    cluster.settle();
    let read = cluster.read(1, ReadLevel::Linearizable).unwrap();
    cluster.settle();
    assert_eq!(cluster.outcome(1, ticket), "committed i1");
    assert_eq!(cluster.outcome(1, read), "read i1");
}

#[test]
fn a_crashed_leader_returns_as_a_follower() {
    let mut cluster = Cluster::new(3);
    cluster.elect();
    cluster.commit(3, "a b");
    cluster.crash(3);
    assert_eq!(cluster.elect().0, 2);
    cluster.commit(2, "c");
    cluster.restart(n(3));
    cluster.run(ms(300));
    assert_eq!(cluster.applied(3), "a b c");
    assert_eq!(cluster.status(3).role, Role::Follower);
    assert_eq!(
        cluster.leader(),
        Some(n(2)),
        "the returning node does not replace the leader"
    );
}

#[test]
fn committed_entries_survive_a_restart_of_all_nodes() {
    let mut cluster = Cluster::observed(3, 1, |builder| builder);
    cluster.elect();
    cluster.commit(3, "a b c");
    cluster.compact(1, 2);
    for _ in 0..2 {
        for id in 1..=4 {
            cluster.crash(id);
        }
        for id in 1..=4 {
            cluster.restart(n(id));
        }
        cluster.elect();
        cluster.run(ms(100));
        for id in 1..=4 {
            assert_eq!(cluster.applied(id), "a b c", "n{id}");
        }
    }
}

/// Between two epochs the leader refuses proposals for two round trips. Each accepted proposal has an outcome, and no
/// committed entry is lost.
#[test]
fn a_new_epoch_of_the_same_leader_takes_two_round_trips() {
    let mut cluster = Cluster::observed(3, 1, |builder| builder.epoch_entries(5));
    cluster.latency = ms(10);
    cluster.elect();
    cluster.run(ms(100));
    let mut longest = ms(0);
    let mut refused = None;
    let mut taken = Vec::new();
    for k in 0..1_000 {
        match cluster.propose(3, &k.to_string()) {
            Ok(ticket) => {
                taken.push((ticket, k.to_string()));
                let since = refused.take().unwrap_or(cluster.now);
                longest = longest.max(cluster.now.since(since));
            }
            Err(_) => refused = refused.or(Some(cluster.now)),
        }
        cluster.run(ms(1));
    }
    cluster.run(ms(200));
    assert!(longest <= ms(2 * 20 + 2), "{longest:?}");
    let commands: Vec<String> = taken.iter().map(|(_, command)| command.clone()).collect();
    assert!(commands.len() >= 100, "{}", commands.len());
    for id in 1..=4 {
        assert_eq!(cluster.applied(id), commands.join(" "), "n{id}");
    }
    for (ticket, command) in taken {
        assert_ne!(cluster.outcome(3, ticket), "", "{command}");
    }
}
