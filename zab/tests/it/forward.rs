//! Proposals that a follower forwards to its leader.

use synod_core::Refusal;
use synod_core::replicated_log::LogLimits;
use synod_zab::Body;

use crate::cluster::{Actions, Cluster, ms, n};

#[test]
fn a_follower_forwards_proposals_and_reports_their_outcome() {
    let mut cluster = Cluster::new(3);
    cluster.elect();
    let before = cluster.sent.len();
    let tickets = ["a", "b", "c"].map(|command| cluster.propose(1, command).unwrap());
    cluster.run(ms(2));
    for (ticket, index) in tickets.into_iter().zip(1..) {
        assert_eq!(cluster.outcome(1, ticket), format!("committed i{index}"));
    }
    let request = |(_, body): &&(_, Body)| matches!(body, Body::Request { .. });
    assert_eq!(
        cluster.said(1, before).iter().filter(request).count(),
        1,
        "all commands are in one message"
    );
}

#[test]
fn a_follower_that_does_not_forward_names_the_leader() {
    let mut cluster = Cluster::with(3, |builder| builder.forward_proposals(false));
    let early = cluster.propose(1, "a").unwrap_err();
    assert_eq!((early.refusal, early.leader), (Refusal::NoLeader, None));
    cluster.elect();
    let rejected = cluster.propose(1, "a").unwrap_err();
    assert_eq!(rejected.refusal, Refusal::NotLeader);
    assert_eq!(rejected.leader, Some(n(3)));
    assert_eq!(rejected.command.as_deref(), Some(&b"a"[..]));
}

/// The leader may have committed the command before it crashed.
#[test]
fn the_outcome_is_unknown_after_a_crash_of_the_leader() {
    let mut cluster = Cluster::new(3);
    cluster.elect();
    let ticket = cluster.propose(1, "a").unwrap();
    cluster.until(|sent| matches!(sent.message.body, Body::Request { .. }));
    cluster.crash(3);
    cluster.elect();
    assert_eq!(cluster.outcome(1, ticket), "unknown");
}

#[test]
fn forwarded_proposals_time_out() {
    let mut cluster = Cluster::with(3, |builder| builder.request_timeout(ms(300)));
    cluster.elect();
    cluster.held = vec![(n(1), n(3))];
    let ticket = cluster.propose(1, "a").unwrap();
    cluster.run(ms(299));
    assert_eq!(cluster.outcome(1, ticket), "");
    cluster.run(ms(2));
    assert_eq!(cluster.outcome(1, ticket), "unknown");
}

#[test]
fn a_leader_applies_its_own_limits_to_forwarded_proposals() {
    let mut cluster = Cluster::with(3, |builder| {
        // Only the leader has the small limit.
        if builder.clone().build().unwrap().id() != n(3) {
            return builder;
        }
        builder.limits(LogLimits {
            command_bytes: 3,
            ..LogLimits::default()
        })
    });
    cluster.elect();
    let ticket = cluster.propose(1, "long").unwrap();
    cluster.run(ms(1));
    let refused = "refused: the command has 4 bytes, the limit is 3";
    assert_eq!(cluster.outcome(1, ticket), refused);
    assert_eq!(cluster.status(3).last, crate::cluster::i(0));
}
