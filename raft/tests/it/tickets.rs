//! A ticket resolves exactly once, and correctly (contract rule 6).

use bytes::Bytes;
use synod_core::machine::{Link, LinkId, Ticket};
use synod_core::replicated_log::{LogEvent, SnapshotMeta, Stamp};
use synod_core::{Change, LogIndex, Machine, ReplicatedLog};
use synod_raft::{Body, ForwardOutcome, ForwardRefusal, Round, SnapshotChunk};
use synod_testkit::records::snapshot_id;

use crate::cluster::{ms, n};
use crate::solo::{Peers, Solo, append, appended, at, following, proposed};

/// Returns every outcome that was reported for a ticket.
fn fates(solo: &Solo, ticket: Ticket) -> Vec<&'static str> {
    let fate = |event: &synod_raft::Event| match event {
        LogEvent::Unknown(t) if *t == ticket => Some("unknown"),
        LogEvent::Displaced(t) if *t == ticket => Some("displaced"),
        LogEvent::Refused(t, _) if *t == ticket => Some("refused"),
        LogEvent::Read { ticket: t, .. } if *t == ticket => Some("read"),
        LogEvent::Committed(committed) if committed.iter().any(|(.., t)| t == Some(ticket)) => {
            Some("committed")
        }
        _ => None,
    };
    solo.events.iter().filter_map(fate).collect()
}

/// Returns the id and the first ticket of the forwarded message.
fn forwarded(solo: &mut Solo) -> (u64, Ticket) {
    let of = |(_, body): &(u64, Body)| match body {
        Body::Propose { life, first, .. } => Some((*life, *first)),
        _ => None,
    };
    solo.take().iter().find_map(of).expect("forwarded")
}

/// Two proposals cannot have the same index. If a leader answers so, this node neither hangs nor reports two outcomes
/// for one entry.
#[test]
fn two_proposals_at_one_index_do_not_hang_the_node() {
    for (a, b) in [(2, 2), (2, 3), (3, 2)] {
        let mut solo = following(|builder| builder);
        let mut tickets = Vec::new();
        for index in [a, b] {
            let commands = ["x", "y"].map(|c| Bytes::from_static(c.as_bytes()));
            for command in commands {
                tickets.push(solo.machine.propose(solo.now, command).unwrap());
            }
            solo.pump();
            let (life, first) = forwarded(&mut solo);
            let outcome = ForwardOutcome::Accepted(LogIndex(index));
            solo.say(2, 1, proposed(life, first, 2, outcome));
        }
        for k in 1..=5 {
            solo.say(2, 1, append(at(k, 1), 1, 1, k + 1));
            solo.settle();
        }
        for &ticket in &tickets {
            assert_eq!(fates(&solo, ticket).len(), 1, "{ticket} with {a} and {b}");
        }
    }
}

/// A snapshot in one chunk.
pub(crate) fn snapshot(index: u64, term: u64) -> Body {
    let known = Solo::leading(|builder| builder);
    let meta = SnapshotMeta {
        id: snapshot_id(3, index),
        stamp: Stamp::of(term),
        config: known.machine.describe(LogIndex(1)).unwrap().config,
        size: 5,
    };
    let chunk = SnapshotChunk {
        meta,
        offset: 0,
        chunk: Bytes::from_static(b"state"),
        round: Round(0),
    };
    Body::Snapshot(Box::new(chunk))
}

/// Terms rise along a log, so after a snapshot of term 2 there is no entry of term 1. The node knows that without a
/// further commit.
#[test]
fn proposals_after_a_snapshot_of_a_later_term_are_displaced() {
    let mut solo = following(|builder| builder);
    let mut tickets = Vec::new();
    for index in [3, 9] {
        tickets.push(solo.propose("lost").unwrap());
        let (life, first) = forwarded(&mut solo);
        let outcome = ForwardOutcome::Accepted(LogIndex(index));
        solo.say(2, 1, proposed(life, first, 1, outcome));
    }
    solo.say(3, 2, snapshot(5, 2));
    solo.settle();
    // The new leader is alive, and appends nothing.
    for _ in 0..100 {
        solo.wait(ms(50));
        solo.say(3, 2, append(at(5, 2), 2, 0, 5));
        solo.settle();
    }
    assert_eq!(fates(&solo, tickets[0]), ["unknown"]);
    assert_eq!(fates(&solo, tickets[1]), ["displaced"]);
}

