//! Limits of everything that peers and clients can fill. The errors name the value and the limit.

use synod_core::machine::Ticket;
use synod_core::replicated_log::LogLimits;
use synod_core::replication::{ForwardOutcome, ForwardRefusal};
use synod_core::{ReadLevel, ReplicatedLog, SessionToken};
use synod_paxos::log::Body;
use synod_testkit::with_limits;

use super::cluster::{Actions, Cluster, i, ms, n};
use super::solo::{Peers, Solo, accepted};

#[test]
fn a_command_has_a_longest_length() {
    let mut solo = Solo::leading(with_limits!(command_bytes: 5));
    solo.propose("12345").unwrap();
    let refused = solo.machine.propose(solo.now, "123456".into()).unwrap_err();
    assert_eq!(
        refused.to_string(),
        "the command has 6 bytes, the limit is 5 (the leader is n1)"
    );
    assert_eq!(refused.command.unwrap(), "123456");
    // A follower refuses it as well, before it sends anything.
    let mut cluster = Cluster::with(3, with_limits!(command_bytes: 5));
    cluster.led_by(n(1));
    let refused = cluster.propose(n(2), "123456").unwrap_err();
    assert_eq!(
        refused.refusal.to_string(),
        "the command has 6 bytes, the limit is 5"
    );
    // A leader with a lower limit than the follower refuses it, too.
    let ballot = solo.ballot();
    solo.take();
    let propose = Body::Propose {
        life: 7,
        first: Ticket(1),
        commands: vec!["1".into(), "123456".into()],
    };
    solo.say(2, ballot, propose);
    let answer = Body::Proposed {
        life: 7,
        first: Ticket(1),
        count: 2,
        outcome: ForwardOutcome::Refused(ForwardRefusal::TooLarge { len: 6, limit: 5 }),
    };
    assert!(solo.take_to(2).contains(&answer), "all or nothing");
    assert_eq!(solo.status().last, i(1));
}

/// A leader accepts proposals up to a limit of entries that are not chosen, and more when some of
/// them are.
#[test]
fn what_is_not_chosen_is_bounded() {
    let limits = |b: synod_paxos::log::ConfigBuilder| {
        b.limits(LogLimits {
            command_bytes: 10,
            uncommitted_bytes: 200,
            ..LogLimits::default()
        })
    };
    let mut solo = Solo::leading(limits);
    let ballot = solo.ballot();
    let mut taken = 0;
    let refused = loop {
        match solo.machine.propose(solo.now, "0123456789".into()) {
            Ok(_) => taken += 1,
            Err(refused) => break refused,
        }
        assert!(taken < 100);
    };
    assert!(taken >= 2, "{taken}");
    let text =
        "the bytes of uncommitted proposals would exceed the limit of 200 (the leader is n1)";
    assert_eq!(refused.to_string(), text);
    assert_eq!(refused.command.unwrap(), "0123456789");
    solo.settle();
    assert!(solo.status().uncommitted_bytes <= 200);
    let propose = Body::Propose {
        life: 7,
        first: Ticket(1),
        commands: vec!["0123456789".into()],
    };
    solo.take();
    solo.say(2, ballot, propose);
    let busy = ForwardOutcome::Refused(ForwardRefusal::Busy { limit: 200 });
    let answers = solo.take_to(2);
    let told = |body: &Body| matches!(body, Body::Proposed { outcome, .. } if *outcome == busy);
    assert!(answers.iter().any(told), "{answers:?}");
    solo.say(2, ballot, accepted(taken, &[]));
    assert_eq!(solo.status().uncommitted_bytes, 0);
    assert!(solo.propose("0123456789").is_some());
}

/// A follower has the same limit for the proposals that it forwards.
#[test]
fn what_is_passed_on_is_bounded() {
    let mut cluster = Cluster::with(3, with_limits!(command_bytes: 10, uncommitted_bytes: 200));
    cluster.led_by(n(1));
    cluster.part(n(1), n(2));
    let mut taken = Vec::new();
    let refused = loop {
        match cluster.propose(n(2), "0123456789") {
            Ok(ticket) => taken.push(ticket),
            Err(refused) => break refused,
        }
        assert!(taken.len() < 100);
    };
    let text = "the bytes of forwarded proposals would exceed the limit of 200";
    assert_eq!(refused.refusal.to_string(), text);
    cluster.heal();
    cluster.run(ms(3_000));
    for ticket in taken {
        let what = cluster.outcome(n(2), ticket);
        assert!(
            what == "unknown" || what.starts_with("committed"),
            "{what:?}"
        );
    }
    cluster
        .propose(n(2), "0123456789")
        .expect("there is room again");
}

#[test]
fn reads_that_wait_are_bounded() {
    for level in [
        ReadLevel::Linearizable,
        ReadLevel::Session(SessionToken(i(99))),
    ] {
        let mut solo = Solo::leading(with_limits!(pending_reads: 3));
        for _ in 0..3 {
            solo.machine.read(solo.now, level).unwrap();
        }
        let refused = solo.machine.read(solo.now, level).unwrap_err();
        let text = "the pending reads would exceed the limit of 3 (the leader is n1)";
        assert_eq!(refused.to_string(), text);
    }
    let mut solo = Solo::leading(with_limits!(pending_reads: 3));
    let ballot = solo.ballot();
    for ticket in 0..4 {
        let read = Body::Read {
            life: 7,
            ticket: Ticket(ticket),
        };
        solo.say(2, ballot, read);
    }
    let busy = Err(ForwardRefusal::Busy { limit: 3 });
    let answers = solo.take_to(2);
    let told = |body: &&Body| matches!(body, Body::ReadAt { index, .. } if *index == busy);
    assert_eq!(answers.iter().filter(told).count(), 1, "{answers:?}");
}

/// A slow state machine receives only a limited number of entries at a time, and the entries that
/// it has not applied do not stay in memory.
#[test]
fn what_is_handed_out_is_bounded() {
    let mut cluster = Cluster::with(3, with_limits!(unapplied_bytes: 300, log_bytes: 300));
    cluster.led_by(n(1));
    cluster.node_mut(2).application.is_idle = true;
    for k in 0..200 {
        cluster.commit(n(1), &format!("command {k}"));
    }
    cluster.run(ms(10));
    let got = cluster.commands(n(2)).len();
    assert!((1..20).contains(&got), "{got}");
    assert_eq!(cluster.status(n(2)).committed, i(200));
    assert!(
        cluster.status(n(2)).log_bytes <= 400,
        "{}",
        cluster.status(n(2)).log_bytes
    );
    cluster.node_mut(2).application.is_idle = false;
    let now = cluster.now;
    cluster.machine(n(2)).applied(now, i(got as u64));
    cluster.run(ms(100));
    assert_eq!(cluster.commands(n(2)).len(), 200);
}
