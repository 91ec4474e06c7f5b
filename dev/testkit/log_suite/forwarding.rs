//! Proposals and reads that a follower forwards to its leader.

use synod_core::ReadLevel::{Linearizable, Stale};
use synod_core::machine::Ticket;
use synod_core::replicated_log::LogEvent;
use synod_core::replication::ForwardOutcome::{Accepted, Refused, Unknown};
use synod_core::replication::ForwardRefusal;
use synod_core::{Machine, Refusal};
use synod_testkit::cluster::{NANO, i, ms, n};
use synod_testkit::with_limits;

use super::rig::{
    Kind, NO_LEADER, NOT_LEADER, REQUEST_TIMEOUT, TEN, TIMED_OUT, WEIGHT, answer, led, led_with,
    lose_requests, refusal, sent,
};
use super::subject::{Cluster, proposed, read_at};

#[test]
fn forwarded_commands_share_a_message_up_to_its_limit() {
    let mut cluster = led_with(3, with_limits!(message_bytes: 3 * WEIGHT));
    let tickets = [TEN; 7].map(|it| cluster.propose(2, it).unwrap());
    assert_eq!(sent(&mut cluster, 2, 1), [3, 3, 1].map(Kind::Propose));

    cluster.run(ms(2));
    for (index, ticket) in (3..).zip(tickets) {
        assert_eq!(cluster.outcome(2, ticket), format!("committed i{index}"));
    }
}

/// A read at another level takes a ticket between those of the forwarded ones.
#[test]
fn consecutive_reads_are_forwarded_as_one() {
    let mut cluster = led(3);
    for (second, messages) in [(Linearizable, 1), (Stale, 2)] {
        let levels = [Linearizable, second, Linearizable, Linearizable];
        let tickets = levels.map(|level| cluster.read(2, level).unwrap());
        assert_eq!(sent(&mut cluster, 2, 1), vec![Kind::Read; messages]);
        assert_eq!(tickets.map(|it| cluster.outcome(2, it)), ["read i2"; 4]);
    }
}

#[test]
fn a_follower_that_does_not_forward_names_the_leader() {
    let mut cluster = Cluster::with(3, |builder| builder.forward_proposals(false));
    let early = cluster.propose(2, "a").unwrap_err();
    assert_eq!((early.refusal, early.leader), (Refusal::NoLeader, None));

    cluster.led_by(1, ms(300));
    let late = cluster.propose(2, "a").unwrap_err();
    assert_eq!(late.refusal, Refusal::NotLeader);
    assert_eq!((late.leader, late.command), (Some(n(1)), Some("a".into())));
}

#[test]
fn requests_are_refused_while_the_leader_has_no_link() {
    let mut cluster = led(3);
    cluster.disconnect(1, 2);
    assert_eq!(refusal(cluster.propose(2, "a")), "no leader is known");
    assert_eq!(refusal(cluster.read(2, Linearizable)), "no leader is known");
}

#[test]
fn unanswered_requests_end_at_the_request_timeout() {
    let hasty = led_with(3, |builder| builder.request_timeout(ms(300)));
    for (mut cluster, timeout) in [(hasty, ms(300)), (led(3), REQUEST_TIMEOUT)] {
        let write = cluster.propose(2, "a").unwrap();
        let read = cluster.read(2, Linearizable).unwrap();
        let life = lose_requests(&mut cluster);
        let outcomes = |cluster: &Cluster| [write, read].map(|it| cluster.outcome(2, it));
        let waits_for = |cluster: &Cluster| cluster.node(2).machine.deadline().unwrap().why;

        cluster.run(timeout - NANO);
        assert_eq!(outcomes(&cluster), ["", ""]);
        assert_eq!(waits_for(&cluster), "forwarded request");

        cluster.run(NANO);
        assert_ne!(waits_for(&cluster), "forwarded request");
        assert!(!answer(
            &mut cluster,
            proposed(life, write, 1, Accepted(i(3)))
        ));
        assert_eq!(outcomes(&cluster), ["unknown", TIMED_OUT]);
    }
}

