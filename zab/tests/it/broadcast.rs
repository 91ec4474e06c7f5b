//! Proposals: acknowledgement, commit and limits.

use synod_core::Refusal;
use synod_testkit::with_limits;
use synod_zab::Body;

use crate::cluster::{Actions, Cluster, i, ms, n};

#[test]
pub(crate) fn a_proposal_is_committed_after_a_quorum_has_written_it() {
    let mut cluster = Cluster::new(5);
    cluster.elect();
    cluster.stuck = vec![n(1), n(2), n(5)];
    cluster.propose(5, "a").unwrap();
    cluster.run(ms(100));
    assert_eq!(
        cluster.status(5).committed,
        i(0),
        "two of five nodes have written it"
    );
    cluster.stuck = vec![n(2), n(5)];
    cluster.run(ms(1));
    assert_eq!(
        cluster.status(5).committed,
        i(1),
        "three of five nodes are a quorum without the leader"
    );
    assert_eq!(cluster.applied(1), "a");
    assert_eq!(
        cluster.applied(5),
        "",
        "a node delivers durable entries only"
    );
    cluster.stuck.clear();
    cluster.run(ms(1));
    assert_eq!(cluster.applied(5), "a");
}

#[test]
fn an_idle_cluster_keeps_its_leader() {
    let mut cluster = Cluster::new(3);
    cluster.elect();
    let era = cluster.status(3).era;
    cluster.run(ms(30_000));
    assert_eq!(cluster.leader(), Some(n(3)));
    assert_eq!(cluster.status(3).era, era);
}

/// The followers are suspended, and their links stay up.
#[test]
fn a_leader_without_answers_of_a_quorum_resigns() {
    let mut cluster = Cluster::new(3);
    cluster.elect();
    cluster.hung = vec![n(1), n(2)];
    cluster.run(ms(900));
    assert_eq!(cluster.leader(), Some(n(3)));
    cluster.run(ms(200));
    assert_eq!(cluster.leader(), None);
    cluster.hung.clear();
    cluster.elect();
}

/// Followers answer heartbeats during a write, or a slow disk would look like a dead node.
#[test]
fn followers_with_slow_disks_answer_heartbeats() {
    let mut cluster = Cluster::new(3);
    cluster.elect();
    cluster.stuck = vec![n(1), n(2)];
    cluster.propose(3, "a").unwrap();
    cluster.run(ms(5_000));
    assert_eq!(cluster.leader(), Some(n(3)));
    cluster.stuck.clear();
    cluster.run(ms(1));
    assert_eq!(cluster.applied(1), "a");
}

fn refusal(rejected: Result<synod_core::machine::Ticket, synod_core::Rejected>) -> Refusal {
    rejected.expect_err("the request is refused").refusal
}

#[test]
fn a_leader_refuses_proposals_beyond_its_limits() {
    let mut cluster = Cluster::with(3, with_limits!(command_bytes: 10, uncommitted_bytes: 100));
    cluster.elect();
    let long = refusal(cluster.propose(3, "01234567890"));
    assert_eq!(long, Refusal::TooLarge { len: 11, limit: 10 });
    cluster.stuck = vec![n(1), n(2), n(3)];
    let mut taken = 0;
    let busy = loop {
        match cluster.propose(3, "0123456789") {
            Ok(_) => taken += 1,
            Err(rejected) => break rejected,
        }
        assert!(taken < 100);
    };
    let what = "the bytes of uncommitted proposals";
    assert_eq!(busy.refusal, Refusal::Busy { what, limit: 100 });
    assert_eq!(
        busy.command.as_deref(),
        Some(&b"0123456789"[..]),
        "the rejection returns the command"
    );
    cluster.stuck.clear();
    cluster.run(ms(1));
    assert_eq!(cluster.commands(1).len(), taken);
    cluster.propose(3, "again").unwrap();
}

#[test]
fn messages_in_flight_are_limited() {
    let mut cluster = Cluster::with(3, with_limits!(message_bytes: 1, in_flight_messages: 2));
    cluster.elect();
    cluster.stuck = vec![n(1)];
    let before = cluster.sent.len();
    for command in ["a", "b", "c", "d", "e"] {
        cluster.commit(3, command);
    }
    let entries = |cluster: &Cluster| {
        let sent = cluster.said(3, before);
        let carries = |body: &Body| matches!(body, Body::Propose(p) if !p.entries.is_empty());
        sent.iter()
            .filter(|(to, body)| *to == n(1) && carries(body))
            .count()
    };
    assert_eq!(entries(&cluster), 2);
    cluster.stuck.clear();
    cluster.run(ms(100));
    assert_eq!(entries(&cluster), 5);
    assert_eq!(cluster.applied(1), "a b c d e");
}

#[test]
fn evicted_entries_are_loaded_for_a_follower() {
    let mut cluster = Cluster::with(3, with_limits!(log_bytes: 1));
    cluster.elect();
    cluster.crash(1);
    cluster.commit(3, "a b c d");
    assert!(cluster.status(3).log_bytes < 40, "most entries are evicted");
    cluster.restart(n(1));
    cluster.run(ms(200));
    assert_eq!(cluster.applied(1), "a b c d");
}

/// A new leader commits the entries in its log, also those of earlier leaders.
#[test]
fn a_new_leader_commits_the_proposals_of_a_crashed_one() {
    let mut cluster = Cluster::new(3);
    cluster.elect();
    cluster.stuck = vec![n(3)];
    cluster.held = vec![(n(3), n(2))];
    cluster.propose(3, "a").unwrap();
    cluster.until(|sent| matches!(sent.message.body, Body::Ack { .. }) && sent.from == n(1));
    cluster.crash(3);
    cluster.held.clear();
    assert_eq!(
        cluster.elect().0,
        1,
        "the longer log wins against the greater id"
    );
    cluster.run(ms(1));
    assert_eq!(cluster.applied(2), "a");
}
