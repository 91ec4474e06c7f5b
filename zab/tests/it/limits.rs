//! The exact limits of a leader and of a follower.

use bytes::Bytes;
use synod_core::machine::Ticket;
use synod_core::replicated_log::{Entry, LogLimits};
use synod_core::{LogIndex, Refusal, ReplicatedLog, Role};
use synod_zab::{Body, ConfigBuilder, ForwardOutcome, ForwardRefusal, Session};

use crate::solo::{Peers, Solo, ack, proposals};

/// The weight of a command of ten bytes.
const TEN: usize = 10 + Entry::OVERHEAD;

fn ten() -> Bytes {
    Bytes::from_static(b"0123456789")
}

fn with(limits: LogLimits) -> impl Fn(ConfigBuilder) -> ConfigBuilder {
    move |builder| builder.limits(limits.clone())
}

/// Limits with room for exactly two commands of ten bytes.
fn two() -> LogLimits {
    LogLimits {
        uncommitted_bytes: 2 * TEN,
        command_bytes: 10,
        ..LogLimits::default()
    }
}

#[test]
fn a_leader_accepts_exactly_its_limit() {
    let mut solo = Solo::leading(with(two()));
    for _ in 0..2 {
        solo.machine.propose(solo.now, ten()).unwrap();
    }
    assert_eq!(solo.status().uncommitted_bytes, 2 * TEN);
    let busy = solo.machine.propose(solo.now, Bytes::new()).unwrap_err();
    assert!(matches!(busy.refusal, Refusal::Busy { limit, .. } if limit == 2 * TEN));
    solo.settle();
    solo.say(2, ack(1, 1, 0));
    assert_eq!(
        solo.status().uncommitted_bytes,
        TEN,
        "one of two commands is committed"
    );
    solo.machine.propose(solo.now, ten()).unwrap();
    solo.machine.propose(solo.now, Bytes::new()).unwrap_err();
}

/// Forwards commands of these lengths to a leader, and returns the outcome.
fn forward(solo: &mut Solo, first: u64, lengths: &[usize]) -> ForwardOutcome {
    let command = |length: &usize| Bytes::from(vec![7; *length]);
    solo.take();
    solo.say(
        2,
        Body::Request {
            session: Session(1),
            first: Ticket(first),
            commands: lengths.iter().map(command).collect(),
        },
    );
    let answer = |(to, body): (u64, Body)| match body {
        Body::Requested { outcome, .. } if to == 2 => Some(outcome),
        _ => None,
    };
    solo.take()
        .into_iter()
        .find_map(answer)
        .expect("the leader answers")
}

#[test]
fn a_leader_accepts_exactly_its_limit_of_forwarded_commands() {
    let mut solo = Solo::leading(with(two()));
    let long = ForwardOutcome::Refused(ForwardRefusal::TooLarge { len: 11, limit: 10 });
    assert_eq!(forward(&mut solo, 1, &[3, 11]), long);
    let limit = u32::try_from(2 * TEN).unwrap();
    let busy = ForwardOutcome::Refused(ForwardRefusal::Busy { limit });
    assert_eq!(
        forward(&mut solo, 3, &[10]),
        ForwardOutcome::Accepted(LogIndex(1))
    );
    assert_eq!(
        forward(&mut solo, 4, &[10, 0]),
        busy,
        "the leader accepts all commands of a message or none"
    );
    assert_eq!(
        forward(&mut solo, 6, &[10]),
        ForwardOutcome::Accepted(LogIndex(2))
    );
    assert_eq!(forward(&mut solo, 7, &[0]), busy);
    assert_eq!(solo.status().uncommitted_bytes, 2 * TEN);
}

#[test]
fn a_follower_forwards_exactly_its_limit_before_an_answer() {
    let (mut solo, _) = Solo::following(with(two()));
    for _ in 0..2 {
        solo.machine.propose(solo.now, ten()).unwrap();
    }
    let busy = solo.machine.propose(solo.now, Bytes::new()).unwrap_err();
    assert!(matches!(busy.refusal, Refusal::Busy { limit, .. } if limit == 2 * TEN));
}

