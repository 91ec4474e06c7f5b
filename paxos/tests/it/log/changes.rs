//! Changes of the voters: stop-signs, and crashes at each step of a change.

use std::time::Duration;

use synod_core::machine::{Envelope, Ticket};
use synod_core::replicated_log::Entries;
use synod_core::{Change, LogIndex, NodeId, ReplicatedLog, Role};
use synod_paxos::Ballot;
use synod_paxos::log::planted::Bug;
use synod_paxos::log::{Content, Epoch, Message, PaxosEvent};
use synod_testkit::texts::assert_says;
use synod_testkit::with_limits;

use super::cluster::{Actions, Cluster, LONGEST_ROUND, i, led, led_with, ms, n};
use super::codec::{next_config, some_config};
use super::solo::{
    Peers, Solo, accept, accepted, b, config_in, fetch, page, piece, promise, votes,
};

/// Commits commands at node 1, in one batch.
fn commit_many(cluster: &mut Cluster, count: u64) {
    let now = cluster.now;
    for k in 1..count {
        cluster
            .machine(1)
            .propose(now, k.to_string().into())
            .unwrap();
    }
    cluster.commit(1, "the last");
}

fn ids(of: &[u64]) -> Vec<NodeId> {
    of.iter().map(|id| n(*id)).collect()
}

pub(super) fn change(cluster: &mut Cluster, at: NodeId, change: Change) -> Result<Ticket, String> {
    let ticket = cluster.reconfigure(at, change);
    ticket.map_err(|rejected| rejected.refusal.to_string())
}

fn voters(cluster: &mut Cluster, at: u64, of: &[u64]) -> Result<Ticket, String> {
    change(cluster, n(at), Change::Voters(ids(of)))
}

/// Lets node 1 propose these voters, and runs for `time`.
fn hand_to(cluster: &mut Cluster, voters: &[u64], time: Duration) -> Ticket {
    let ticket = cluster.let_vote(1, voters);
    cluster.run(time);
    ticket
}

/// Adds new nodes, and waits until they have the log.
pub(super) fn take_in(cluster: &mut Cluster, at: NodeId, of: &[u64]) {
    for id in of {
        if !cluster.ids().contains(&n(*id)) {
            cluster.join(*id);
        }
        change(cluster, at, Change::AddLearner(n(*id))).unwrap();
        cluster.run(ms(300));
    }
}

/// Lets node 1 remove a learner.
fn take_out(cluster: &mut Cluster, id: u64) {
    change(cluster, n(1), Change::RemoveLearner(n(id))).unwrap();
    cluster.run(ms(300));
}

/// Checks that all of these nodes know each other as the voters, and have the same commit index.
#[track_caller]
fn agreed(cluster: &Cluster, of: &[u64]) {
    agreed_among(cluster, of, of);
}

fn epoch(cluster: &Cluster, id: u64) -> u64 {
    let details = cluster.node(id).details();
    let epochs = details.filter_map(|detail| match detail {
        PaxosEvent::Membership { epoch, .. } => Some(epoch.0),
        _ => None,
    });
    epochs.last().unwrap_or(0)
}

// Changes without faults.

#[test]
fn three_voters_become_four() {
    let mut cluster = with_learner(3);
    let start = cluster.now;
    let ticket = voters(&mut cluster, 1, &[1, 2, 3, 4]).unwrap();
    let progress = cluster.progress(ms(1000)).unwrap();
    assert_eq!(cluster.outcome(1, ticket), "committed i3");
    assert!(progress <= ms(10), "the leader goes on: {progress:?}");
    assert_eq!(cluster.leader(), Some(n(1)));
    assert_eq!(cluster.ballots_since(start), 1, "by one more phase 1");
    cluster.run(ms(100));
    agreed(&cluster, &[1, 2, 3, 4]);
    assert_eq!(cluster.status(4).role, Role::Follower);
    // Three of four are needed now.
    cluster.crash(2);
    cluster.commit(1, "three");
    cluster.crash(3);
    let ticket = cluster.propose(1, "two").unwrap();
    cluster.run(ms(1000));
    assert_eq!(cluster.outcome(1, ticket), "", "two of four are not enough");
    cluster.restart(3);
    let leader = cluster.elect();
    cluster.commit(leader, "three again");
    cluster.run(ms(100));
    agreed_among(&cluster, &[1, 3, 4], &[1, 2, 3, 4]);
}

#[track_caller]
fn agreed_among(cluster: &Cluster, of: &[u64], voters: &[u64]) {
    let last = of.iter().map(|id| cluster.status(n(*id)).committed).max();
    for id in of {
        let status = cluster.status(n(*id));
        assert_eq!(status.voters, ids(voters), "n{id}");
        assert_eq!(Some(status.committed), last, "n{id}");
    }
}

