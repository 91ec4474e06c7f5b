//! The change to another epoch when one is full.

use bytes::Bytes;
use synod_core::Role;
use synod_core::machine::Ticket;
use synod_zab::{Body, ForwardOutcome, ForwardRefusal, Session};

use crate::cluster::{Actions, Cluster, i, ms};
use crate::solo::{Peers, Solo};

/// An epoch has room for one more proposal, and followers forward two at a time. A refusal for this
/// reason must begin the next epoch, or the leader never accepts a proposal again.
#[test]
fn an_epoch_that_has_no_room_for_a_message_is_renewed() {
    let mut cluster = Cluster::with(3, |config| config.epoch_entries(4));
    cluster.run(ms(1_000));
    let leader = cluster.leader().unwrap();
    for _ in 0..3 {
        cluster.propose(leader, "a").unwrap();
    }
    cluster.run(ms(100));
    let follower = (1..=3).find(|id| *id != leader.0).unwrap();
    let mut fates = Vec::new();
    for _ in 0..3 {
        let pair = ["b", "c"].map(|command| cluster.propose(follower, command).unwrap());
        cluster.run(ms(500));
        fates.push(pair.map(|ticket| cluster.outcome(follower, ticket)));
    }
    let is_committed = |fate: &String| fate.starts_with("committed");
    assert!(fates[2].iter().all(is_committed), "{fates:?}");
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

/// The commands of one message are appended to one epoch, or refused until the next.
#[test]
fn an_epoch_accepts_exactly_its_number_of_entries() {
    for (count, taken) in [(2, true), (3, false)] {
        let mut solo = Solo::leading(|builder| builder.epoch_entries(4));
        solo.propose("a");
        solo.propose("b");
        let outcome = forward(&mut solo, 1, &vec![1; count]);
        let all = ForwardOutcome::Accepted(i(3));
        let busy = ForwardOutcome::Refused(ForwardRefusal::Busy { limit: 4 });
        assert_eq!(outcome, if taken { all } else { busy });
        assert_eq!(
            solo.role(),
            Role::Candidate,
            "the leader begins another epoch"
        );
    }
    // More commands than any epoch has numbers for do not begin another one.
    let mut solo = Solo::leading(|builder| builder.epoch_entries(4));
    let busy = ForwardOutcome::Refused(ForwardRefusal::Busy { limit: 4 });
    assert_eq!(forward(&mut solo, 1, &[1; 5]), busy);
    assert_eq!(solo.role(), Role::Leader);
    assert_eq!(
        forward(&mut solo, 6, &[1; 4]),
        ForwardOutcome::Accepted(i(1))
    );
}

/// Between two epochs the leader refuses proposals for two round trips. Each accepted proposal has an outcome, and no
/// committed entry is lost.
#[test]
fn a_new_epoch_of_the_same_leader_takes_two_round_trips() {
    let mut cluster = Cluster::observed(3, 1, |builder| builder.epoch_entries(5));
    cluster.latency = ms(10);
    cluster.elect();
    cluster.run(ms(100));
    let mut longest = ms(0);
    let mut refused = None;
    let mut taken = Vec::new();
    for k in 0..1_000 {
        match cluster.propose(3, &k.to_string()) {
            Ok(ticket) => {
                taken.push((ticket, k.to_string()));
                let since = refused.take().unwrap_or(cluster.now);
                longest = longest.max(cluster.now.since(since));
            }
            Err(_) => refused = refused.or(Some(cluster.now)),
        }
        cluster.run(ms(1));
    }
    cluster.run(ms(200));
    assert!(longest <= ms(2 * 20 + 2), "{longest:?}");
    let commands: Vec<String> = taken.iter().map(|(_, command)| command.clone()).collect();
    assert!(commands.len() >= 100, "{}", commands.len());
    for id in 1..=4 {
        assert_eq!(cluster.applied(id), commands.join(" "), "n{id}");
    }
    for (ticket, command) in taken {
        assert_ne!(cluster.outcome(3, ticket), "", "{command}");
    }
}