/// The weight of a command is greater than its length. A command of the greatest length must still fit into an empty
/// queue.
#[test]
fn the_longest_command_is_accepted_if_nothing_else_is_pending() {
    let tight = LogLimits {
        uncommitted_bytes: 100,
        command_bytes: 100,
        ..LogLimits::default()
    };
    let long = Bytes::from_static(&[7; 100]);
    let mut solo = Solo::leading(with(tight.clone()));
    solo.machine.propose(solo.now, long).unwrap();
    let busy = solo.machine.propose(solo.now, Bytes::new()).unwrap_err();
    assert!(matches!(busy.refusal, Refusal::Busy { .. }));
    let mut solo = Solo::leading(with(tight));
    let taken = ForwardOutcome::Accepted(LogIndex(1));
    assert_eq!(forward(&mut solo, 1, &[100]), taken);
    let busy = ForwardOutcome::Refused(ForwardRefusal::Busy { limit: 100 });
    assert_eq!(forward(&mut solo, 2, &[0]), busy);
}

/// The commands of one message are appended to one epoch, or refused until the next.
#[test]
fn an_epoch_accepts_exactly_its_number_of_entries() {
    for (count, taken) in [(2, true), (3, false)] {
        let mut solo = Solo::leading(|builder| builder.epoch_entries(4));
        solo.propose("a");
        solo.propose("b");
        let outcome = forward(&mut solo, 1, &vec![1; count]);
        let all = ForwardOutcome::Accepted(LogIndex(3));
        let busy = ForwardOutcome::Refused(ForwardRefusal::Busy { limit: 4 });
        assert_eq!(outcome, if taken { all } else { busy });
        assert_eq!(
            solo.status().role,
            Role::Candidate,
            "the leader begins another epoch"
        );
    }
    // More commands than any epoch has numbers for do not begin another one.
    let mut solo = Solo::leading(|builder| builder.epoch_entries(4));
    let busy = ForwardOutcome::Refused(ForwardRefusal::Busy { limit: 4 });
    assert_eq!(forward(&mut solo, 1, &[1; 5]), busy);
    assert_eq!(solo.status().role, Role::Leader);
    assert_eq!(
        forward(&mut solo, 6, &[1; 4]),
        ForwardOutcome::Accepted(LogIndex(1))
    );
}

#[test]
fn a_leader_accepts_exactly_its_limit_of_forwarded_reads() {
    let mut solo = Solo::leading(with(LogLimits {
        pending_reads: 2,
        ..LogLimits::default()
    }));
    let session = Session(1);
    let mut refused = Vec::new();
    for ticket in 1..=3 {
        let ticket = Ticket(ticket);
        solo.say(2, Body::Read { session, ticket });
        refused.extend(solo.take().into_iter().filter_map(|(_, body)| match body {
            Body::ReadAt { ticket, index, .. } => Some((ticket, index)),
            _ => None,
        }));
    }
    let busy = Err(ForwardRefusal::Busy { limit: 2 });
    assert_eq!(refused, [(Ticket(3), busy)]);
}

#[test]
fn bytes_in_flight_are_limited() {
    let mut solo = Solo::leading(with(LogLimits {
        message_bytes: 2 * TEN,
        in_flight_bytes: 2 * TEN,
        in_flight_messages: 100,
        ..LogLimits::default()
    }));
    for count in 1..=3 {
        solo.machine.propose(solo.now, ten()).unwrap();
        solo.settle();
        let sent = proposals(&solo.take(), 2).len();
        assert_eq!(sent, usize::from(count < 3), "command {count}");
    }
    solo.say(2, ack(1, 1, 0));
    assert_eq!(
        proposals(&solo.take(), 2),
        [(3, 1, 1)],
        "there is room for one more message"
    );
}
