//! Elections in which questions and answers wait for long messages. `synod_sim::slow_links` has
//! the checks of whole clusters.

use std::assert_matches;

use synod_core::machine::LinkId;
use synod_core::replication::Round;
use synod_core::{Machine as _, Role};
use synod_paxos::Ballot;
use synod_paxos::log::Content;

use super::cluster::{i, kind, n};
use super::solo::{Peers, Solo, b, beat, following, page, votes};

/// Reports that a part of a long message of `peer` has arrived.
fn receive_part(solo: &mut Solo, peer: u64) {
    solo.machine.receiving(solo.now, n(peer), LinkId(1));
    solo.pump();
}

/// Runs until the next election round begins, and returns that round with the messages to node 2.
fn next_round(solo: &mut Solo) -> (Round, Vec<Content>) {
    solo.take();
    loop {
        solo.wake();
        let sent = solo.take_to(2);
        for content in &sent {
            if let Content::HeartbeatRequest { round } = content {
                return (*round, sent);
            }
        }
    }
}

fn count(sent: &[Content], of: &str) -> usize {
    sent.iter().filter(|it| kind(it) == of).count()
}

#[test]
fn a_repeated_request_gets_no_copy_of_long_votes() {
    let mut solo = following(3, |it| it);
    solo.vote_for(votes(2, b(2, 2), &[&"x".repeat(20_000)]), 1, 1);
    solo.take();

    solo.tell(3, b(4, 3), Content::Prepare { after: i(1) });
    assert_matches!(&solo.take_to(3)[..], [Content::Promise(it)] if it.runs.len() == 1);
    solo.tell(3, b(4, 3), Content::Prepare { after: i(1) });
    let sent = solo.take_to(3);
    let [Content::Promise(again)] = &sent[..] else {
        panic!("{sent:?}");
    };
    // The candidate can tell that it lacks a vote, if the first promise was lost.
    assert_eq!(
        (again.runs.len(), again.through, again.last),
        (0, i(1), i(2))
    );
}

#[test]
fn a_candidate_repeats_its_request_only_when_no_bytes_have_arrived_for_some_rounds() {
    let mut solo = Solo::new(1, 3);
    solo.stand(&[2]);
    receive_part(&mut solo, 2);
    let requests = [(); 5].map(|()| count(&next_round(&mut solo).1, "Prepare"));
    assert_eq!(requests, [0, 0, 0, 0, 1]);
}

#[test]
fn the_sender_of_a_long_message_gets_one_answer_in_each_round() {
    let mut solo = Solo::new(1, 3);
    for _ in 0..2 {
        next_round(&mut solo);
        receive_part(&mut solo, 2);
        receive_part(&mut solo, 2);
        assert_matches!(solo.take_to(2)[..], [Content::HeartbeatReply { .. }]);
    }
}

/// Node 3 is down, and all answers of node 2 wait for its promise.
#[test]
fn a_round_in_which_a_long_promise_stalls_does_not_end_the_leadership_that_follows() {
    let mut solo = Solo::new(1, 3);
    solo.stand(&[2]);
    let ballot = solo.ballot();
    for is_stalled in [false, true, false] {
        if !is_stalled {
            receive_part(&mut solo, 2);
        }
        next_round(&mut solo);
    }
    receive_part(&mut solo, 2);
    solo.promised_by(2, page(0, 0, 0, &[]));
    next_round(&mut solo);
    assert_eq!((solo.role(), solo.ballot()), (Role::Leader, ballot));

    for _ in 0..7 {
        next_round(&mut solo);
    }
    assert_eq!(solo.role(), Role::Follower, "silence still ends it");
}

/// Node 2 has last answered before its candidacy, and node 3 hears no leader.
#[test]
fn a_follower_keeps_a_new_leader_whose_answers_wait_for_its_first_entry() {
    let mut solo = following(3, |it| it);
    let (round, _) = next_round(&mut solo);
    solo.say(2, b(2, 2), beat(2, round));
    solo.vote_for(votes(2, b(4, 2), &[]), 1, 1);
    for _ in 0..10 {
        receive_part(&mut solo, 2);
        let (round, _) = next_round(&mut solo);
        solo.say(3, Ballot::START, beat(3, round));
    }
    assert_eq!(solo.status().leader, Some(n(2)));
}
