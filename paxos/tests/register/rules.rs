//! One test for each rule of acceptors and proposers.

use synod_core::machine::Envelope;
use synod_core::{Machine, NodeId};
use synod_paxos::register::{
    Accept, Before, Body, Change, Command, Condition, Decision, Event, Held, Message, Refusal,
    Rejection, State, Version,
};
use synod_quorum::{PaxosQuorums, Quorum};
use synod_testkit::cluster::{ms, n};

use super::hand::{Actions, Hand, ballot, config, key, prepare, write};

const ABC: &[u64] = &[1, 2, 3];

/// Starts three acceptors, of which the first has written "a".
fn after_a_write() -> Hand {
    let mut hand = Hand::new(ABC);
    hand.put(1, "k", "a");
    hand
}

fn is_purged(hand: &Hand) -> bool {
    ABC.iter().all(|id| hand.storage(*id).registers.is_empty())
}

/// Sends a request to the first acceptor, and describes its answer.
fn answer(hand: &mut Hand, from: u64, request: Body) -> String {
    match &hand.say(from, 1, request)[..] {
        [] => "nothing".into(),
        [Body::Promised { .. }] => "promised".into(),
        [Body::Accepted { .. }] => "accepted".into(),
        [Body::Refused { phase, why, .. }] => format!("{phase:?}: {why:?}"),
        other => panic!("{other:?}"),
    }
}

fn accept(round: u64, proposer: u64, next: u64, value: &'static str) -> Body {
    Body::Accept(Box::new(Accept {
        key: key(),
        ballot: ballot(round, proposer),
        state: State {
            version: ballot(round, proposer),
            before: Before::Nothing(ballot(0, 0)),
            value: Some(value.into()),
        },
        next: ballot(next, proposer),
    }))
}

fn is_accept(sent: &Envelope<Message>) -> bool {
    matches!(sent.message.body, Body::Accept(_))
}

fn is_prepare(sent: &Envelope<Message>) -> bool {
    matches!(sent.message.body, Body::Prepare { .. })
}

// Acceptors.

#[test]
fn an_acceptor_promises_what_is_above_all_it_knows() {
    let mut hand = Hand::new(ABC);
    for (from, request, expected) in [
        (2, prepare(4, 2), "promised"),
        // An answer can get lost.
        (2, prepare(4, 2), "promised"),
        (3, prepare(2, 3), "One: Promised(B4.2)"),
        (2, accept(4, 2, 8, "a"), "accepted"),
        // The next ballot is promised, and its owner may prepare it.
        (3, prepare(6, 3), "One: Promised(B8.2)"),
        (2, prepare(4, 2), "One: Promised(B8.2)"),
        (2, prepare(8, 2), "promised"),
        (3, prepare(8, 3), "promised"),
    ] {
        assert_eq!(answer(&mut hand, from, request), expected);
    }
}

#[test]
fn an_acceptor_accepts_what_it_has_not_promised_away() {
    let mut hand = Hand::new(ABC);
    for (from, request, expected) in [
        (3, prepare(6, 3), "promised"),
        (2, accept(4, 2, 8, "a"), "Two: Promised(B6.3)"),
        (3, accept(6, 3, 10, "b"), "accepted"),
        // An answer can get lost, but a ballot has one proposal.
        (3, accept(6, 3, 10, "b"), "accepted"),
        (3, accept(6, 3, 10, "c"), "nothing"),
        (2, accept(8, 2, 12, "d"), "Two: Promised(B10.3)"),
        // A higher ballot needs no phase 1.
        (2, accept(12, 2, 14, "e"), "accepted"),
    ] {
        assert_eq!(answer(&mut hand, from, request), expected);
    }
}