#[test]
fn a_cluster_grows_and_shrinks() {
    let mut cluster = led(1);
    cluster.commit(1, "alone");
    for (new, all) in [
        (&[2, 3][..], &[1, 2, 3][..]),
        (&[4, 5], &[1, 2, 3, 4, 5]),
        (&[], &[1, 3, 5]),
        (&[], &[5]),
        (&[], &[1, 2, 5]),
    ] {
        let leader = cluster.elect();
        cluster.run(ms(200));
        let leader = cluster.leader().unwrap_or(leader);
        take_in(&mut cluster, leader, new);
        change(&mut cluster, leader, Change::Voters(ids(all))).unwrap();
        let progress = cluster.progress(ms(1000));
        assert!(progress.is_some(), "{all:?}");
        cluster.run(ms(300));
        agreed(&cluster, all);
    }
    assert_eq!(epoch(&cluster, 5), 5);
}

#[test]
fn all_voters_are_replaced() {
    let mut cluster = led(3);
    cluster.commit(1, "before");
    take_in(&mut cluster, n(1), &[4, 5, 6]);
    let ticket = hand_to(&mut cluster, &[4, 5, 6], ms(20));
    assert_eq!(cluster.outcome(1, ticket), "committed i5");
    let leader = cluster.leader().expect("handed over at once");
    assert!(ids(&[4, 5, 6]).contains(&leader));
    for id in [1, 2, 3] {
        cluster.run(ms(100));
        change(&mut cluster, leader, Change::RemoveLearner(n(id))).unwrap();
        cluster.run(ms(100));
        assert_eq!(cluster.status(id).role, Role::Removed);
        cluster.crash(n(id));
    }
    let leader = cluster.elect();
    cluster.commit(leader, "after");
    cluster.run(ms(50));
    for id in [4, 5, 6] {
        assert_eq!(cluster.commands(n(id)), ["before", "after"]);
    }
}

/// A removed learner is informed that it can be shut down, and is not removed again after it was
/// added again.
#[test]
fn a_learner_is_taken_out() {
    let mut cluster = led(3);
    take_in(&mut cluster, n(1), &[4]);
    for times in 1..=2 {
        change(&mut cluster, n(1), Change::RemoveLearner(n(4))).unwrap();
        cluster.run(ms(300));
        assert_eq!(cluster.status(4).role, Role::Removed);
        change(&mut cluster, n(1), Change::AddLearner(n(4))).unwrap();
        cluster.run(ms(300));
        cluster.commit(1, "news");
        cluster.run(ms(100));
        assert_eq!(cluster.commands(4).len(), times);
    }
}

/// A leader that removes itself says so and names the voter with the longest log, which leads after
/// a few delays.
#[test]
fn a_leader_takes_itself_out() {
    let mut cluster = led(3);
    cluster.commit(1, "a");
    let ticket = voters(&mut cluster, 1, &[2, 3]).unwrap();
    let progress = cluster.progress(ms(1000)).unwrap();
    assert!(progress <= ms(12), "{progress:?}");
    assert_eq!(cluster.outcome(1, ticket), "committed i2");
    cluster.run(ms(200));
    agreed(&cluster, &[2, 3]);
    assert_eq!(cluster.status(1).role, Role::Learner);
    cluster.commit(1, "a learner forwards");
    // The former voter stops asking when the voters know.
    cluster.sent.clear();
    cluster.crash(2);
    cluster.crash(3);
    cluster.run(ms(2000));
    assert_eq!(cluster.count("HeartbeatRequest"), 0);
}

/// The request to take over is lost. The voters elect a leader without it.
#[test]
fn who_follows_a_leader_that_left_needs_no_word_of_it() {
    let mut cluster = led(3);
    cluster.commit(1, "a");
    voters(&mut cluster, 1, &[2, 3]).unwrap();
    cluster.lose_unless(|envelope| !matches!(envelope.message.body, Content::TakeOver));
    let progress = cluster.progress(ms(2000)).unwrap();
    assert!(progress <= 4 * LONGEST_ROUND, "{progress:?}");
}

// Refused changes.

