//! Disks that are slow, fail, or lose a part of a write.

use synod_core::machine::Output;
use synod_core::{LogIndex, Machine, ReplicatedLog, Role};
use synod_testkit::with_limits;

use super::cluster::{Actions, Cluster, i, ms, n};
use super::solo::{Peers, Solo, accept, accepted, b, votes};

/// While a write is in progress, all new proposals are combined in the next one.
#[test]
fn one_write_gathers_what_comes_meanwhile() {
    let mut cluster = Cluster::new(3);
    cluster.led_by(n(1));
    cluster.stuck = vec![n(1)];
    for k in 0..50 {
        cluster.propose(n(1), &k.to_string()).unwrap();
    }
    assert_eq!(cluster.node(1).writing.len(), 1);
    cluster.sync(n(1));
    cluster.settle();
    let writing = &cluster.node(1).writing;
    assert_eq!(writing.len(), 1, "the rest together");
    assert!(!writing[0].1.is_empty());
    cluster.stuck.clear();
    cluster.run(ms(10));
    assert_eq!(cluster.commands(n(2)).len(), 50);
}

/// The disk of one of three nodes hangs. The others continue, and the node stays in the cluster.
#[test]
fn a_disk_that_hangs_holds_up_nobody_else() {
    for slow in [2, 3] {
        let mut cluster = Cluster::new(3);
        cluster.led_by(n(1));
        cluster.stuck = vec![n(slow)];
        let start = cluster.now;
        for k in 0..20 {
            cluster.commit(n(1), &k.to_string());
            cluster.run(ms(50));
        }
        assert_eq!(cluster.ballots_since(start), 0);
        assert_eq!(
            cluster.commands(n(slow)).len(),
            0,
            "nothing is handed out that is not durable"
        );
        cluster.stuck.clear();
        cluster.run(ms(1000));
        assert_eq!(cluster.commands(n(slow)).len(), 20);
    }
}

/// A leader with a hung disk can choose entries with the votes of the others.
#[test]
fn a_leader_with_a_hanging_disk_chooses_with_the_others() {
    let mut cluster = Cluster::new(3);
    cluster.led_by(n(1));
    cluster.stuck = vec![n(1)];
    let ticket = cluster.propose(n(1), "x").unwrap();
    cluster.run(ms(100));
    assert_eq!(cluster.status(n(1)).committed, i(1));
    assert_eq!(cluster.commands(n(2)), ["x"]);
    assert_eq!(
        cluster.outcome(n(1), ticket),
        "",
        "its own log does not hold it"
    );
    cluster.crash(n(1));
    cluster.stuck.clear();
    let leader = cluster.elect();
    cluster.restart(n(1));
    cluster.commit(leader, "y");
    cluster.run(ms(300));
    assert_eq!(cluster.commands(n(1)), ["x", "y"]);
}

/// A leader with a hung disk must keep all entries in memory, so it refuses proposals beyond its
/// limit, from clients and from followers.
#[test]
fn a_leader_with_a_hanging_disk_takes_on_no_more_than_its_limit() {
    for at in [1, 2] {
        let mut cluster = Cluster::with(
            3,
            with_limits!(command_bytes: 1_000, uncommitted_bytes: 10_000, log_bytes: 10_000),
        );
        cluster.led_by(n(1));
        cluster.stuck = vec![n(1)];
        let command = "x".repeat(900);
        for _ in 0..100 {
            let _ = cluster.propose(n(at), &command);
            cluster.run(ms(5));
        }
        let held = cluster.status(n(1)).log_bytes;
        assert!(held <= 21_000, "{held}");
        cluster.stuck.clear();
        cluster.run(ms(100));
        cluster.commit(n(1), "it goes on");
    }
}

/// A crash during a write leaves a prefix of its records. For every prefix, chosen entries stay
/// chosen and all nodes agree.
#[test]
fn a_torn_write_loses_nothing_that_was_chosen() {
    for keep in 0..8 {
        for who in 1..=3 {
            let mut cluster =
                Cluster::with(3, with_limits!(message_bytes: 40, writes_in_flight: 4));
            cluster.led_by(n(1));
            cluster.commit(n(1), "chosen");
            cluster.stuck = vec![n(who)];
            for k in 0..6 {
                cluster.propose(n(1), &k.to_string()).unwrap();
                cluster.run(ms(2));
            }
            cluster.crash_keeping(n(who), keep);
            cluster.stuck.clear();
            cluster.restart(n(who));
            cluster.run(ms(1000));
            let leader = cluster.leader().unwrap();
            cluster.commit(leader, "after");
            cluster.run(ms(100));
            for id in cluster.ids() {
                let commands = cluster.commands(id);
                assert_eq!(
                    commands.first().unwrap(),
                    "chosen",
                    "{id}, {who} keeps {keep}"
                );
                assert_eq!(
                    commands.last().unwrap(),
                    "after",
                    "{id}, {who} keeps {keep}"
                );
                assert_eq!(commands.len(), 8, "{id}, {who} keeps {keep}");
            }
        }
    }
}

