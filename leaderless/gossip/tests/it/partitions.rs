//! One cluster finds together, and two clusters stay two.

use synod_gossip::DropCause;
use synod_gossip::machine::{Command, Config};

use crate::cluster::{Script, joined, named};
use crate::host::address;

#[test]
fn a_long_partition_heals_although_the_only_seed_is_dead() {
    let mut cluster = joined(5);
    cluster.crash(1);
    cluster.split(&[2, 3]);
    cluster.seconds(1_000);
    assert_eq!([cluster.names(2), cluster.names(4)], ["n2 n3", "n4 n5"]);
    cluster.heal();
    cluster.seconds(20);
    cluster.assert_converged();
}

/// foca#17.
#[test]
fn a_node_that_knows_no_member_comes_back_and_no_healthy_member_goes_down() {
    let mut cluster = joined(4);
    cluster.isolate(4);
    cluster.seconds(60);
    assert!(cluster.changes(4).ends_with(", alone"));
    cluster.heal();
    cluster.seconds(2);
    cluster.assert_converged();
    cluster.seconds(60);
    assert_eq!(cluster.changes(1), "down n4, up n4");
}

#[test]
fn verdicts_from_the_other_side_of_a_partition_are_refuted() {
    for seconds in 8..30 {
        let mut cluster = joined(5);
        cluster.split(&[4, 5]);
        cluster.seconds(seconds);
        cluster.heal();
        cluster.seconds(20);
        cluster.assert_converged();
        let changes = cluster.changes(1);
        assert!(
            !changes.contains("n2") && !changes.contains("n3"),
            "{changes}"
        );
    }
}

#[test]
fn a_first_node_that_restarts_without_seeds_is_found() {
    for downtime in [0, 100] {
        let mut cluster = joined(3);
        cluster.crash(1);
        cluster.seconds(downtime);
        cluster.launch(1, Config::builder("shop", "n1"));
        cluster.seconds(6);
        cluster.assert_converged();
    }
}

#[test]
fn a_node_reports_once_that_no_seed_answers_and_joins_when_one_does() {
    let mut cluster = joined(0);
    cluster.launch(2, named("n2").seeds([address(2)]));
    cluster.seconds(30);
    cluster.launch(1, named("n1"));
    cluster.seconds(2);
    assert_eq!(cluster.changes(2), "up n2, alone, up n1");
}

#[test]
fn islands_that_have_formed_apart_merge_through_one_new_seed() {
    let mut cluster = joined(3);
    for id in 4..=6 {
        let settings = Config::builder("shop", format!("n{id}"));
        cluster.launch(id, settings.seeds([address(4)]));
    }
    cluster.seconds(10);
    assert_eq!(cluster.names(6), "n4 n5 n6");
    cluster
        .command(6, Command::SetSeeds(vec![address(2)]))
        .unwrap();
    cluster.seconds(7);
    cluster.assert_converged();
}

/// mimir#6187, alertmanager#1835.
#[test]
fn two_clusters_stay_two_when_an_address_passes_from_one_to_the_other() {
    let mut cluster = joined(3);
    cluster.launch(4, Config::builder("shops", "y4"));
    cluster.launch(3, Config::builder("shops", "y3").seeds([address(4)]));
    cluster.seconds(60);
    assert_eq!([cluster.names(1), cluster.names(3)], ["n1 n2", "y3 y4"]);
    assert!(cluster.status(3).dropped(DropCause::Cluster) > 0);
}