#[test]
fn voters_that_are_not_ready_are_refused() {
    let mut cluster = led(3);
    cluster.commit(1, "a");
    let refused = |cluster: &mut Cluster| voters(cluster, 1, &[1, 2, 3, 4]).unwrap_err();
    assert_eq!(
        refused(&mut cluster),
        "n4 must be a learner before it votes"
    );
    let not_ready = "n4 lacks more than 1,000 slots or has not answered for two rounds: a voter is \
                     there and has the log";
    change(&mut cluster, n(1), Change::AddLearner(n(4))).unwrap();
    cluster.run(ms(300));
    assert_eq!(refused(&mut cluster), not_ready, "nobody has seen it");
    cluster.join(4);
    cluster.run(ms(300));
    cluster.crash(4);
    cluster.run(ms(1));
    assert_eq!(refused(&mut cluster), not_ready, "it is down");
    commit_many(&mut cluster, 1_200);
    // The node is up again, and catches up slowly.
    cluster.restart(4);
    cluster.stuck.push(n(4));
    cluster.run(ms(60));
    assert_eq!(refused(&mut cluster), not_ready, "it is behind");
    cluster.stuck.clear();
    cluster.run(ms(600));
    voters(&mut cluster, 1, &[1, 2, 3, 4]).unwrap();
}

/// A learner whose disk was replaced becomes a voter only when it has the log again.
/// Acknowledgements from its old disk do not count.
#[test]
fn a_learner_with_a_new_disk_becomes_a_voter_once_it_has_the_log() {
    let mut cluster = with_learner(3);
    take_in(&mut cluster, n(1), &[5]);
    commit_many(&mut cluster, 1_200);
    cluster.run(ms(100));
    cluster.nodes.remove(&n(5));
    cluster.lose_unless(|envelope| match &envelope.message.body {
        Content::Accept(accept) => accept.entries.is_empty() || envelope.to != n(5),
        Content::Fetched(_) | Content::Snapshot(_) => envelope.to != n(5),
        _ => true,
    });
    cluster.join(5);
    cluster.run(ms(60));
    let refused = voters(&mut cluster, 1, &[1, 2, 3, 4, 5]).unwrap_err();
    assert_says(refused, "n5 lacks more than 1,000 slots");
    cluster.heal();
    cluster.run(ms(600));
    voters(&mut cluster, 1, &[1, 2, 3, 4, 5]).unwrap();
}

/// After a stop-sign, neither the leader nor a follower accepts a proposal in the same epoch, and
/// no proposal is lost.
#[test]
fn nothing_is_proposed_behind_a_stop_sign() {
    let mut cluster = led(3);
    cluster.commit(1, "a");
    // The proposal does not reach the acceptors for a while, but their messages arrive.
    cluster.lose("Accept", |_| true);
    let ticket = voters(&mut cluster, 1, &[1, 2]).unwrap();
    let under_way = "another membership change is under way at i2";
    let refused = cluster.propose(1, "x").unwrap_err();
    assert_eq!(refused.refusal.to_string(), under_way);
    assert_eq!(refused.command.unwrap(), "x", "it is handed back");
    let more = change(&mut cluster, n(1), Change::AddLearner(n(9)));
    assert_eq!(more.unwrap_err(), under_way);
    let forwarded = cluster.propose(2, "y").unwrap();
    cluster.run(ms(10));
    assert_eq!(
        cluster.outcome(2, forwarded),
        format!("refused: {under_way}")
    );
    cluster.heal();
    cluster.run(ms(500));
    assert_eq!(cluster.outcome(1, ticket), "committed i2");
    let leader = cluster.leader().unwrap();
    assert_eq!(cluster.commit(leader, "z"), i(3));
}

// Leaders that fail during a change.

/// Starts `voters` and one learner with the next id. Node 1 leads, and one command is chosen.
fn with_learner(voters: u64) -> Cluster {
    let mut cluster = led(voters);
    cluster.commit(1, "a");
    take_in(&mut cluster, n(1), &[voters + 1]);
    cluster
}

/// Continues without node 1 until an entry is chosen. Returns the current voters.
fn without_1(cluster: &mut Cluster) -> Vec<NodeId> {
    cluster.crash(1);
    let progress = cluster.progress(ms(3000));
    assert!(progress.is_some(), "nobody goes on");
    cluster.run(ms(300));
    let leader = cluster.leader().unwrap();
    cluster.status(leader).voters
}

#[test]
fn a_stop_sign_that_nobody_has_seen_is_gone() {
    let mut cluster = with_learner(3);
    cluster.isolate(1);
    let ticket = hand_to(&mut cluster, &[2, 3, 4], ms(5));
    assert_eq!(without_1(&mut cluster), ids(&[1, 2, 3]));
    cluster.heal();
    cluster.restart(1);
    cluster.run(ms(500));
    agreed_among(&cluster, &[1, 2, 3, 4], &[1, 2, 3]);
    assert_eq!(cluster.outcome(1, ticket), "", "its life is over");
}