#[test]
fn nothing_is_answered_before_it_is_durable() {
    let mut hand = Hand::new(ABC);
    hand.stuck.push(n(1));
    assert!(hand.say(2, 1, prepare(4, 2)).is_empty());
    hand.stuck.push(n(2));
    assert!(hand.say(3, 2, accept(4, 3, 6, "a")).is_empty());
    // The proposer does not count its own acceptor earlier either.
    let ticket = hand.write(3, "own", "x");
    hand.stuck.push(n(3));
    hand.settle_among(&[3]);
    assert!(hand.outcome(3, ticket).is_none());
}

// Round trips.

#[test]
fn the_first_change_takes_two_round_trips_and_the_next_one() {
    let mut hand = Hand::new(ABC);
    // The nodes learn each other's storage ids, and reserve rounds.
    hand.put(1, "other", "x");
    hand.sent.clear();
    hand.history.clear();
    let ticket = hand.write(1, "k", "a");
    assert_eq!(hand.delays(), 4, "delays");
    assert_eq!(hand.value(1, ticket).as_deref(), Some("a"));
    let (sent, written) = hand.costs();
    assert_eq!((sent, written), (8, 6), "messages and records");
    hand.write(1, "k", "b");
    assert_eq!(hand.delays(), 2, "delays");
    assert_eq!(hand.costs(), (sent + 4, written + 3));
    // A conditional change and one that the application computes take no more.
    let ticket = hand.change(1, "k", write("c", Condition::Value("b".into())));
    assert_eq!(hand.delays(), 2);
    assert_eq!(hand.value(1, ticket).as_deref(), Some("c"));
}

#[test]
fn a_read_of_a_stable_proposer_takes_one_round_trip_and_no_write() {
    let mut hand = after_a_write();
    for _ in 0..3 {
        let (sent, written) = hand.costs();
        let ticket = hand.read(1, "k");
        assert_eq!(hand.delays(), 2);
        assert_eq!(hand.value(1, ticket).as_deref(), Some("a"));
        assert_eq!(hand.costs(), (sent + 4, written));
    }
    hand.write(1, "k", "b");
    assert_eq!(
        hand.delays(),
        2,
        "and the next change is as quick as before"
    );
}

#[test]
fn a_read_of_another_takes_one_round_trip_if_a_quorum_agrees() {
    let mut hand = after_a_write();
    let ticket = hand.read(2, "k");
    // The round of this node is lower than that of the first one, and a conflict reports the higher
    // one.
    hand.run(ms(50));
    assert_eq!(hand.value(2, ticket).as_deref(), Some("a"));
    assert_eq!(hand.read_within(3, "k", 50).as_deref(), Some("a"));
    for id in 1..=3 {
        assert_eq!(hand.vote(id).ballot.proposer, n(1), "no read has proposed");
    }
}

/// With flexible quorums, the acceptors of a change need not be a phase-1 quorum.
#[test]
fn a_next_ballot_counts_only_once_a_phase_1_quorum_has_promised_it() {
    let nodes = || (1..=4).map(NodeId);
    let phases = PaxosQuorums::new(
        &Quorum::count(3, nodes()).unwrap(),
        &Quorum::count(2, nodes()).unwrap(),
    );
    let phases = phases.unwrap();
    let ids = &[1, 2, 3, 4];
    let mut hand = Hand::with(ids, |id| config(id, &[]).quorums(phases.clone()));
    hand.write(1, "k", "a");
    hand.deliver_all(is_prepare);
    hand.deliver_all(|_| true);
    // Only one other acceptor accepts.
    hand.deliver_all(|it| it.to == NodeId(2));
    hand.network.retain(|it| it.from == NodeId(2));
    hand.settle();
    hand.write(1, "k", "b");
    assert!(hand.network.iter().all(is_prepare), "phase 1 is not done");
    hand.settle();
    // All have accepted by now, including the late ones.
    hand.write(1, "k", "c");
    assert!(hand.network.iter().all(is_accept), "phase 1 is done");
}

// Outcomes.

