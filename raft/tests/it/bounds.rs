//! The exact values of limits and time-outs: the last allowed value, and the first one beyond it.

use std::time::Duration;

use bytes::Bytes;
use synod_core::machine::{Output, Ticket};
use synod_core::replicated_log::{Entry, LogEvent, LogLimits};
use synod_core::{LogIndex, Machine, ReadLevel, Refusal, ReplicatedLog, Role};
use synod_raft::{Body, ConfigBuilder, ForwardOutcome, ForwardRefusal};
use synod_testkit::with_limits;

use crate::cluster::{ms, n};
use crate::solo::{
    Peers, Solo, acks, append, appended, appends, at, conflict, following, proposed, vote, voted,
};

const NANO: Duration = Duration::from_nanos(1);

/// The weight of a command of ten bytes.
const TEN: usize = 10 + Entry::OVERHEAD;

fn ten() -> Bytes {
    Bytes::from_static(b"0123456789")
}

/// A follower of node 2 in term 1, whose log ends at `last` and begins after a snapshot at i5.
fn compacted(last: u64) -> Solo {
    let mut solo = Solo::with(1, 3, with_limits!(retained_entries: 0));
    solo.say(2, 1, append(at(0, 0), 1, last, 5));
    solo.settle();
    compact(&mut solo, 5);
    solo.take();
    assert_eq!(solo.status().compacted, LogIndex(5));
    solo
}

/// Takes a snapshot as a driver does.
pub(crate) fn compact(solo: &mut Solo, at: u64) {
    solo.snapshot(LogIndex(at), b"state");
    solo.settle();
}

/// Dissertation §4.2.3: a leader is protected for exactly the shortest election time-out.
#[test]
fn a_leader_is_protected_for_the_shortest_time_out() {
    for (later, granted) in [(ms(300) - NANO, false), (ms(300), true)] {
        let mut solo = following(|builder| builder);
        solo.now = solo.now + later;
        solo.say(3, 1, vote(true, at(1, 1)));
        assert_eq!(
            solo.take(),
            [(3, voted(true, 2, granted))],
            "after {later:?}"
        );
    }
}

#[test]
fn an_append_that_begins_before_the_base_counts_from_there() {
    let mut solo = compacted(8);
    solo.say(2, 1, append(at(3, 1), 1, 7, 8));
    solo.settle();
    assert_eq!((solo.stopped(), solo.status().last), (None, LogIndex(10)));
    assert_eq!(acks(&solo.take()), [10]);
}

/// The append begins right after the start of the log, which is of term 1.
#[test]
fn an_append_at_the_base_must_match_its_term() {
    let mut solo = compacted(5);
    solo.say(3, 2, append(at(5, 2), 2, 1, 5));
    solo.settle();
    let refusal = conflict(5, at(5, 1));
    assert_eq!(solo.take(), [(3, refusal)]);
    assert_eq!(solo.status().last, LogIndex(5));
    solo.say(3, 2, append(at(5, 1), 2, 1, 5));
    solo.settle();
    assert_eq!(acks(&solo.take()), [6]);
}

#[test]
fn consecutive_reads_are_forwarded_as_one() {
    let mut solo = following(|builder| builder);
    let read = |solo: &mut Solo| {
        solo.machine
            .read(solo.now, ReadLevel::Linearizable)
            .unwrap()
    };
    let tickets = [read(&mut solo), read(&mut solo), read(&mut solo)];
    solo.pump();
    let asked = solo.take();
    let [(2, Body::Read { life, ticket })] = asked[..] else {
        panic!("one question: {asked:?}");
    };
    let index = Ok(LogIndex(1));
    let answer = Body::ReadAt {
        life,
        ticket,
        index,
    };
    solo.say(2, 1, answer);
    let answered = |event: &synod_raft::Event| match event {
        LogEvent::Read { ticket, .. } => Some(*ticket),
        _ => None,
    };
    let answered: Vec<Ticket> = solo.events.iter().filter_map(answered).collect();
    assert_eq!(answered, tickets);
}