#[test]
fn a_stop_sign_with_one_vote_is_proposed_again() {
    let mut cluster = with_learner(3);
    cluster.cut = vec![(n(1), n(3)), (n(1), n(4)), (n(2), n(1))];
    hand_to(&mut cluster, &[2, 3, 4], ms(5));
    cluster.heal();
    // Node 2 has the stop-sign, and reports it in phase 1.
    assert_eq!(without_1(&mut cluster), ids(&[2, 3, 4]));
    agreed(&cluster, &[2, 3, 4]);
    cluster.restart(1);
    cluster.run(ms(500));
    assert_eq!(cluster.status(1).voters, ids(&[2, 3, 4]), "it hears of it");
}

#[test]
fn a_stop_sign_that_was_chosen_unheard_is_found() {
    let mut cluster = with_learner(3);
    // All have the stop-sign, and no answer reaches the leader.
    cluster.lose("Accepted", |it| it.to == n(1));
    hand_to(&mut cluster, &[2, 3, 4], ms(5));
    assert_eq!(cluster.status(1).committed, i(2));
    cluster.heal();
    assert_eq!(without_1(&mut cluster), ids(&[2, 3, 4]));
    agreed(&cluster, &[2, 3, 4]);
}

/// The leader learns that the stop-sign is chosen, informs some nodes, and fails.
#[test]
fn who_knows_of_the_next_voters_tells_the_others() {
    for told in [&[][..], &[2], &[4], &[2, 3]] {
        let mut cluster = with_learner(3);
        let told_of = ids(told);
        let all = ids(&[2, 3, 4]);
        cluster.lose_unless(move |envelope| {
            let news = match &envelope.message.body {
                Content::Accept(accept) => accept.chosen >= i(3),
                _ => envelope.message.epoch > Epoch(0),
            };
            !(news && envelope.from == n(1)) || told_of.contains(&envelope.to)
        });
        hand_to(&mut cluster, &[2, 3, 4], ms(4));
        assert_eq!(cluster.status(1).voters, all, "it knows");
        for id in [2, 3, 4] {
            let knows = cluster.status(n(id)).voters == all;
            assert_eq!(knows, told.contains(&id), "{told:?}: n{id}");
        }
        cluster.heal();
        assert_eq!(without_1(&mut cluster), all, "{told:?}");
        agreed(&cluster, &[2, 3, 4]);
    }
}

/// One voter hands over to another one. Only the old voter has the stop-sign, so it must inform the
/// new one after a restart.
#[test]
fn the_only_one_that_knows_tells_after_a_restart() {
    let mut cluster = with_learner(1);
    cluster.lose_unless(|envelope| envelope.from != n(1));
    hand_to(&mut cluster, &[2], ms(50));
    assert_eq!(cluster.status(1).voters, [n(2)]);
    assert_eq!(cluster.status(2).voters, [n(1)]);
    cluster.crash(1);
    cluster.heal();
    cluster.run(ms(1000));
    assert_eq!(cluster.leader(), None);
    cluster.restart(1);
    assert!(cluster.progress(ms(1000)).is_some());
    assert_eq!(cluster.leader(), Some(n(2)));
}

/// It also waits until the new voter has stored the change, whose disk hangs, and it restarts in
/// between.
#[test]
fn the_only_one_that_knows_waits_for_a_disk() {
    let mut cluster = with_learner(1);
    cluster.stuck.push(n(2));
    hand_to(&mut cluster, &[2], ms(300));
    assert_eq!(cluster.status(2).voters, [n(2)]);
    cluster.crash(2);
    cluster.stuck.clear();
    cluster.restart(2);
    assert_eq!(cluster.status(2).voters, [n(1)], "it has forgotten that");
    assert!(cluster.progress(ms(1000)).is_some());
    assert_eq!(cluster.leader(), Some(n(2)));
}

// Stop-signs that have no effect.

/// Returns the first slot of the proposal in a message.
fn slot(envelope: &Envelope<Message>) -> Option<LogIndex> {
    match &envelope.message.body {
        Content::Accept(accept) if !accept.entries.is_empty() => Some(accept.entries.first()),
        _ => None,
    }
}

/// Starts nodes 1 to `size`, with or without a planted bug. Node 1 leads, and one entry is chosen.
fn planted(size: u64, bug: Option<Bug>) -> Cluster {
    let mut cluster = led_with(size, move |builder| match bug {
        Some(bug) => builder.danger_plant(bug),
        None => builder,
    });
    cluster.commit(1, "a");
    cluster.run(ms(100));
    cluster
}

