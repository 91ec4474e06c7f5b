//! Asynchronous, semi-synchronous and synchronous replication, as in `docs/using/choosing.md`.

use crate::cluster::{Cluster, led_with, ms, quorums};

/// The voters, those that must store a write, and those that must elect a leader.
const SETTINGS: [(u64, u64, u64); 4] = [(3, 1, 3), (3, 2, 2), (5, 2, 4), (3, 3, 2)];

fn cluster(voters: u64, store: u64, elect: u64) -> Cluster {
    led_with(voters, 0, move |builder| {
        builder.quorums(quorums(voters, elect as usize, store as usize))
    })
}

/// Crashes all voters but the first ones, and returns whether node 1 then commits "b".
fn commits_on(cluster: &mut Cluster, running: u64) -> bool {
    let voters = cluster.ids().len() as u64;
    (running + 1..=voters).for_each(|id| cluster.crash(id));
    let ticket = cluster.propose(1, "b").unwrap();
    cluster.run(ms(1_000));
    cluster.is_committed(1, ticket)
}

#[test]
fn a_write_waits_for_one_two_or_all_disks() {
    for (voters, store, elect) in SETTINGS {
        for running in 1..=voters {
            let commits = commits_on(&mut cluster(voters, store, elect), running);
            assert_eq!(commits, running >= store, "{running} of {store}");
        }
    }
}

#[test]
fn no_setting_loses_a_write_with_its_leader() {
    for (voters, store, elect) in SETTINGS {
        let mut cluster = cluster(voters, store, elect);
        assert!(commits_on(&mut cluster, store));
        cluster.crash(1);
        (store + 1..=voters).for_each(|id| cluster.restart(id));
        cluster.run(ms(5_000));
        let fails_over = store < voters && elect < voters;
        assert_eq!(
            cluster.leader().is_some(),
            fails_over,
            "{store} of {voters}"
        );

        cluster.restart(1);
        cluster.run(ms(5_000));
        for id in 1..=voters {
            assert_eq!(cluster.commands(id), ["a", "b"], "{store} of {voters}");
        }
    }
}