/// If the answers to an accept are lost, its ballot is used up, and the next change begins with
/// phase 1.
#[test]
fn an_unknown_outcome_burns_the_ballot_and_drops_the_cache() {
    let mut hand = after_a_write();
    let lost = hand.write(1, "k", "b");
    let burnt = hand.network[0].message.body.clone();
    hand.network.clear();
    hand.later(3000);
    assert_eq!(
        hand.outcome(1, lost),
        Some(&Event::Unknown { ticket: lost })
    );
    hand.network.clear();
    hand.write(1, "k", "c");
    let (Body::Accept(burnt), Body::Prepare { ballot, .. }) =
        (burnt, &hand.network[0].message.body)
    else {
        panic!("phase 1 comes first: {:?}", hand.network);
    };
    assert!(*ballot > burnt.ballot);
}

/// A proposer repeats a change that a minority has accepted, unless another proposer has completed
/// it.
#[test]
fn a_change_is_made_once_whatever_becomes_of_its_proposals() {
    for (friends, seen) in [([2, 3], "a"), ([1, 2], "b")] {
        let mut hand = after_a_write();
        // Only the proposer's own acceptor accepts this.
        let ticket = hand.change(1, "k", write("b", Condition::Value("a".into())));
        hand.network.clear();
        // Another node reads, with or without that acceptor.
        assert_eq!(hand.read_among(2, &friends, 6).as_deref(), Some(seen));
        hand.run(ms(500));
        assert_eq!(hand.value(1, ticket).as_deref(), Some("b"), "{friends:?}");
    }
}

/// CASSANDRA-12126: after a read has found no value, a value that a minority has accepted must not
/// appear. Otherwise a later read would return a value that an earlier one has missed.
#[test]
fn a_read_that_finds_nothing_fences_the_minority() {
    let mut hand = Hand::new(ABC);
    let ticket = hand.write(1, "k", "a");
    hand.deliver_all(is_prepare);
    hand.deliver_all(|_| true);
    // The proposal reaches no other node, and the proposer is cut off.
    hand.network.clear();
    assert_eq!(hand.read_among(2, &[2, 3], 5), None);
    // The minority answers this read.
    let late = hand.read_among(3, &[1, 3], 5);
    // The write is still in progress. It may take effect after the first read, as a separate
    // change.
    let version = hand.vote(3);
    assert!(
        late.is_none() || version.state.version > ballot(4, 2),
        "{late:?} {version:?}"
    );
    hand.run(ms(3000));
    assert!(hand.outcome(1, ticket).is_some());
}

/// The schedule of seed 386: a promise for an earlier read of the same cached ballot arrives late
/// and must not count.
#[test]
fn a_late_promise_confirms_no_later_read() {
    let mut hand = Hand::new(ABC);
    hand.put(3, "k", "a");
    hand.read(3, "k");
    hand.deliver_all(is_prepare);
    // Two answers arrive, and one is delayed.
    let late = hand.network.pop().unwrap();
    hand.settle();
    // The other nodes continue without this one.
    hand.write(1, "k", "b");
    hand.run_among(&[1, 2], 5);
    hand.settle_among(&[1, 2]);
    let read = hand.read(3, "k");
    hand.deliver(late);
    assert!(hand.outcome(3, read).is_none(), "nobody has confirmed it");
    hand.run(ms(500));
    assert_eq!(hand.value(3, read).as_deref(), Some("b"));
}

#[test]
fn conditions_are_checked_and_told() {
    let mut hand = Hand::new(ABC);
    let ticket = hand.change(1, "k", write("a", Condition::Present));
    hand.run(ms(20));
    let none = Refusal::Condition { current: None };
    hand.assert_refused(1, ticket, none);
    let ticket = hand.change(1, "k", write("a", Condition::Absent));
    hand.run(ms(20));
    let current = hand.current(1, ticket).expect("it was absent");
    let stale = Condition::Version(Version(ballot(1, 1)));
    let ticket = hand.change(1, "k", write("b", stale));
    hand.run(ms(20));
    let why = Refusal::Condition {
        current: Some(current.clone()),
    };
    hand.assert_refused(1, ticket, why);
    let ticket = hand.change(1, "k", write("b", Condition::Version(current.version)));
    hand.run(ms(20));
    assert_eq!(hand.value(1, ticket).as_deref(), Some("b"));
}