/// The schedule of `stop.rs`: the stop-sign of a failed leader has no effect any more when a later
/// leader has proposed entries after its slot.
fn overtaken(bug: Option<Bug>) {
    let mut cluster = planted(3, bug);
    // Node 1 writes the stop-sign into slot 2, only on its own disk, and is cut off.
    cluster.isolate(1);
    hand_to(&mut cluster, &[1, 2], ms(1));
    cluster.crash(1);
    // Another node leads without the stop-sign and proposes x and y. Proposal x reaches no other
    // node, and y reaches the third.
    cluster.heal();
    let next = cluster.elect();
    let third = if next == n(2) { n(3) } else { n(2) };
    cluster.run(ms(300));
    cluster.lose_unless(move |envelope| slot(envelope) != Some(i(2)));
    cluster.propose(next, "x").unwrap();
    cluster.run(ms(1));
    cluster.propose(next, "y").unwrap();
    cluster.run(ms(10));
    assert_eq!(
        cluster.status(next).committed,
        i(1),
        "y is chosen, x is not"
    );
    // The third node leads. It finds the stop-sign and y.
    cluster.crash(next);
    cluster.heal();
    cluster.restart(1);
    let leader = cluster.elect();
    assert!([third, n(1)].contains(&leader));
    cluster.run(ms(500));
    cluster.restart(next);
    cluster.run(ms(500));
    for id in [1, 2, 3] {
        let y = cluster.commands(n(id)).contains(&"y".into());
        assert!(y, "what was chosen is not undone at n{id}");
        assert_eq!(cluster.status(n(id)).voters, ids(&[1, 2, 3]));
    }
}

#[test]
fn a_stop_sign_that_was_overtaken_is_void() {
    overtaken(None);
}

/// Nodes 1, 2 and 3 have chosen a stop-sign, and only node 1 knows it. Node 2 leads and proposes
/// the stop-sign again, which reaches no other node, and a client sends it another command. If node
/// 2 proposed this command after the stop-sign, nodes 3, 4 and 5 would conclude that the stop-sign
/// has no effect.
fn continued(bug: Option<Bug>) {
    let mut cluster = planted(5, bug);
    cluster.lose_unless(|envelope| {
        let late = [n(4), n(5)].contains(&envelope.to) && slot(envelope) == Some(i(2));
        let news = envelope.message.epoch > Epoch(0)
            || matches!(&envelope.message.body, Content::Accept(accept) if accept.chosen >= i(2));
        !(late || envelope.from == n(1) && news)
    });
    hand_to(&mut cluster, &[1, 2, 3], ms(4));
    assert_eq!(cluster.status(1).committed, i(2));
    cluster.crash(1);
    // Only node 2 can lead: the others have no links with each other any more.
    let between = [(3, 4), (3, 5), (4, 5)].map(|(a, b)| [(n(a), n(b)), (n(b), n(a))]);
    cluster.cut = between.concat();
    cluster.lose_unless(|envelope| {
        slot(envelope).is_none_or(|first| first > i(2) && envelope.to != n(3))
    });
    assert_eq!(cluster.elect(), n(2));
    drop(cluster.propose(2, "x"));
    cluster.run(ms(10));
    cluster.crash(2);
    cluster.heal();
    cluster.run(ms(2000));
    for id in [1, 2] {
        cluster.restart(id);
    }
    cluster.run(ms(1000));
    for id in 1..=5 {
        assert_eq!(cluster.status(n(id)).voters, ids(&[1, 2, 3]), "n{id}");
    }
}

#[test]
fn a_stop_sign_that_was_chosen_is_never_void() {
    continued(None);
}

/// Node 4 replaces node 2 as a voter. Nodes 1 and 2 have chosen the stop-sign. Node 2 does not know
/// that it is chosen, and node 3 does not have it when it is asked for a vote after it. Then nodes
/// 1 and 4 fail, while nodes 2 and 3 are still a quorum of the previous epoch.
fn unready(bug: Option<Bug>) {
    let mut cluster = planted(3, bug);
    take_in(&mut cluster, n(1), &[4]);
    let stop = i(3);
    cluster.lose_unless(move |envelope| {
        let news = envelope.message.epoch > Epoch(0)
            || matches!(&envelope.message.body, Content::Accept(accept) if accept.chosen >= stop);
        match envelope.to.0 {
            2 => !news,
            3 if envelope.from == n(1) => slot(envelope).is_some_and(|first| first > stop),
            3 => !news,
            _ => true,
        }
    });
    hand_to(&mut cluster, &[1, 3, 4], ms(20));
    cluster.commit(1, "x");
    cluster.run(ms(5));
    cluster.crash(1);
    cluster.crash(4);
    cluster.heal();
    cluster.run(ms(2000));
    for id in [1, 4] {
        cluster.restart(id);
    }
    cluster.run(ms(1000));
    for id in 1..=4 {
        assert_eq!(cluster.status(n(id)).voters, ids(&[1, 3, 4]), "n{id}");
    }
}

