//! One test for each rule of acceptors and proposers.

use synod_core::{Machine, NodeId};
use synod_paxos::register::{
    Accept, Before, Body, Change, Command, Condition, Decision, Event, Held, Key, Nack, Phase,
    Refusal, Rejection, State, Version,
};
use synod_quorum::{PaxosQuorums, Quorum};
use synod_testkit::cluster::{ms, n};

use super::hand::{Actions, Hand, ballot, config, write};

const ABC: &[u64] = &[1, 2, 3];

fn key() -> Key {
    Key::Data("k".into())
}

fn prepare(round: u64, proposer: u64) -> Body {
    Body::Prepare {
        key: key(),
        ballot: ballot(round, proposer),
        asked: 0,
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

fn is_accept(body: &Body) -> bool {
    matches!(body, Body::Accept(_))
}

fn is_prepare(body: &Body) -> bool {
    matches!(body, Body::Prepare { .. })
}

// Acceptors.

#[test]
fn an_acceptor_promises_what_is_above_all_it_knows() {
    let mut hand = Hand::new(ABC);
    let promised = |answers: &[Body]| matches!(answers, [Body::Promised { .. }]);
    assert!(promised(&hand.say(2, 1, prepare(4, 2))));
    assert!(
        promised(&hand.say(2, 1, prepare(4, 2))),
        "an answer can get lost"
    );
    let nack = |above| {
        move |answers: &[Body]| {
            matches!(answers, [Body::Refused { phase: Phase::One, why: Nack::Promised(it), .. }]
                if *it == above)
        }
    };
    assert!(nack(ballot(4, 2))(&hand.say(3, 1, prepare(2, 3))));
    assert!(matches!(
        &hand.say(2, 1, accept(4, 2, 8, "a"))[..],
        [Body::Accepted { .. }]
    ));
    assert!(
        nack(ballot(8, 2))(&hand.say(3, 1, prepare(6, 3))),
        "next is promised"
    );
    assert!(
        nack(ballot(8, 2))(&hand.say(2, 1, prepare(4, 2))),
        "not at what it has accepted"
    );
    assert!(
        promised(&hand.say(2, 1, prepare(8, 2))),
        "its owner may prepare it"
    );
    assert!(promised(&hand.say(3, 1, prepare(8, 3))));
}

#[test]
fn an_acceptor_accepts_what_it_has_not_promised_away() {
    let mut hand = Hand::new(ABC);
    let accepted = |answers: &[Body]| matches!(answers, [Body::Accepted { .. }]);
    hand.say(3, 1, prepare(6, 3));
    let answers = hand.say(2, 1, accept(4, 2, 8, "a"));
    let [
        Body::Refused {
            phase: Phase::Two,
            why: Nack::Promised(above),
            ..
        },
    ] = &answers[..]
    else {
        panic!("{answers:?}");
    };
    assert_eq!(*above, ballot(6, 3));
    assert!(accepted(&hand.say(3, 1, accept(6, 3, 10, "b"))));
    assert!(
        accepted(&hand.say(3, 1, accept(6, 3, 10, "b"))),
        "an answer can get lost"
    );
    assert!(
        hand.say(3, 1, accept(6, 3, 10, "c")).is_empty(),
        "one ballot, one proposal"
    );
    assert!(
        !accepted(&hand.say(2, 1, accept(8, 2, 12, "d"))),
        "10 is promised"
    );
    assert!(
        accepted(&hand.say(2, 1, accept(12, 2, 14, "e"))),
        "without phase 1, if it is above"
    );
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
    hand.write(1, "other", "x");
    hand.settle();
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
    let mut hand = Hand::new(ABC);
    hand.write(1, "k", "a");
    hand.settle();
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
    let mut hand = Hand::new(ABC);
    hand.write(1, "k", "a");
    hand.settle();
    let ticket = hand.read(2, "k");
    // The round of this node is lower than that of the first one, and a conflict reports the higher
    // one.
    hand.run(ms(50));
    assert_eq!(hand.value(2, ticket).as_deref(), Some("a"));
    let ticket = hand.read(3, "k");
    hand.run(ms(50));
    assert_eq!(hand.value(3, ticket).as_deref(), Some("a"));
    let ballots = hand.nodes.values().map(|node| {
        let register = &node.machine.storage().registers[&key()];
        register.vote.as_ref().unwrap().ballot
    });
    let ballots: Vec<_> = ballots.collect();
    assert!(
        ballots.iter().all(|it| it.proposer == NodeId(1)),
        "no read has proposed anything"
    );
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
    hand.deliver_all(|it| is_prepare(&it.message.body));
    hand.deliver_all(|_| true);
    // Only one other acceptor accepts.
    hand.deliver_all(|it| it.to == NodeId(2));
    hand.network.retain(|it| it.from == NodeId(2));
    hand.settle();
    hand.write(1, "k", "b");
    assert!(
        hand.network.iter().all(|it| is_prepare(&it.message.body)),
        "phase 1 is not done"
    );
    hand.settle();
    // All have accepted by now, including the late ones.
    hand.write(1, "k", "c");
    assert!(
        hand.network.iter().all(|it| is_accept(&it.message.body)),
        "phase 1 is done"
    );
}

// Outcomes.

/// If the answers to an accept are lost, its ballot is used up, and the next change begins with
/// phase 1.
#[test]
fn an_unknown_outcome_burns_the_ballot_and_drops_the_cache() {
    let mut hand = Hand::new(ABC);
    hand.write(1, "k", "a");
    hand.settle();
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
    for taken_up in [false, true] {
        let mut hand = Hand::new(ABC);
        hand.write(1, "k", "a");
        hand.settle();
        // Only the proposer's own acceptor accepts this.
        let ticket = hand.change(1, "k", write("b", Condition::Value("a".into())));
        hand.network.clear();
        // Another node reads, with or without that acceptor.
        let read = hand.read(2, "k");
        let friends: &[u64] = if taken_up { &[1, 2] } else { &[2, 3] };
        for _ in 0..6 {
            hand.settle_among(friends);
            hand.later(20);
        }
        hand.settle_among(friends);
        let seen = if taken_up { "b" } else { "a" };
        assert_eq!(hand.value(2, read).as_deref(), Some(seen));
        hand.run(ms(500));
        assert_eq!(
            hand.value(1, ticket).as_deref(),
            Some("b"),
            "taken up: {taken_up}"
        );
    }
}

/// CASSANDRA-12126: after a read has found no value, a value that a minority has accepted must not
/// appear. Otherwise a later read would return a value that an earlier one has missed.
#[test]
fn a_read_that_finds_nothing_fences_the_minority() {
    let mut hand = Hand::new(ABC);
    let ticket = hand.write(1, "k", "a");
    hand.deliver_all(|it| is_prepare(&it.message.body));
    hand.deliver_all(|_| true);
    // The proposal reaches no other node, and the proposer is cut off.
    hand.network.clear();
    let read = hand.read(2, "k");
    for _ in 0..5 {
        hand.settle_among(&[2, 3]);
        hand.later(20);
    }
    hand.settle_among(&[2, 3]);
    assert_eq!(hand.value(2, read), None);
    // The minority answers this read.
    let read = hand.read(3, "k");
    for _ in 0..5 {
        hand.settle_among(&[1, 3]);
        hand.later(20);
    }
    hand.settle_among(&[1, 3]);
    let late = hand.value(3, read);
    // The write is still in progress. It may take effect after the first read, as a separate
    // change.
    let version = hand.node(3).machine.storage().registers[&key()]
        .vote
        .clone()
        .unwrap();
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
    hand.write(3, "k", "a");
    hand.settle();
    hand.read(3, "k");
    hand.deliver_all(|it| is_prepare(&it.message.body));
    // Two answers arrive, and one is delayed.
    let late = hand.network.pop().unwrap();
    hand.settle();
    // The other nodes continue without this one.
    hand.write(1, "k", "b");
    for _ in 0..5 {
        hand.settle_among(&[1, 2]);
        hand.later(20);
    }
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
    assert_eq!(
        hand.outcome(1, ticket),
        Some(&Event::Refused { ticket, why: none })
    );
    let ticket = hand.change(1, "k", write("a", Condition::Absent));
    hand.run(ms(20));
    let Some(Event::Done {
        current: Some(current),
        ..
    }) = hand.outcome(1, ticket).cloned()
    else {
        panic!("it was absent");
    };
    let stale = Condition::Version(Version(ballot(1, 1)));
    let ticket = hand.change(1, "k", write("b", stale));
    hand.run(ms(20));
    let why = Refusal::Condition {
        current: Some(current.clone()),
    };
    assert_eq!(
        hand.outcome(1, ticket),
        Some(&Event::Refused { ticket, why })
    );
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
    let refused = hand.call(1, decide(ballot(400, 1))).unwrap_err();
    let other = ballot(400, 1);
    assert_eq!(
        refused.why,
        Rejection::Late {
            ticket,
            ballot: other
        }
    );
    hand.call(1, decide(asked)).unwrap();
    hand.settle();
    assert_eq!(hand.value(1, ticket).as_deref(), Some("x"));
    assert!(hand.call(1, decide(asked)).is_err(), "once is enough");
    // No acceptor answers the next one.
    let ticket = hand.change(1, "k", Change::Custom);
    hand.run(ms(3000));
    let why = Refusal::TimedOut;
    assert_eq!(
        hand.outcome(1, ticket),
        Some(&Event::Refused { ticket, why })
    );
}

// Deletion.

#[test]
fn a_deleted_register_leaves_every_disk_and_its_versions_go_on() {
    let mut hand = Hand::new(ABC);
    hand.write(1, "k", "a");
    hand.settle();
    let before = hand.node(1).machine.storage().registers[&key()].promised;
    let when = Condition::Always;
    let ticket = hand.change(1, "k", Change::Delete { when });
    hand.settle();
    assert_eq!(hand.value(1, ticket), None);
    hand.run(ms(1500));
    assert!(
        hand.events()
            .any(|(_, event)| matches!(event, Event::Purged { .. }))
    );
    for node in hand.nodes.values() {
        assert!(
            node.machine.storage().registers.is_empty(),
            "nothing is left"
        );
        assert!(
            node.machine.storage().floor >= before,
            "but what was promised is"
        );
    }
    let ticket = hand.change(2, "k", write("b", Condition::Absent));
    hand.run(ms(100));
    let Some(Event::Done {
        current: Some(current),
        ..
    }) = hand.outcome(2, ticket)
    else {
        panic!("it is absent");
    };
    assert!(current.version.0 > before, "no version comes twice");
}

/// The lost delete of §3.1: a proposal from before the tombstone arrives after the purge.
#[test]
fn a_late_proposal_revives_nothing() {
    let mut hand = Hand::new(ABC);
    hand.write(2, "k", "a");
    hand.settle();
    hand.write(2, "k", "late");
    let late = std::mem::take(&mut hand.network);
    let when = Condition::Always;
    hand.change(1, "k", Change::Delete { when });
    hand.run(ms(5000));
    assert!(
        hand.nodes
            .values()
            .all(|node| node.machine.storage().registers.is_empty())
    );
    for envelope in late {
        hand.deliver(envelope);
    }
    hand.network.clear();
    let read = hand.read(3, "k");
    hand.run(ms(500));
    assert_eq!(hand.value(3, read), None);
}

/// The paper's example of §3.1: the tombstone stays on all acceptors until the last one has
/// accepted it.
#[test]
fn a_tombstone_stays_until_every_acceptor_has_it() {
    let mut hand = Hand::new(ABC);
    hand.write(1, "k", "a");
    hand.settle();
    let when = Condition::Always;
    hand.change(1, "k", Change::Delete { when });
    for _ in 0..100 {
        hand.settle_among(&[1, 2]);
        hand.later(50);
    }
    for id in [1, 2] {
        let register = &hand.node(id).machine.storage().registers[&key()];
        assert!(
            register.vote.as_ref().unwrap().state.value.is_none(),
            "n{id}"
        );
    }
    hand.run(ms(8000));
    assert!(
        hand.nodes
            .values()
            .all(|node| node.machine.storage().registers.is_empty())
    );
}

#[test]
fn a_purge_goes_on_after_a_crash() {
    let mut hand = Hand::new(ABC);
    hand.write(1, "k", "a");
    let when = Condition::Always;
    hand.change(1, "k", Change::Delete { when });
    hand.settle();
    hand.start_with(1, config(1, ABC).seed(100));
    hand.run(ms(3000));
    assert!(
        hand.nodes
            .values()
            .all(|node| node.machine.storage().registers.is_empty())
    );
    // If the node that deleted the register is gone, another one can purge it.
    hand.write(1, "k", "a");
    hand.change(
        1,
        "k",
        Change::Delete {
            when: Condition::Always,
        },
    );
    hand.settle();
    let one = hand.nodes.remove(&n(1)).unwrap();
    hand.call(2, Command::Collect).unwrap();
    hand.nodes.insert(n(1), one);
    hand.run(ms(3000));
    assert!(
        hand.nodes
            .values()
            .all(|node| node.machine.storage().registers.is_empty())
    );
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
fn a_node_that_has_lost_its_disk_is_turned_away_and_stops() {
    let mut hand = Hand::new(ABC);
    hand.write(1, "k", "a");
    hand.settle();
    hand.nodes.remove(&n(3));
    hand.start_with(3, config(3, ABC).seed(77));
    let ticket = hand.write(3, "k", "b");
    hand.run(ms(3000));
    assert!(
        hand.events()
            .any(|(id, it)| id == n(1) && matches!(it, Event::Amnesia { .. }))
    );
    assert!(
        hand.events()
            .any(|(id, it)| id == n(3) && matches!(it, Event::Stopped(_)))
    );
    assert!(!matches!(hand.outcome(3, ticket), Some(Event::Done { .. })));
    hand.later(5);
    assert_eq!(hand.node(3).machine.deadline(), None);
    // The other nodes continue.
    let ticket = hand.write(2, "k", "c");
    hand.run(ms(500));
    assert_eq!(hand.value(2, ticket).as_deref(), Some("c"));
}

#[test]
fn what_was_held_before_is_told_by_its_vote() {
    let mut hand = Hand::new(ABC);
    hand.write(1, "k", "a");
    hand.settle();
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
        let ticket = hand.write(1 + turn % 3, "k", "x");
        hand.run(ms(100));
        let outcome = hand.outcome(1 + turn % 3, ticket);
        assert!(matches!(outcome, Some(Event::Done { .. })), "{outcome:?}");
    }
}

/// A proposal that all acceptors refused had no effect, so the proposer repeats it. A node that
/// only proposes has no acceptor that shows that its cache is stale.
#[test]
fn a_proposal_that_all_refuse_leaves_no_doubt() {
    let ids = &[1, 2, 3, 4];
    let mut hand = Hand::with(ids, |id| config(id, ABC));
    hand.write(4, "k", "a");
    hand.settle();
    for value in ["b", "c"] {
        hand.write(1, "k", value);
        hand.run(ms(50));
    }
    let ticket = hand.write(4, "k", "d");
    assert!(hand.network.iter().all(|it| is_accept(&it.message.body)));
    hand.run(ms(500));
    assert_eq!(hand.value(4, ticket).as_deref(), Some("d"));
}

/// It is not possible to find out whether the later versions were made from this proposal.
#[test]
fn a_stale_proposal_that_one_has_accepted_stays_in_doubt() {
    let mut hand = Hand::new(ABC);
    hand.write(1, "k", "a");
    hand.settle();
    // Two more versions, of which the first node receives nothing.
    for (id, value) in [(2, "b"), (3, "c")] {
        hand.write(id, "k", value);
        for _ in 0..5 {
            hand.settle_among(&[2, 3]);
            hand.later(20);
        }
        hand.settle_among(&[2, 3]);
    }
    let ticket = hand.write(1, "k", "d");
    assert!(
        hand.network.iter().any(|it| is_accept(&it.message.body)),
        "it does not know better"
    );
    hand.run(ms(500));
    let outcome = hand.outcome(1, ticket);
    // Its own acceptor has accepted the proposal, so other nodes may have found it.
    assert_eq!(outcome, Some(&Event::Unknown { ticket }));
    let ticket = hand.read(2, "k");
    hand.run(ms(500));
    assert_eq!(hand.value(2, ticket).as_deref(), Some("c"));
}