/// The leader was elected again, and this node learned of it earlier than of the answer from the first term.
#[test]
fn a_late_answer_of_an_earlier_term_displaces_the_proposal() {
    let mut solo = following(|builder| builder);
    let ticket = solo.propose("lost").unwrap();
    let (life, first) = forwarded(&mut solo);
    solo.say(2, 3, append(at(1, 1), 3, 1, 2));
    solo.settle();
    let outcome = ForwardOutcome::Accepted(LogIndex(7));
    solo.say(2, 1, proposed(life, first, 1, outcome));
    assert_eq!(fates(&solo, ticket), ["displaced"]);
}

/// A removed learner's message is repeated. The leader must not answer that the commands were not appended, and must
/// not append them again when the learner returns.
#[test]
fn a_repeated_proposal_of_a_removed_learner_has_an_unknown_outcome() {
    let mut solo = Solo::leading(|builder| builder.learners([n(7)]));
    solo.machine.link(solo.now, n(7), Link::Up(LinkId(1)));
    solo.pump();
    let again = Body::Propose {
        life: 77,
        first: Ticket(5),
        commands: vec![Bytes::from_static(b"once")],
    };
    let answer = |solo: &mut Solo| {
        let of = |(to, body): (u64, Body)| match body {
            Body::Proposed { outcome, .. } if to == 7 => Some(outcome),
            _ => None,
        };
        solo.take().into_iter().find_map(of)
    };
    solo.say(7, 1, again.clone());
    assert_eq!(
        answer(&mut solo),
        Some(ForwardOutcome::Accepted(LogIndex(2))),
        "accepted"
    );
    let mut last = 2;
    for change in [Change::RemoveLearner(n(7)), Change::AddLearner(n(7))] {
        solo.machine.reconfigure(solo.now, change).unwrap();
        last += 1;
        solo.settle();
        for peer in [2, 7] {
            solo.say(peer, 1, appended(last, 0));
            solo.settle();
        }
        // The removed learner learns of the commit, and the leader forgets it.
        solo.wait(ms(50));
        solo.take();
        solo.say(7, 1, again.clone());
        assert_eq!(
            answer(&mut solo),
            Some(ForwardOutcome::Unknown),
            "at i{last}"
        );
    }
    assert_eq!(solo.status().last, LogIndex(last));
    let stranger = Body::Propose {
        life: 99,
        first: Ticket(1),
        commands: vec![Bytes::new()],
    };
    solo.say(9, 1, stranger);
    let denied = solo.take();
    let denial = |(to, body): &(u64, Body)| {
        let refused = ForwardOutcome::Refused(ForwardRefusal::NotLeader);
        *to == 9 && matches!(body, Body::Proposed { outcome, .. } if *outcome == refused)
    };
    assert!(denied.iter().any(denial), "{denied:?}");
}

/// A follower that has forwarded the commands `a`, `b` and `c` one by one, with their tickets.
fn three_forwarded() -> (Solo, u64, [Ticket; 3]) {
    let mut solo = following(|builder| builder);
    let mut life = 0;
    let tickets = ["a", "b", "c"].map(|command| {
        let ticket = solo.propose(command).unwrap();
        life = forwarded(&mut solo).0;
        ticket
    });
    (solo, life, tickets)
}

/// Returns the indices at which tickets were committed.
fn indices(solo: &Solo, tickets: [Ticket; 3]) -> [Option<u64>; 3] {
    tickets.map(|ticket| {
        let index = |event: &synod_raft::Event| match event {
            LogEvent::Committed(committed) => committed
                .iter()
                .find_map(|(index, .., t)| (t == Some(ticket)).then_some(index.0)),
            _ => None,
        };
        solo.events.iter().find_map(index)
    })
}