fn unknown(solo: &Solo, ticket: Ticket) -> usize {
    let unknown =
        |event: &&synod_raft::Event| matches!(event, LogEvent::Unknown(t) if *t == ticket);
    solo.events.iter().filter(unknown).count()
}

#[test]
fn a_forwarded_command_expires_after_the_request_timeout() {
    let mut solo = following(|builder| builder.request_timeout(ms(1000)));
    let start = solo.now;
    let ticket = solo.propose("x").unwrap();
    while solo.now < start + ms(900) {
        solo.wait(ms(100));
        solo.say(2, 1, append(at(1, 1), 1, 0, 1));
    }
    let wake = solo.machine.deadline().unwrap();
    assert_eq!((wake.why, wake.at), ("forwarded request", start + ms(1000)));
    solo.wait(ms(100) - NANO);
    assert_eq!(unknown(&solo, ticket), 0, "not yet");
    solo.wait(NANO);
    assert_eq!(unknown(&solo, ticket), 1);
    let wake = solo.machine.deadline().unwrap();
    assert_eq!(wake.why, "silent leader", "nothing is waited for");
}

/// The forwarded messages: the id of the start, the first ticket, and the number of commands.
fn forwarded(solo: &mut Solo) -> Vec<(u64, u64, usize)> {
    let of = |(_, body): &(u64, Body)| match body {
        Body::Propose {
            life,
            first,
            commands,
        } => Some((*life, first.0, commands.len())),
        _ => None,
    };
    solo.take().iter().filter_map(of).collect()
}

#[test]
fn forwarded_commands_share_a_message_up_to_its_limit() {
    let mut solo = following(with_limits!(message_bytes: 2 * TEN));
    let mut tickets = Vec::new();
    for _ in 0..7 {
        tickets.push(solo.machine.propose(solo.now, ten()).unwrap());
    }
    solo.pump();
    let first = tickets[0].0;
    let sent = forwarded(&mut solo);
    let parts: Vec<(u64, usize)> = sent.iter().map(|(_, at, count)| (*at, *count)).collect();
    assert_eq!(
        parts,
        [(first, 2), (first + 2, 2), (first + 4, 2), (first + 6, 1)]
    );
    // Each message is answered separately, and each ticket gets its own index.
    for (life, first, count) in sent {
        let outcome = ForwardOutcome::Accepted(LogIndex(first - tickets[0].0 + 2));
        solo.say(2, 1, proposed(life, Ticket(first), count as u32, outcome));
    }
    solo.say(2, 1, append(at(1, 1), 1, 7, 8));
    solo.settle();
    let committed = solo.events.iter().filter_map(|event| match event {
        LogEvent::Committed(committed) => Some(committed),
        _ => None,
    });
    let of_ours: Vec<(u64, Ticket)> = committed
        .flat_map(|committed| committed.iter())
        .filter_map(|(index, .., ticket)| Some((index.0, ticket?)))
        .collect();
    let expected: Vec<(u64, Ticket)> = (2..).zip(tickets).collect();
    assert_eq!(of_ours, expected);
}

/// Limits a node to two proposals of ten bytes.
fn two(builder: ConfigBuilder) -> ConfigBuilder {
    builder.limits(LogLimits {
        uncommitted_bytes: 2 * TEN,
        command_bytes: 10,
        ..LogLimits::default()
    })
}

#[test]
fn a_leader_accepts_exactly_its_limit() {
    let mut solo = Solo::leading(two);
    assert_eq!(solo.status().uncommitted_bytes, 0);
    for _ in 0..2 {
        solo.machine.propose(solo.now, ten()).unwrap();
    }
    assert_eq!(solo.status().uncommitted_bytes, 2 * TEN);
    let busy = solo.machine.propose(solo.now, Bytes::new()).unwrap_err();
    assert!(matches!(busy.refusal, Refusal::Busy { limit, .. } if limit == 2 * TEN));
    solo.settle();
    solo.say(2, 1, appended(2, 0));
    assert_eq!(solo.status().uncommitted_bytes, TEN, "one is committed");
    solo.machine.propose(solo.now, ten()).unwrap();
    solo.machine.propose(solo.now, Bytes::new()).unwrap_err();
}