#[test]
fn nobody_votes_behind_a_stop_sign_that_it_does_not_know_to_be_chosen() {
    unready(None);
}

/// A leader that is cut off makes itself the only voter and continues alone. So do the others.
fn hasty(bug: Option<Bug>) {
    let mut cluster = planted(3, bug);
    cluster.isolate(1);
    hand_to(&mut cluster, &[1], ms(5));
    drop(cluster.propose(1, "alone"));
    cluster.run(ms(5));
    cluster.crash(1);
    cluster.heal();
    let leader = cluster.elect();
    cluster.commit(leader, "b");
    cluster.restart(1);
    cluster.run(ms(500));
    agreed(&cluster, &[1, 2, 3]);
}

#[test]
fn a_stop_sign_that_is_only_accepted_changes_nothing() {
    hasty(None);
}

/// Each broken rule makes its test above fail.
#[test]
fn each_broken_rule_breaks_its_story() {
    type Story = fn(Option<Bug>);
    let stories: [(Bug, Story); 4] = [
        (Bug::ProposesBehindStop, continued),
        (Bug::AcceptsUnchosenStop, unready),
        (Bug::VoidStopCounts, overtaken),
        (Bug::NextOnAccepted, hasty),
    ];
    for (bug, story) in stories {
        let broken = std::panic::catch_unwind(|| story(Some(bug)));
        let why = broken.expect_err("a checker that notices nothing is none");
        let why = why.downcast_ref::<String>().cloned().unwrap_or_default();
        println!("{bug:?}: {why}");
        let undone = why.contains("one entry at") || why.contains("is not undone");
        assert!(undone, "{bug:?}: {why}");
    }
}

// Nodes that were down or cut off during a change.

/// The same with working links, while the removed voter starts an election: no voter promises it
/// anything.
#[test]
fn a_candidate_of_an_earlier_epoch_is_promised_nothing() {
    let mut cluster = with_learner(3);
    cluster.isolate(3);
    hand_to(&mut cluster, &[1, 2, 4], ms(300));
    let term = cluster.status(1).term;
    // Only its requests for promises arrive, but no answers.
    cluster.heal();
    cluster.cut = vec![(n(1), n(3)), (n(2), n(3)), (n(4), n(3))];
    cluster.run(ms(2000));
    assert_eq!(cluster.status(1).term, term);
    assert_eq!(cluster.leader(), Some(n(1)));
    cluster.heal();
    cluster.run(ms(500));
    assert_eq!(cluster.status(3).voters, ids(&[1, 2, 4]));
}

/// A removed node is added again with its old disk.
#[test]
fn a_voter_comes_back_with_its_old_disk() {
    let mut cluster = with_learner(3);
    cluster.crash(3);
    hand_to(&mut cluster, &[1, 2, 4], ms(300));
    take_out(&mut cluster, 3);
    cluster.write_each(1, 20);
    cluster.restart(3);
    take_in(&mut cluster, n(1), &[3]);
    hand_to(&mut cluster, &[1, 3, 4], ms(300));
    agreed(&cluster, &[1, 3, 4]);
    cluster.crash(1);
    let leader = cluster.elect();
    cluster.commit(leader, "b");
}

/// Node 3 is removed and returns with an empty disk. It enters the epoch in which it voted before.
/// A voter of that epoch that was cut off, and has never met node 3, must not accept its vote
/// there.
#[test]
fn a_lost_disk_does_not_vote_in_epochs_that_are_over() {
    let mut solo = Solo::with(3, 3, |builder| builder.voters([]));
    let ballot = b(2, 2);
    // As in the log: 1, 2 and 3 vote.
    let config = config_in(1, ballot, some_config());
    let learned = Content::Fetched(page(0, 1, 1, &[config]));
    solo.say_in(0, 2, ballot, learned);
    solo.settle();
    assert_eq!(solo.status().voters, ids(&[1, 2, 3]));
    assert_eq!(solo.role(), Role::Learner);
    solo.take();
    for body in [
        Content::Prepare { after: i(1) },
        accept(votes(2, b(4, 1), &["x"]), 1, 1),
    ] {
        solo.say(1, b(4, 1), body);
        solo.wait(ms(500));
        solo.settle();
        assert_eq!(solo.take_to(1), []);
        assert_eq!(solo.status().last, i(1));
    }
}

