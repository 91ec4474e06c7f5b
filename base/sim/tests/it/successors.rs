//! The choice of a successor by what the state machines have applied, for every replicated log.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

use std::fmt::Debug;
use std::rc::Rc;

use synod_core::ReplicatedLog;
use synod_testkit::cluster::n;

use crate::identity::cluster::{Cluster, MultiPaxos, Open, Raft, Zab};
use crate::identity::{formed, stories};

stories! {
    a_blocked_state_machine_is_not_chosen
    the_least_lag_wins_if_all_lag
    a_peer_whose_reports_are_lost_is_judged_by_its_log
    a_hung_voter_is_not_chosen
    a_follower_reports_once_in_a_heartbeat_interval
    a_lost_report_is_repeated
}

fn block<L: Open>(cluster: &mut Cluster<L>, id: u64) {
    cluster.0.node_mut(id).application.is_idle = true;
}

fn successor<L: Open>(cluster: &mut Cluster<L>, leader: u64) -> u64 {
    cluster.0.machine(leader).successor().unwrap().0
}

/// Either follower is blocked, so that no order of ids passes.
fn a_blocked_state_machine_is_not_chosen<L: Open>() {
    for position in [1, 2] {
        let (mut cluster, nodes) = formed::<L>(31);
        let [leader, blocked, healthy] = [nodes[0], nodes[position], nodes[3 - position]];
        let before = cluster.0.status(blocked).applied;
        block(&mut cluster, blocked);
        let written = cluster.write(leader);
        assert_eq!(successor(&mut cluster, leader), healthy);
        let log = cluster.0.machine(leader);
        assert_eq!(log.applied_by(n(blocked)), Some(before));
        assert_eq!(log.applied_by(n(healthy)).unwrap().0, written);
        assert_eq!(cluster.0.machine(healthy).applied_by(n(blocked)), None);

        // The report from before a restart no longer counts.
        cluster.crash(healthy);
        assert_eq!(cluster.0.machine(leader).applied_by(n(healthy)), None);
    }
}

fn the_least_lag_wins_if_all_lag<L: Open>() {
    for position in [1, 2] {
        let (mut cluster, nodes) = formed::<L>(32);
        let [leader, worse, better] = [nodes[0], nodes[position], nodes[3 - position]];
        for id in [worse, better] {
            block(&mut cluster, id);
            cluster.write(leader);
        }
        cluster.run(500);
        assert_eq!(successor(&mut cluster, leader), better);
        cluster.0.transfer(leader, better).unwrap();
        cluster.run(500);
        assert_eq!(cluster.leader(), Some(better));
    }
}

fn a_peer_whose_reports_are_lost_is_judged_by_its_log<L: Open>() {
    for position in [1, 2] {
        let (mut cluster, nodes) = formed::<L>(33);
        let [leader, blocked, unheard] = [nodes[0], nodes[position], nodes[3 - position]];
        cluster.0.passes = Some(Rc::new(move |envelope| {
            envelope.from != n(unheard) || !is_report(&envelope.message)
        }));
        cluster.crash(unheard);
        cluster.restart(unheard);
        block(&mut cluster, blocked);
        cluster.write(leader);
        cluster.run(500);
        assert_eq!(cluster.0.machine(leader).applied_by(n(unheard)), None);
        assert_eq!(successor(&mut cluster, leader), unheard);
    }
}

/// Returns whether a message of any log is the report of an applied index.
fn is_report(message: &impl Debug) -> bool {
    format!("{message:?}").starts_with("Applied(")
}

/// A transfer to a hung voter would fail, although that voter has applied more.
fn a_hung_voter_is_not_chosen<L: Open>() {
    let (mut cluster, [leader, blocked, hung]) = formed::<L>(34);
    block(&mut cluster, blocked);
    cluster.write(leader);
    cluster.0.hung.push(n(hung));
    cluster.run(500);
    assert_eq!(successor(&mut cluster, leader), blocked);
}

fn a_follower_reports_once_in_a_heartbeat_interval<L: Open>() {
    let (mut cluster, [leader, follower, _]) = formed::<L>(35);
    let dropped = cluster.0.status(leader).dropped_messages;
    cluster.0.sent.clear();
    for _ in 0..200 {
        cluster.0.propose(leader, "written").unwrap();
        cluster.run(1);
    }
    let sent = cluster.0.sent.iter().filter(|it| it.from == n(follower));
    let reports = sent.filter(|it| is_report(&it.message)).count();
    assert!((3..=5).contains(&reports), "{reports} reports in 200 ms");
    assert_eq!(cluster.0.status(leader).dropped_messages, dropped);
}

fn a_lost_report_is_repeated<L: Open>() {
    let (mut cluster, [leader, follower, _]) = formed::<L>(36);
    cluster.0.passes = Some(Rc::new(|it| !is_report(&it.message)));
    let written = cluster.write(leader);
    cluster.0.passes = None;
    cluster.run(1_100);
    let applied = cluster.0.machine(leader).applied_by(n(follower));
    assert_eq!(applied.unwrap().0, written);
}