#[test]
fn a_follower_forwards_exactly_its_limit() {
    let mut solo = following(two);
    for _ in 0..2 {
        solo.machine.propose(solo.now, ten()).unwrap();
    }
    let busy = solo.machine.propose(solo.now, Bytes::new()).unwrap_err();
    assert!(matches!(busy.refusal, Refusal::Busy { limit, .. } if limit == 2 * TEN));
    solo.pump();
    solo.machine.propose(solo.now, Bytes::new()).unwrap_err();
    let [(life, first, 2)] = forwarded(&mut solo)[..] else {
        panic!("both in one message");
    };
    let outcome = ForwardOutcome::Accepted(LogIndex(2));
    solo.say(2, 1, proposed(life, Ticket(first), 2, outcome));
    for _ in 0..2 {
        solo.machine.propose(solo.now, ten()).unwrap();
    }
    solo.machine.propose(solo.now, Bytes::new()).unwrap_err();
}

/// The longest allowed command weighs more than the limit on uncommitted bytes. It is accepted if it is the only one.
#[test]
fn the_longest_command_is_accepted_when_no_other_is_pending() {
    let long = Bytes::from_static(&[7; 100]);
    let tight = |b: ConfigBuilder| {
        b.limits(LogLimits {
            uncommitted_bytes: 100,
            command_bytes: 100,
            ..LogLimits::default()
        })
    };
    for mut solo in [Solo::leading(tight), following(tight)] {
        solo.machine.propose(solo.now, long.clone()).unwrap();
        let busy = solo.machine.propose(solo.now, Bytes::new()).unwrap_err();
        assert!(matches!(busy.refusal, Refusal::Busy { .. }));
    }
    let mut solo = Solo::leading(tight);
    assert_eq!(
        forward(&mut solo, 1, &[100]),
        ForwardOutcome::Accepted(LogIndex(2))
    );
    let busy = ForwardOutcome::Refused(ForwardRefusal::Busy { limit: 100 });
    assert_eq!(forward(&mut solo, 2, &[0]), busy);
}

/// Forwards commands of these lengths to a leader, and returns its answer.
fn forward(solo: &mut Solo, first: u64, lengths: &[usize]) -> ForwardOutcome {
    let command = |length: &usize| Bytes::from(vec![7; *length]);
    solo.take();
    solo.say(
        2,
        1,
        Body::Propose {
            life: 5,
            first: Ticket(first),
            commands: lengths.iter().map(command).collect(),
        },
    );
    let answer = |(to, body): (u64, Body)| match body {
        Body::Proposed { outcome, .. } if to == 2 => Some(outcome),
        _ => None,
    };
    solo.take().into_iter().find_map(answer).expect("an answer")
}

#[test]
fn a_leader_accepts_exactly_its_limit_of_forwarded_commands() {
    let mut solo = Solo::leading(two);
    let long = ForwardOutcome::Refused(ForwardRefusal::TooLarge { len: 11, limit: 10 });
    assert_eq!(forward(&mut solo, 1, &[3, 11]), long);
    let busy = ForwardOutcome::Refused(ForwardRefusal::Busy {
        limit: 2 * TEN as u32,
    });
    assert_eq!(
        forward(&mut solo, 3, &[10]),
        ForwardOutcome::Accepted(LogIndex(2))
    );
    assert_eq!(
        forward(&mut solo, 4, &[10, 0]),
        busy,
        "all of it or nothing"
    );
    assert_eq!(
        forward(&mut solo, 6, &[10]),
        ForwardOutcome::Accepted(LogIndex(3))
    );
    assert_eq!(forward(&mut solo, 7, &[0]), busy);
    assert_eq!(solo.status().uncommitted_bytes, 2 * TEN);
}

#[test]
fn requests_are_refused_while_the_leader_has_no_link() {
    let mut solo = following(|builder| builder);
    solo.machine
        .link(solo.now, n(2), synod_core::machine::Link::Down);
    let rejected = solo.machine.propose(solo.now, ten()).unwrap_err();
    assert_eq!(rejected.refusal, Refusal::NoLeader);
    let rejected = solo.machine.read(solo.now, ReadLevel::Linearizable);
    assert_eq!(rejected.unwrap_err().refusal, Refusal::NoLeader);
}