/// Votes from a node's new storage do not count after another storage has replaced the old one,
/// even on nodes that added it again as a learner.
#[test]
fn a_voter_comes_back_with_a_new_disk() {
    let mut cluster = with_learner(3);
    cluster.crash(3);
    hand_to(&mut cluster, &[1, 2, 4], ms(300));
    take_out(&mut cluster, 3);
    cluster.commit(1, "b");
    cluster.nodes.remove(&n(3));
    cluster.join(3);
    take_in(&mut cluster, n(1), &[3]);
    hand_to(&mut cluster, &[1, 3, 4], ms(300));
    agreed(&cluster, &[1, 3, 4]);
    assert_eq!(cluster.status(3).role, Role::Follower);
    cluster.crash(4);
    cluster.commit(1, "its vote counts");
}

/// A node that missed several changes goes through all of them.
#[test]
fn a_node_enters_several_epochs_at_once() {
    for snapshot in [false, true] {
        let mut cluster = led_with(3, with_limits!(retained_entries: 0));
        cluster.commit(1, "a");
        take_in(&mut cluster, n(1), &[4]);
        cluster.crash(3);
        hand_to(&mut cluster, &[1, 2, 3, 4], ms(300));
        hand_to(&mut cluster, &[1, 2, 3], ms(300));
        take_out(&mut cluster, 4);
        take_in(&mut cluster, n(1), &[4]);
        hand_to(&mut cluster, &[1, 2, 3, 4], ms(300));
        cluster.commit(1, "b");
        if snapshot {
            let last = cluster.status(1).committed;
            for id in [1, 2, 4] {
                cluster.run(ms(50));
                cluster.snapshot(n(id), last, b"all");
            }
        }
        cluster.restart(3);
        cluster.run(ms(600));
        agreed(&cluster, &[1, 2, 3, 4]);
        cluster.crash(2);
        cluster.commit(1, "needs node 3");
        // The epochs that it has entered are durable.
        cluster.reboot([3]);
        assert_eq!(cluster.status(3).voters, ids(&[1, 2, 3, 4]), "{snapshot}");
    }
}

// Disks.

/// An acceptor's disk stops at every possible record while the acceptor enters the next epoch and
/// votes in it. A vote after the stop-sign is never on a disk on which the stop-sign is not known
/// to be chosen.
#[test]
fn no_vote_of_an_epoch_is_on_a_disk_that_is_not_in_it() {
    let start = with_learner(3);
    for kept in 0..12 {
        let mut cluster = start.clone();
        cluster.stuck.push(n(3));
        hand_to(&mut cluster, &[1, 2, 3, 4], ms(20));
        cluster.commit(1, "b");
        cluster.run(ms(20));
        cluster.crash_keeping(3, kept);
        let image = cluster.node(3).disk.clone();
        let behind = image.iter().any(|(index, ..)| index > i(3));
        cluster.stuck.clear();
        cluster.restart(3);
        let knows = cluster.status(3).voters.len() == 4;
        assert!(knows || !behind, "{kept} records");
        cluster.run(ms(500));
        agreed(&cluster, &[1, 2, 3, 4]);
    }
}

/// Returns the stop-sign in `slot`, which keeps the voters 1, 2 and 3.
pub(super) fn stop_sign(slot: u64, ballot: Ballot) -> Entries {
    config_in(slot, ballot, next_config())
}

/// Returns a page which says that B4.3 has chosen a stop-sign in slot 1.
fn chosen_stop_sign() -> Content {
    Content::Fetched(page(0, 1, 1, &[stop_sign(1, b(4, 3))]))
}

/// Votes after the stop-sign are dropped when the next epoch begins. Otherwise they would look like
/// votes of that epoch.
#[test]
fn votes_behind_a_chosen_stop_sign_are_dropped() {
    let mut solo = Solo::new(1, 3);
    solo.vote_for(votes(1, b(2, 2), &["x", "y", "z"]), 0, 1);
    solo.say_in(1, 3, b(4, 3), chosen_stop_sign());
    let status = solo.status();
    assert_eq!((status.committed, status.last), (i(1), i(1)));
    solo.settle();
    assert_eq!(solo.disk.last(), i(1));
    solo.take();
    solo.say_in(1, 2, b(6, 2), Content::Prepare { after: i(0) });
    solo.settle();
    let [Content::Promise(page)] = &solo.take_to(2)[..] else {
        panic!("a promise");
    };
    assert_eq!((page.last, page.chosen), (i(1), i(1)));
}