/// A write fails, and the driver drops the machine. The machine has sent nothing that depends on
/// the write, and the next start continues from the content of the disk.
#[test]
fn a_machine_whose_disk_fails_is_dropped() {
    let mut solo = Solo::new(1, 3);
    let ballot = b(2, 2);
    solo.say(2, ballot, accept(votes(1, ballot, &["a"]), 0, 1));
    solo.settle();
    assert_eq!(solo.take_to(2), [accepted(1, &[])]);
    solo.say(2, ballot, accept(votes(2, ballot, &["b"]), 0, 1));
    // This write never completes. No vote for slot 2 leaves the machine, whatever inputs follow.
    for step in 0..20 {
        solo.wait(ms(60));
        solo.say(2, ballot, accept(votes(3, ballot, &[]), 2, 1));
        if step % 5 == 0 {
            solo.say(
                3,
                b(4 + 2 * step, 3),
                synod_paxos::log::Body::Prepare { after: i(0) },
            );
        }
    }
    for (_, body) in solo.take() {
        match body {
            synod_paxos::log::Body::Accepted { held, .. } => assert!(!held.contains(i(2))),
            synod_paxos::log::Body::Promise(_) => panic!("a promise that is not durable"),
            _ => {}
        }
    }
    assert_eq!(solo.handed(), ["a"], "slot 2 is chosen, and not held here");
    let mut again = solo.restarted(3);
    assert_eq!((again.status().last, again.status().era), (i(1), 2));
    again.say(2, ballot, accept(votes(2, ballot, &["B"]), 2, 1));
    again.settle();
    assert_eq!(again.handed(), ["a", "B"]);
}

/// If the storage does not have the requested entries, the machine requests them again, without
/// other effects.
#[test]
fn an_answer_that_storage_does_not_have_is_asked_for_again() {
    let mut cluster = Cluster::with(3, with_limits!(log_bytes: 1, unapplied_bytes: 1));
    cluster.led_by(n(1));
    cluster.node_mut(2).application.is_idle = true;
    for k in 0..5 {
        cluster.commit(n(1), &k.to_string());
    }
    cluster.run(ms(10));
    cluster.node_mut(2).application.is_idle = false;
    cluster.stuck = vec![n(2)];
    let now = cluster.now;
    cluster.machine(n(2)).applied(now, i(1));
    cluster.settle();
    let server = cluster.node_mut(2);
    let loads = std::mem::take(&mut server.loads);
    assert_eq!(loads.len(), 1);
    server.machine.loaded(now, loads[0].0, None);
    cluster.stuck.clear();
    cluster.run(ms(1000));
    assert_eq!(cluster.commands(n(2)).len(), 5);
}

/// Equal inputs give equal outputs, and machines with the same behaviour are equal.
#[test]
fn a_clone_does_the_same() {
    let mut solo = Solo::leading(|builder| builder);
    let mut twin = solo.clone();
    for one in [&mut solo, &mut twin] {
        for k in 0..10 {
            one.propose(&k.to_string());
            one.wait(ms(30));
            one.settle();
        }
    }
    assert_eq!(solo.machine, twin.machine);
    assert_eq!(solo.take(), twin.take());
    assert_eq!(solo.events, twin.events);
}

/// An early tick and an unexpected answer have no effect.
#[test]
fn spurious_calls_do_nothing() {
    let mut solo = Solo::leading(|builder| builder);
    solo.settle();
    solo.take();
    let before = solo.machine.clone();
    for _ in 0..3 {
        solo.machine.tick(solo.now);
        solo.machine
            .loaded(solo.now, synod_core::machine::LoadId(99), None);
        solo.machine.applied(solo.now, LogIndex::START);
    }
    let mut outputs = Vec::new();
    while let Some(output) = solo.machine.poll() {
        outputs.push(matches!(output, Output::Event(_)));
    }
    assert_eq!(outputs, []);
    assert_eq!(solo.machine, before);
    assert_eq!(solo.status().role, Role::Leader);
}

/// The next leader writes all entries again that it does not know to be chosen, which must fit on
/// a disk that is almost full.
#[test]
fn a_restart_knows_all_but_a_mebibyte_of_long_entries_to_be_chosen() {
    let mut solo = Solo::new(1, 3);
    let ballot = b(2, 2);
    let command = "x".repeat(300_000);
    for slot in 1..=11 {
        solo.say(
            2,
            ballot,
            accept(votes(slot, ballot, &[&command]), slot - 1, 1),
        );
        solo.settle();
    }
    assert_eq!(solo.status().committed, i(10));
    assert_eq!(solo.restarted(3).status().committed, i(8));
}