#[test]
fn unapplied_entries_stay_within_their_limit() {
    let x = 1 + Entry::OVERHEAD;
    for (limit, expected) in [(x, 1), (x + 1, 2), (2 * x, 2), (2 * x + 1, 3)] {
        let mut solo = Solo::with(1, 1, with_limits!(unapplied_bytes: limit));
        solo.wake();
        solo.settle();
        for _ in 0..10 {
            solo.machine.propose(solo.now, "x".into()).unwrap();
        }
        let mut delivered = 0;
        for _ in 0..5 {
            while let Some(output) = solo.machine.poll() {
                match output {
                    Output::Persist(write, records) => solo.writing.push((write, records)),
                    Output::Event(LogEvent::Committed(c)) => delivered += c.entries.len(),
                    _ => {}
                }
            }
            for (write, _) in std::mem::take(&mut solo.writing) {
                solo.machine.persisted(solo.now, write);
            }
        }
        assert_eq!(delivered, expected, "within {limit} bytes");
    }
}

/// A durable state machine that has applied everything in the snapshot is not restored. One entry less, and it is.
#[test]
fn a_state_machine_as_new_as_the_snapshot_is_not_restored() {
    let solo = compacted(7);
    for (applied, restored) in [(5, false), (4, true)] {
        let config = synod_raft::Config::builder(n(1)).voters([1, 2, 3].map(n));
        let config = config.build().unwrap();
        let image = solo.disk.restored(usize::MAX);
        let mut raft = synod_raft::Raft::new(config, image, solo.now).unwrap();
        raft.applied(solo.now, LogIndex(applied));
        let outputs: Vec<_> = std::iter::from_fn(|| raft.poll()).collect();
        let restores = outputs
            .iter()
            .any(|output| matches!(output, Output::Event(LogEvent::Restore(_))));
        assert_eq!(restores, restored, "with i{applied} applied");
    }
}

#[test]
fn a_full_window_of_bytes_delays_the_next_append() {
    let mut solo = Solo::leading(
        with_limits!(message_bytes: 2 * TEN, in_flight_messages: 100, in_flight_bytes: 2 * TEN),
    );
    for count in 1..=3 {
        solo.machine.propose(solo.now, ten()).unwrap();
        solo.settle();
        let sent = appends(&solo.take(), 3).len();
        assert_eq!(
            sent,
            usize::from(count < 3),
            "the append of command {count}"
        );
    }
    solo.say(3, 1, appended(2, 0));
    assert_eq!(appends(&solo.take(), 3), [(3, 1, 2)], "room for one again");
}

/// A heartbeat does not count among the messages in flight.
#[test]
fn heartbeats_do_not_fill_the_window() {
    let mut solo = Solo::leading(with_limits!(in_flight_messages: 1, in_flight_bytes: 1 << 20));
    solo.wait(ms(50));
    solo.wait(ms(50));
    assert!(!appends(&solo.take(), 3).is_empty());
    solo.propose("x");
    assert_eq!(appends(&solo.take(), 3), [(1, 1, 1)]);
}

/// An answer that acknowledges no entry does not show where the logs match, so the peer is still probed.
#[test]
fn an_answer_without_entries_does_not_end_the_probe() {
    let mut solo = Solo::new(1, 3);
    solo.say(2, 1, append(at(0, 0), 1, 5, 0));
    solo.settle();
    solo.win(&[2, 3]);
    solo.take();
    solo.say(3, 2, appended(0, 0));
    let of = |solo: &Solo| solo.status().peers.into_iter().find(|p| p.node == n(3));
    let peer = of(&solo).unwrap();
    assert_eq!((peer.state, peer.next), ("probe", LogIndex(6)));
    assert_eq!(appends(&solo.take(), 3), []);
    solo.say(3, 2, appended(5, 0));
    let peer = of(&solo).unwrap();
    assert_eq!((peer.state, peer.next), ("replicate", LogIndex(7)));
}