/// The leader may have committed the commands that were sent. All other requests can be repeated.
#[test]
fn forwarded_requests_end_one_by_one_with_the_link_to_their_leader() {
    let mut cluster = led(3);
    let writes = ["a"; 3].map(|it| cluster.propose(2, it).unwrap());
    let reads = [Linearizable; 3].map(|it| cluster.read(2, it).unwrap());
    lose_requests(&mut cluster);
    let unsent = ["b"; 3].map(|it| cluster.propose(2, it).unwrap());

    cluster.crash(1);
    cluster.pump(2);
    for (tickets, outcome) in [(writes, "unknown"), (reads, NO_LEADER), (unsent, NO_LEADER)] {
        assert_eq!(tickets.map(|it| cluster.outcome(2, it)), [outcome; 3]);
    }
}

#[test]
fn forwarded_requests_end_when_another_node_leads() {
    let mut cluster = led_with(3, with_limits!(pending_reads: 1));
    let write = cluster.propose(2, "a").unwrap();
    let read = cluster.read(2, Linearizable).unwrap();
    cluster.read(2, Linearizable).unwrap_err();
    lose_requests(&mut cluster);

    cluster.part(1, 2);
    cluster.transfer(1, 3).unwrap();
    cluster.wait("node 3", |it| it.status(2).leader == Some(n(3)));
    assert_eq!(cluster.outcome(2, write), "unknown");
    assert_eq!(cluster.outcome(2, read), NO_LEADER);

    // The refused read has freed its part of the limit.
    cluster.read(2, Linearizable).unwrap();
    cluster.read(2, Linearizable).unwrap_err();
}

#[test]
fn unexpected_answers_are_dropped() {
    let mut cluster = led(3);
    let write = cluster.propose(2, "a").unwrap();
    let read = cluster.read(2, Linearizable).unwrap();
    let life = lose_requests(&mut cluster);

    // The answer, whether it counts, and the outcomes afterwards.
    for (body, counts, outcomes) in [
        (proposed(life ^ 1, write, 1, Unknown), false, ["", ""]),
        (
            proposed(life, Ticket(write.0 + 1), 1, Unknown),
            false,
            ["", ""],
        ),
        (proposed(life, write, 7, Unknown), false, ["", ""]),
        (read_at(life ^ 1, read, Ok(i(2))), false, ["", ""]),
        (proposed(life, write, 1, Unknown), true, ["unknown", ""]),
        (proposed(life, write, 1, Unknown), false, ["unknown", ""]),
        (read_at(life, read, Ok(i(2))), true, ["unknown", "read i2"]),
        (read_at(life, read, Ok(i(2))), false, ["unknown", "read i2"]),
    ] {
        assert_eq!(answer(&mut cluster, body.clone()), counts, "{body:?}");
        assert_eq!([write, read].map(|it| cluster.outcome(2, it)), outcomes);
    }
}

/// `limits.rs` has the refusals that name a limit.
#[test]
fn a_refusal_of_the_leader_reaches_the_caller() {
    let mut cluster = led(3);
    let write = cluster.propose(2, "a").unwrap();
    let read = cluster.read(2, Linearizable).unwrap();
    let life = lose_requests(&mut cluster);

    let why = ForwardRefusal::NotLeader;
    answer(&mut cluster, proposed(life, write, 1, Refused(why)));
    answer(&mut cluster, read_at(life, read, Err(why)));
    assert_eq!(cluster.outcome(2, write), NOT_LEADER);
    assert_eq!(cluster.outcome(2, read), NOT_LEADER);
}

#[test]
fn a_forwarded_read_is_answered_after_the_entries_that_it_must_see() {
    let mut cluster = led(3);
    let read = cluster.read(2, Linearizable).unwrap();
    let life = lose_requests(&mut cluster);
    cluster.propose(1, "a").unwrap();
    answer(&mut cluster, read_at(life, read, Ok(i(3))));
    assert_eq!(cluster.outcome(2, read), "", "the commit is not known yet");

    cluster.run(ms(1));
    assert_eq!(cluster.outcome(2, read), "read i3");
    let events = &cluster.node(2).events[..];
    assert!(matches!(
        events,
        [.., LogEvent::Committed(_), LogEvent::Read { .. }]
    ));
}
