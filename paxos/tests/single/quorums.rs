//! Restarts with another configuration.

use std::assert_matches;
use std::time::Duration;

use synod_core::Instant;
use synod_core::replication::IdentitySource;
use synod_paxos::single::{ConfigBuilder, Decree, Learning, Record, RestoreError};
use synod_quorum::{PaxosQuorums, Quorum};
use synod_sim::{Disk as _, Journal};

use super::cluster::{Actions, Cluster, Decrees, builder, n, nodes, of_three, value};

const PAUSE: Duration = Duration::from_secs(5);

/// Returns the settings of these acceptors, which wait until they have met.
fn founders(acceptors: &[u64]) -> impl Fn(ConfigBuilder) -> ConfigBuilder {
    let acceptors = nodes(acceptors.to_vec());
    move |it| {
        it.identities(IdentitySource::Seed)
            .acceptors(acceptors.clone())
    }
}

/// Three acceptors and the learners 4 and 5 meet. Only 1 and 2 take part in the ballot.
fn chosen_by_two() -> Cluster {
    let mut cluster = Cluster::new(&[1, 2, 3, 4, 5], |it| {
        founders(&[1, 2, 3])(it).learners(nodes(1..=5))
    });
    cluster.run(PAUSE);
    (3..=5).for_each(|id: u64| cluster.crash(id));
    cluster.propose(1, value(8)).unwrap();
    cluster.run_until_learned(&[1, 2], PAUSE);
    cluster
}

fn start(config: ConfigBuilder, disk: &Journal<Record>) -> Result<Decree, RestoreError> {
    Decree::new(config.build().unwrap(), disk.restored(0), Instant::START)
}

fn restart_with(cluster: &mut Cluster, ids: &[u64], how: impl Fn(ConfigBuilder) -> ConfigBuilder) {
    for id in cluster.running() {
        cluster.crash(id);
    }
    cluster.protocol = Decrees::of(ids, how);
    ids.iter().for_each(|id| cluster.restart(*id));
    cluster.run(PAUSE);
}

/// The nodes 3, 4 and 5 have promised nothing, and would be a quorum that misses the value.
#[test]
fn no_node_restarts_with_more_acceptors() {
    let cluster = chosen_by_two();
    for id in 1..=5 {
        let five = builder(n(id)).acceptors(nodes(1..=5));
        assert_eq!(
            start(five, &cluster.node(id).disk).unwrap_err().to_string(),
            "the acceptors and quorums of a decree cannot change: this storage has majority(n1, \
             n2, n3), and the configuration has majority(n1, n2, n3, n4, n5); start with the \
             stored ones, and use a new decree for other acceptors"
        );
    }
}

#[test]
fn no_node_restarts_with_other_quorums() {
    let cluster = chosen_by_two();
    let count = |need| Quorum::count(need, nodes(1..=3)).unwrap();
    let flexible = PaxosQuorums::new(&count(1), &count(3)).unwrap();
    for (config, named) in [
        (of_three(1).acceptors([n(1)]), "has n1;"),
        (of_three(1).acceptors(nodes([1, 2, 4])), "(n1, n2, n4);"),
        (
            of_three(1).quorums(flexible),
            "any(n1, n2, n3) in phase 1 and all(n1, n2, n3) in phase 2;",
        ),
        (
            of_three(1).fast_acceptors(nodes(1..=3)).distinguished(n(1)),
            "with all(n1, n2, n3) in fast rounds;",
        ),
    ] {
        let error = start(config, &cluster.node(1).disk).unwrap_err();
        assert!(error.to_string().contains(named), "{error}");
    }
}

#[test]
fn other_roles_and_another_spelling_of_the_quorums_keep_the_value() {
    let mut cluster = chosen_by_two();
    let two = Quorum::count(2, nodes([3, 1, 2])).unwrap();
    restart_with(&mut cluster, &[2, 3, 4, 6], |it| {
        it.identities(IdentitySource::Seed)
            .quorums(PaxosQuorums::new(&two, &two).unwrap())
            .proposers(nodes([4, 6]))
            .learners(nodes([6, 4]))
            .distinguished(n(6))
            .learning(Learning::Distinguished)
    });
    cluster.propose(6, value(9)).unwrap();
    assert_eq!(cluster.run_until_learned(&[6], PAUSE), value(8));
}

#[test]
fn a_wrong_list_can_be_corrected_while_the_founders_wait() {
    let mut cluster = Cluster::new(&[1, 2], founders(&[1, 2, 4]));
    cluster.propose(1, value(8)).unwrap();
    cluster.run(PAUSE);
    restart_with(&mut cluster, &[1, 2, 3], founders(&[1, 2, 3]));
    cluster.propose(1, value(9)).unwrap();
    assert_eq!(cluster.run_until_learned(&[1, 2, 3], PAUSE), value(9));
}

#[test]
fn a_storage_without_quorums_adopts_those_of_its_next_start() {
    let mut cluster = chosen_by_two();
    cluster.crash(2);
    let mut disk = Journal::default();
    for record in cluster.node(2).disk.restored(0) {
        if !matches!(record, Record::Quorums(_)) {
            disk.apply(record).unwrap();
        }
    }
    let five = || builder(n(2)).acceptors(nodes(1..=5));
    assert_matches!(start(five(), &disk), Ok(_));

    cluster.start(2, disk);
    assert_eq!(cluster.chosen(2), Some(&value(8)));
    assert_matches!(
        start(five(), &cluster.node(2).disk),
        Err(RestoreError::OtherQuorums { .. })
    );
}
