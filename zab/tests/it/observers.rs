//! Observers: they receive committed entries, and their votes and acknowledgements do not count.

use synod_core::Role;
use synod_zab::{Body, ElectionKind};

use crate::cluster::{Actions, Cluster, i, ms, n};

#[test]
fn an_observer_delivers_committed_entries() {
    let mut cluster = Cluster::observed(3, 1, |builder| builder);
    cluster.elect();
    cluster.commit(3, "a b");
    assert_eq!(cluster.applied(4), "a b");
    assert_eq!(cluster.status(4).role, Role::Learner);
    let ticket = cluster.propose(4, "c").unwrap();
    cluster.run(ms(2));
    assert_eq!(cluster.outcome(4, ticket), "committed i3");
    cluster.crash(3);
    cluster.elect();
    cluster.commit(2, "d");
    assert_eq!(cluster.applied(4), "a b c d");
}

#[test]
pub(crate) fn an_observer_receives_committed_entries_only() {
    let mut cluster = Cluster::observed(3, 2, |builder| builder);
    cluster.elect();
    cluster.commit(3, "a");
    cluster.stuck = vec![n(1), n(2)];
    let before = cluster.sent.len();
    cluster.propose(3, "b").unwrap();
    cluster.run(ms(200));
    let told = cluster.said(3, before);
    let carries = |body: &Body| matches!(body, Body::Propose(p) if !p.entries.is_empty());
    let observers = told.iter().filter(|(to, _)| *to > n(3));
    assert_eq!(observers.filter(|(_, body)| carries(body)).count(), 0);
    assert_eq!(
        cluster.status(3).committed,
        i(1),
        "three of five nodes have written it, but only one of three voters"
    );
    cluster.stuck.clear();
    cluster.run(ms(1));
    assert_eq!(cluster.applied(5), "a b");
}

#[test]
fn observers_do_not_elect() {
    let mut cluster = Cluster::observed(3, 3, |builder| builder);
    cluster.elect();
    cluster.crash(1);
    cluster.crash(2);
    cluster.run(ms(5_000));
    assert_eq!(cluster.leader(), None);
    for id in 4..=6 {
        assert_eq!(cluster.status(id).role, Role::Learner, "n{id}");
    }
    cluster.restart(n(1));
    cluster.elect();
}

/// The old leader was suspended, and still announces that it leads when it continues.
#[test]
fn an_observer_of_a_suspended_leader_finds_the_next_one() {
    for kind in [ElectionKind::Fast, ElectionKind::AskAll] {
        let mut cluster = Cluster::observed(3, 1, move |builder| builder.election(kind));
        cluster.elect();
        cluster.commit(3, "a");
        cluster.hung = vec![n(3)];
        cluster.disconnect(n(3), n(4));
        cluster.disconnect(n(2), n(4));
        cluster.disconnect(n(1), n(4));
        assert_eq!(cluster.elect().0, 2);
        cluster.commit(2, "b");
        cluster.hung.clear();
        cluster.connect(n(3), n(4));
        cluster.connect(n(2), n(4));
        cluster.connect(n(1), n(4));
        let found = cluster.wait("the next one", |cluster| cluster.applied(4) == "a b");
        assert!(found <= ms(1_000), "{kind:?}: {found:?}");
    }
}