#[test]
fn the_application_computes_and_a_late_answer_is_refused() {
    let mut hand = Hand::new(ABC);
    let ticket = hand.change(1, "k", Change::Custom);
    hand.settle();
    let asked = hand.events().find_map(|(_, event)| match event {
        Event::Ask {
            ballot, current, ..
        } => Some((*ballot, current.clone())),
        _ => None,
    });
    let (asked, None) = asked.unwrap() else {
        panic!("nothing is there")
    };
    let decide = |ballot| Command::Decide {
        ticket,
        ballot,
        decision: Decision::Write("x".into()),
    };
    let ballot = ballot(400, 1);
    let refused = hand.call(1, decide(ballot)).unwrap_err();
    assert_eq!(refused.why, Rejection::Late { ticket, ballot });
    hand.call(1, decide(asked)).unwrap();
    hand.settle();
    assert_eq!(hand.value(1, ticket).as_deref(), Some("x"));
    assert!(hand.call(1, decide(asked)).is_err(), "once is enough");
    // No acceptor answers the next one.
    let ticket = hand.change(1, "k", Change::Custom);
    hand.run(ms(3000));
    hand.assert_refused(1, ticket, Refusal::TimedOut);
}

// Deletion.

#[test]
fn a_deleted_register_leaves_every_disk_and_its_versions_go_on() {
    let mut hand = after_a_write();
    let before = hand.storage(1).registers[&key()].promised;
    let ticket = hand.delete(1, "k");
    hand.settle();
    assert_eq!(hand.value(1, ticket), None);
    hand.run(ms(1500));
    assert!(hand.has_told(|event| matches!(event, Event::Purged { .. })));
    assert!(is_purged(&hand));
    for id in 1..=3 {
        assert!(hand.storage(id).floor >= before, "the promise stays");
    }
    let ticket = hand.change(2, "k", write("b", Condition::Absent));
    hand.run(ms(100));
    let current = hand.current(2, ticket).expect("it is absent");
    assert!(current.version.0 > before, "no version comes twice");
}

/// The lost delete of §3.1: a proposal from before the tombstone arrives after the purge.
#[test]
fn a_late_proposal_revives_nothing() {
    let mut hand = Hand::new(ABC);
    hand.put(2, "k", "a");
    hand.write(2, "k", "late");
    let late = std::mem::take(&mut hand.network);
    hand.delete(1, "k");
    hand.run(ms(5000));
    assert!(is_purged(&hand));
    for envelope in late {
        hand.deliver(envelope);
    }
    hand.network.clear();
    assert_eq!(hand.read_within(3, "k", 500), None);
}

#[test]
fn a_purge_goes_on_after_a_crash() {
    let mut hand = Hand::new(ABC);
    hand.write(1, "k", "a");
    hand.delete(1, "k");
    hand.settle();
    hand.start_with(1, config(1, ABC).seed(100));
    hand.run(ms(3000));
    assert!(is_purged(&hand));
    // If the node that deleted the register is gone, another one can purge it.
    hand.write(1, "k", "a");
    hand.delete(1, "k");
    hand.settle();
    let one = hand.nodes.remove(&n(1)).unwrap();
    hand.call(2, Command::Collect).unwrap();
    hand.nodes.insert(n(1), one);
    hand.run(ms(3000));
    assert!(is_purged(&hand));
}

// Restarts.

#[test]
fn a_later_life_uses_no_ballot_of_an_earlier_one() {
    let mut hand = Hand::new(ABC);
    hand.write(1, "k", "a");
    let used = hand.network.iter().filter_map(|it| match &it.message.body {
        Body::Prepare { ballot, .. } => Some(*ballot),
        _ => None,
    });
    let used = used.max().unwrap();
    hand.network.clear();
    hand.start_with(1, config(1, ABC).seed(9));
    hand.write(1, "k", "b");
    let Body::Prepare { ballot, .. } = &hand.network[0].message.body else {
        panic!("nothing is cached");
    };
    assert!(*ballot > used);
}