/// Messages of other epochs do not count. A node of an earlier epoch is informed, and a node of a
/// later one is asked for the chosen entries.
#[test]
fn what_is_of_another_epoch_does_not_count() {
    let later = b(8, 2);
    let proposal = accept(votes(1, later, &["x"]), 1, 1);
    for body in [Content::Prepare { after: i(0) }, proposal] {
        let mut solo = Solo::new(1, 3);
        solo.say_in(1, 2, later, body.clone());
        solo.settle();
        assert_eq!(solo.take_to(2), [fetch(0)], "it is behind");
        assert_eq!((solo.status().term, solo.status().last), (0, i(0)));
        // Now this node is in that epoch, and the other one is not.
        solo.say_in(1, 3, b(4, 3), chosen_stop_sign());
        solo.settle();
        solo.take();
        solo.say_in(0, 2, later, body);
        solo.settle();
        assert_eq!(solo.take_to(2), [Content::Nack]);
        assert_eq!((solo.status().term, solo.status().last), (4, i(1)));
    }
}

/// A leader or candidate that receives a message of a later epoch steps down, because its acceptors
/// may be in that epoch.
#[test]
fn a_leader_of_an_earlier_epoch_gives_way() {
    let mut solo = Solo::leading(|builder| builder);
    let ticket = solo.propose("x").unwrap();
    solo.settle();
    let ballot = solo.ballot();
    solo.say_in(1, 2, ballot, accepted(1, &[]));
    assert_eq!(solo.status().committed, i(0), "that is not its vote");
    assert_eq!(solo.role(), Role::Follower);
    solo.say_in(1, 2, b(4, 3), chosen_stop_sign());
    solo.settle();
    assert_eq!(solo.outcome(ticket), "displaced");
    let mut solo = Solo::new(1, 3);
    solo.stand(&[2, 3]);
    let nothing = || promise(page(0, 0, 0, &[]));
    solo.say_in(1, 2, solo.ballot(), nothing());
    solo.say(3, solo.ballot(), nothing());
    assert_eq!(solo.role(), Role::Follower);
}

/// A durable state machine reports late that it has applied slot 1, a configuration. The leader
/// follows that change and counts votes again, which chooses the stop-sign in slot 2.
#[test]
fn a_ballot_ends_with_the_input_that_chooses_its_stop_sign() {
    let mut solo = Solo::new(1, 3);
    solo.vote_for(config_in(1, b(2, 2), some_config()), 0, 1);
    solo.vote_for(config_in(2, b(2, 2), next_config()), 0, 1);
    let mut solo = solo.restarted(3);
    solo.stand(&[2, 3]);
    solo.promised_by(2, page(0, 0, 0, &[]));
    solo.settle();
    solo.tell(2, solo.ballot(), accepted(0, &[(2, 2)]));
    assert_eq!((solo.role(), solo.status().committed), (Role::Leader, i(0)));

    // No poll follows this input, because a driver may give several in a row.
    solo.machine.applied(solo.now, i(1));
    let status = solo.status();
    assert_eq!((status.role, status.committed), (Role::Candidate, i(2)));
}

/// A stop-sign names a new storage for node 3. After a crash at any record, a node that is in the new epoch knows that
/// storage, and no longer the one that it had met.
#[test]
fn the_storages_of_a_configuration_survive_a_crash() {
    use synod_core::Encode;
    use synod_core::machine::StorageId;

    let (ballot, known) = (b(2, 2), StorageId(7_777));
    let mut payload = bytes::BytesMut::new();
    (2_u8, 1_u64).encode(&mut payload);
    vec![(n(3), known)].encode(&mut payload);
    payload.extend_from_slice(&some_config()[1..]);
    let stop = config_in(1, ballot, payload.freeze());

    let mut solo = Solo::new(1, 3);
    solo.tell(3, ballot, Content::Nack);
    solo.say(2, ballot, accept(stop, 1, 1));
    let mut entered = 0;
    for record in std::mem::take(&mut solo.writing).remove(0).1 {
        solo.disk.apply(record).unwrap();
        let mut restarted = solo.restarted(3);
        if restarted.status().committed == i(1) {
            entered += 1;
            restarted.say_in(1, 3, ballot, Content::Nack);
            restarted.settle();
            let sent = restarted.take_to(3);
            assert!(sent.contains(&Content::WrongStorage { known }), "{sent:?}");
        }
    }
    assert!(entered > 0);
}

/// A node that has joined does not know the voters before the first configuration in the log.
#[test]
fn a_snapshot_without_voters_leaves_the_founding_ones() {
    let meta = with_learner(3).machine(n(4)).describe(i(1)).unwrap();
    let mut solo = Solo::new(3, 3);
    solo.tell(1, meta.stamp.into(), piece(&meta, 0, ""));
    for status in [solo.status(), solo.restarted(3).status()] {
        assert_eq!((status.snapshot, status.voters), (i(1), ids(&[1, 2, 3])));
    }
}