/// A peer that has not answered in this term is probed at the end of the log, not sent all of it.
#[test]
fn a_silent_peer_is_probed_at_the_end_of_the_log() {
    let mut solo = Solo::new(1, 3);
    solo.say(2, 1, append(at(0, 0), 1, 5, 0));
    solo.settle();
    solo.win(&[2]);
    solo.take();
    solo.machine.link(
        solo.now,
        n(3),
        synod_core::machine::Link::Up(synod_core::machine::LinkId(1)),
    );
    solo.pump();
    assert_eq!(appends(&solo.take(), 3), [(6, 0, 0)]);
}

/// A refusal of entries that are known to match is outdated.
#[test]
fn a_late_refusal_of_matching_entries_starts_no_probe() {
    let mut solo = Solo::leading(|builder| builder);
    for _ in 0..3 {
        solo.propose("x");
    }
    solo.settle();
    solo.say(2, 1, appended(3, 0));
    solo.take();
    let conflict = |asked| conflict(asked, at(1, 1));
    solo.say(2, 1, conflict(3));
    assert_eq!(solo.status().peers[0].state, "replicate");
    solo.say(2, 1, conflict(4));
    assert_eq!(solo.status().peers[0].state, "probe");
}

#[test]
fn a_silent_removed_learner_is_forgotten_after_twice_the_longest_time_out() {
    let mut solo = Solo::leading(|builder| builder.learners([n(7)]));
    solo.say(7, 1, appended(1, 0));
    let out = synod_core::Change::RemoveLearner(n(7));
    solo.machine.reconfigure(solo.now, out).unwrap();
    solo.settle();
    for beat in 1..=24 {
        assert_eq!(solo.status().peers.len(), 3, "before beat {beat}");
        solo.wait(ms(50));
        for peer in [2, 3] {
            solo.say(peer, 1, appended(2, 0));
        }
    }
    assert_eq!(solo.role(), Role::Leader);
    assert_eq!(solo.status().peers.len(), 2, "1200 ms are over");
}

/// An expired request frees its part of the limit.
#[test]
fn an_expired_forwarded_command_frees_its_part_of_the_limit() {
    let mut solo = following(two);
    for _ in 0..3 {
        for _ in 0..2 {
            solo.machine.propose(solo.now, ten()).unwrap();
        }
        solo.machine.propose(solo.now, ten()).unwrap_err();
        solo.pump();
        for _ in 0..20 {
            solo.wait(ms(100));
            solo.say(2, 1, append(at(1, 1), 1, 0, 1));
        }
    }
}

/// The shortest election time-out must contain two heartbeats.
#[test]
fn the_longest_heartbeat_interval_is_half_the_shortest_time_out() {
    for (heartbeat, fits) in [(ms(150), true), (ms(150) + NANO, false)] {
        let builder = synod_raft::Config::builder(n(1)).voters([n(1)]);
        let config = builder.heartbeat_interval(heartbeat).build();
        assert_eq!(config.is_ok(), fits, "{heartbeat:?}");
    }
}

/// An answered read frees its part of the limit.
#[test]
fn an_answered_read_frees_its_part_of_the_limit() {
    let mut solo = following(with_limits!(pending_reads: 1));
    for _ in 0..3 {
        solo.machine.read(solo.now, ReadLevel::Stale).unwrap();
        solo.machine.read(solo.now, ReadLevel::Stale).unwrap_err();
        solo.pump();
    }
}

/// A refused read frees its part of the limit.
#[test]
fn a_refused_read_frees_its_part_of_the_limit() {
    let mut solo = following(with_limits!(pending_reads: 1));
    let level = ReadLevel::Linearizable;
    solo.machine.read(solo.now, level).unwrap();
    let busy = solo.machine.read(solo.now, level).unwrap_err();
    assert!(matches!(busy.refusal, Refusal::Busy { limit: 1, .. }));
    solo.pump();
    solo.say(3, 2, append(at(1, 1), 2, 0, 1));
    solo.machine.read(solo.now, level).unwrap();
    solo.machine.read(solo.now, level).unwrap_err();
}