#[test]
fn a_restart_with_other_acceptors_keeps_the_stored_ones() {
    let mut hand = after_a_write();
    let stored = hand.node(3).machine.configuration().unwrap().clone();
    hand.start_with(3, config(3, ABC).acceptors([3, 4, 5].map(n)));
    assert_eq!(hand.node(3).machine.configuration(), Some(&stored));
}

#[test]
fn a_node_that_has_lost_its_disk_is_turned_away_and_stops() {
    let mut hand = after_a_write();
    hand.nodes.remove(&n(3));
    hand.start_with(3, config(3, ABC).seed(77));
    let ticket = hand.write(3, "k", "b");
    hand.run(ms(3000));
    let events = |id: u64| hand.node(id).events.iter();
    assert!(events(1).any(|it| matches!(it, Event::Amnesia { .. })));
    assert!(events(3).any(|it| matches!(it, Event::Stopped(_))));
    assert!(!matches!(hand.outcome(3, ticket), Some(Event::Done { .. })));
    hand.later(5);
    assert_eq!(hand.node(3).machine.deadline(), None);
    // The other nodes continue.
    hand.write_within(2, "c", 500);
}

#[test]
fn what_was_held_before_is_told_by_its_vote() {
    let mut hand = after_a_write();
    let answers = hand.say(2, 1, prepare(2000, 2));
    let [
        Body::Promised {
            held: Held::Vote(vote),
            ..
        },
    ] = &answers[..]
    else {
        panic!("{answers:?}");
    };
    assert_eq!(vote.state.value.as_deref(), Some(&b"a"[..]));
    let answers = hand.say(2, 1, Body::List { after: None });
    let [Body::Keys(page)] = &answers[..] else {
        panic!("{answers:?}");
    };
    assert_eq!((&page.keys[..], page.end), (&[key()][..], true));
}

/// Proposers that change a register alternately have conflicts, but the outcome of each change is
/// known.
#[test]
fn proposers_that_take_turns_know_what_they_have_done() {
    let mut hand = Hand::new(ABC);
    for turn in 0..12 {
        hand.write_within(1 + turn % 3, "x", 100);
    }
}

/// A proposal that all acceptors refused had no effect, so the proposer repeats it. A node that
/// only proposes has no acceptor that shows that its cache is stale.
#[test]
fn a_proposal_that_all_refuse_leaves_no_doubt() {
    let ids = &[1, 2, 3, 4];
    let mut hand = Hand::with(ids, |id| config(id, ABC));
    hand.put(4, "k", "a");
    for value in ["b", "c"] {
        hand.write(1, "k", value);
        hand.run(ms(50));
    }
    let ticket = hand.write(4, "k", "d");
    assert!(hand.network.iter().all(is_accept));
    hand.run(ms(500));
    assert_eq!(hand.value(4, ticket).as_deref(), Some("d"));
}

/// It is not possible to find out whether the later versions were made from this proposal.
#[test]
fn a_stale_proposal_that_one_has_accepted_stays_in_doubt() {
    let mut hand = after_a_write();
    // Two more versions, of which the first node receives nothing.
    for (id, value) in [(2, "b"), (3, "c")] {
        hand.write(id, "k", value);
        hand.run_among(&[2, 3], 5);
        hand.settle_among(&[2, 3]);
    }
    let ticket = hand.write(1, "k", "d");
    assert!(
        hand.network.iter().any(is_accept),
        "it does not know better"
    );
    hand.run(ms(500));
    let outcome = hand.outcome(1, ticket);
    // Its own acceptor has accepted the proposal, so other nodes may have found it.
    assert_eq!(outcome, Some(&Event::Unknown { ticket }));
    assert_eq!(hand.read_within(2, "k", 500).as_deref(), Some("c"));
}