/// Whatever the order of tickets and indices, each ticket gets the index in its own answer.
#[test]
fn each_proposal_is_committed_at_its_own_index() {
    for order in [
        [2, 3, 4],
        [2, 4, 6],
        [4, 3, 2],
        [2, 4, 3],
        [3, 2, 6],
        [6, 2, 4],
    ] {
        for (first, second) in [(1, 5), (3, 3), (5, 1)] {
            let (mut solo, life, tickets) = three_forwarded();
            for (ticket, index) in tickets.into_iter().zip(order) {
                let outcome = ForwardOutcome::Accepted(LogIndex(index));
                solo.say(2, 1, proposed(life, ticket, 1, outcome));
            }
            solo.say(2, 1, append(at(1, 1), 1, first, 1 + first));
            solo.settle();
            solo.say(2, 1, append(at(1 + first, 1), 1, second, 7));
            solo.settle();
            assert_eq!(
                indices(&solo, tickets),
                order.map(Some),
                "{first} and then {second}"
            );
        }
    }
}

/// Proposals at adjacent indices and of different terms have separate outcomes.
#[test]
fn adjacent_proposals_of_two_terms_have_separate_outcomes() {
    let mut solo = following(|builder| builder);
    let old = solo.propose("old").unwrap();
    let (life, first) = forwarded(&mut solo);
    let outcome = ForwardOutcome::Accepted(LogIndex(2));
    solo.say(2, 1, proposed(life, first, 1, outcome));
    solo.say(2, 1, append(at(1, 1), 1, 1, 1));
    solo.say(3, 2, append(at(2, 1), 2, 0, 1));
    solo.settle();
    solo.take();
    let new = solo.propose("new").unwrap();
    let (life, first) = forwarded(&mut solo);
    let outcome = ForwardOutcome::Accepted(LogIndex(3));
    solo.say(3, 2, proposed(life, first, 1, outcome));
    solo.say(3, 2, append(at(2, 1), 2, 1, 3));
    solo.settle();
    assert_eq!(fates(&solo, old), ["committed"]);
    assert_eq!(fates(&solo, new), ["committed"]);
}

/// The answer names an index that was already delivered, so the response of the state machine is gone.
#[test]
fn an_answer_after_the_commit_resolves_the_ticket_as_unknown() {
    for index in [1, 2] {
        let mut solo = following(|builder| builder);
        let ticket = solo.propose("x").unwrap();
        let (life, first) = forwarded(&mut solo);
        solo.say(2, 1, append(at(1, 1), 1, 1, 2));
        solo.settle();
        let outcome = ForwardOutcome::Accepted(LogIndex(index));
        solo.say(2, 1, proposed(life, first, 1, outcome));
        assert_eq!(fates(&solo, ticket), ["unknown"], "at i{index}");
    }
}

/// A repeated message may arrive as long as its link has not been down.
#[test]
fn a_repeated_link_event_does_not_make_a_repeated_proposal_new() {
    let mut solo = Solo::leading(|builder| builder);
    let propose = Body::Propose {
        life: 5,
        first: Ticket(1),
        commands: vec![Bytes::from_static(b"once")],
    };
    solo.say(2, 1, propose.clone());
    solo.settle();
    solo.machine.link(solo.now, n(2), Link::Up(LinkId(1)));
    solo.say(2, 1, propose);
    solo.settle();
    assert_eq!(solo.status().last, LogIndex(2));
}

#[test]
fn a_follower_learns_at_once_that_its_forwarded_command_is_committed() {
    let mut solo = Solo::leading(|builder| builder.commit_delay(ms(20)));
    let forwarded = Body::Propose {
        life: 1,
        first: Ticket(1),
        commands: vec![Bytes::new()],
    };
    let commit = |solo: &mut Solo| {
        solo.settle();
        solo.take();
        solo.say(3, 1, appended(solo.status().last.0, 0));
        solo.settle();
        let sent = solo.take();
        [2, 3].map(|peer| crate::solo::appends(&sent, peer))
    };
    solo.say(2, 1, forwarded);
    assert_eq!(commit(&mut solo), [vec![(2, 0, 2)], vec![]]);
    solo.propose("of the leader").unwrap();
    assert_eq!(commit(&mut solo), [[], []]);
}
