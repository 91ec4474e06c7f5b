//! The costs of a decree: messages and message delays, measured.

use synod_paxos::single::{Body, Event, Learning, Recovery};

use super::cluster::{Actions, Cluster, fast_among, four, n, nodes, three, value};

/// Starts `m` acceptors and `l` learners on separate nodes. The first learner proposes.
fn apart(m: u64, l: u64, learning: Learning) -> Cluster {
    let learners: Vec<u64> = (11..11 + l).collect();
    let ids: Vec<u64> = (1..=m).chain(learners.iter().copied()).collect();
    Cluster::new(&ids, |builder| {
        builder
            .acceptors(nodes(1..=m))
            .proposers(nodes([11]))
            .learners(nodes(learners.clone()))
            .learning(learning)
    })
}

/// Proposes on a node and delivers messages, one message delay at a time. Returns the delays after
/// which the first and the last of these nodes have learned the value.
fn delays(cluster: &mut Cluster, at: u64, learners: &[u64]) -> (usize, usize) {
    cluster.propose(at, value(at)).unwrap();
    let (mut first, mut delays) = (None, 0);
    loop {
        let known = |id: &&u64| cluster.chosen(**id).is_some();
        let count = learners.iter().filter(known).count();
        if count > 0 && first.is_none() {
            first = Some(delays);
        }
        if count == learners.len() {
            return (first.unwrap(), delays);
        }
        assert!(
            !cluster.network.is_empty(),
            "{count} of {learners:?} have learned"
        );
        cluster.hop();
        delays += 1;
    }
}

/// Paxos Made Simple §2.3: "a number of responses equal to the product of the number of acceptors and
/// the number of learners", or "the sum", or in between.
#[test]
fn messages_of_the_learning_schemes() {
    println!("| acceptors | learners | scheme | votes and tellings | all messages | delays |");
    println!("|---|---|---|---|---|---|");
    for (m, l) in [(3, 3), (3, 8), (5, 5), (5, 20)] {
        for (learning, expected) in [
            (Learning::Everyone, m * l),
            (Learning::Distinguished, m + l - 1),
            (Learning::First(2), m * 2 + l - 2),
        ] {
            let mut cluster = apart(m, l, learning);
            let learners: Vec<u64> = (11..11 + l).collect();
            let (first, last) = delays(&mut cluster, 11, &learners);
            cluster.settle();
            let about = cluster
                .count_sent(|body| matches!(body, Body::Accepted { .. } | Body::Chosen { .. }));
            let all = cluster.sent.len();
            println!("| {m} | {l} | {learning:?} | {about} | {all} | {first} to {last} |");
            assert_eq!(about as u64, expected, "{m} {l} {learning:?}");
            // Each acceptor receives one prepare and one accept, and sends one promise.
            assert_eq!(all as u64, 3 * m + expected);
            let telling = usize::from(learning != Learning::Everyone);
            assert_eq!((first, last), (4, 4 + telling));
        }
    }
}

/// A cluster of three nodes that have all roles.
#[test]
fn a_classic_decree_takes_four_delays() {
    let mut cluster = three();
    let (first, last) = delays(&mut cluster, 1, &[1, 2, 3]);
    println!("classic, 3 nodes of all roles: {first} delays, {last} for all");
    // A node that votes late has received another vote by then.
    assert_eq!((first, last), (3, 4));
    cluster.settle();
    println!("messages: {}", cluster.sent.len());
    // Two of each of prepare, promise and accept. Each of the three nodes sends its vote to two
    // others.
    assert_eq!(cluster.sent.len(), 2 + 2 + 2 + 6);
    let events = &cluster.node(1).events;
    assert!(events.iter().any(|e| matches!(e, Event::Won(_))));
}

/// Fast Paxos §1: two message delays from the client, if the values do not collide.
#[test]
fn a_fast_decree_takes_two_delays() {
    for at in 1..=4 {
        let mut cluster = Cluster::new(&[1, 2, 3, 4], fast_among(4));
        cluster.settle();
        let before = cluster.sent.len();
        let (_, last) = delays(&mut cluster, at, &[1, 2, 3, 4]);
        cluster.settle();
        let (opened, more) = (before, cluster.sent.len() - before);
        println!("fast, 4 nodes, client at {at}: {last} delays, {opened} + {more} messages");
        assert_eq!(last, 2);
        // Phase 1 and "any" are sent in advance. Then the value goes to three acceptors, and each
        // of the four sends its vote to three.
        assert_eq!((opened, more), (9, 3 + 12));
    }
}

/// A collision takes the coordinator two more delays, because the votes are promises already.
#[test]
fn a_collision_is_recovered_in_two_more_delays() {
    for (recovery, expected) in [(Recovery::Coordinated, 4), (Recovery::Uncoordinated, 3)] {
        let mut cluster = four(|_| recovery);
        let now = cluster.now;
        cluster.propose(11, value(11)).unwrap();
        cluster.propose(12, value(12)).unwrap();
        // Two acceptors receive one value first, and two the other.
        let network = &mut cluster.network;
        network.sort_by_key(|e| (e.from == n(11)) == (e.to.0 > 2));
        let mut delays = 0;
        while cluster.chosen(11).is_none() || cluster.chosen(12).is_none() {
            cluster.hop();
            delays += 1;
            assert!(delays < 20, "{recovery:?}");
        }
        println!("collision, {recovery:?}: {delays} delays");
        assert_eq!(delays, expected, "{recovery:?}");
        assert_eq!(cluster.now, now, "without any timer");
    }
}
