//! Schedules that the simulator has found. Each fails without its fix.

use synod_core::replicated_log::{LogEvent, MemoryLog};
use synod_core::{LogIndex, Machine, ReadLevel, Role};
use synod_testkit::with_limits;

use crate::cluster::{Cluster, ms, n};

/// An old leader's proposal at i5 is displaced as soon as the log of the new leader, which ends at i3, has replaced it.
/// No further proposal is needed.
#[test]
fn a_proposal_beyond_the_end_of_the_new_log_is_displaced() {
    let mut cluster = Cluster::new(3);
    let old = cluster.elect();
    cluster.propose(old, "a").unwrap();
    cluster.run(ms(5));
    cluster.isolate(old);
    let lost: Vec<_> = (0..3)
        .map(|k| cluster.propose(old, &format!("lost{k}")).unwrap())
        .collect();
    cluster.run(ms(2000));
    cluster.heal();
    cluster.run(ms(1000));
    assert_eq!(cluster.status(old).last, LogIndex(3));
    for ticket in lost {
        assert_eq!(cluster.outcome(old, ticket), "displaced");
    }
}

/// With no retained entries, the log begins where the snapshot ends. A state machine in memory still needs the
/// snapshot.
#[test]
fn a_restart_with_no_entries_after_the_snapshot_restores_it() {
    let mut cluster = Cluster::with(1, with_limits!(retained_entries: 0));
    cluster.run(ms(1));
    cluster.propose(n(1), "a").unwrap();
    cluster.settle();
    cluster.snapshot(n(1), LogIndex(2), b"the state at two");
    assert_eq!(cluster.status(1).compacted, LogIndex(2));
    cluster.crash(n(1));
    cluster.restart(n(1));
    cluster.run(ms(1));
    let restores = |event: &synod_raft::Event| matches!(event, LogEvent::Restore(_));
    assert!(cluster.node(1).events.iter().any(restores));
}

/// The leader has compacted everything that it sent, and the acknowledgement is lost. With one message in flight at a
/// time, it may send nothing more. Heartbeats find out that the follower has the entries.
#[test]
fn a_lost_acknowledgement_of_compacted_entries_is_recovered() {
    let mut cluster = Cluster::with(
        3,
        with_limits!(retained_entries: 0, in_flight_messages: 1, in_flight_bytes: 1 << 20),
    );
    let leader = cluster.elect();
    let late = n(leader.0 % 3 + 1);
    cluster.run(ms(100));
    cluster.cut.push((late, leader));
    for command in ["a", "b"] {
        cluster.propose(leader, command).unwrap();
        cluster.settle();
    }
    cluster.snapshot(leader, LogIndex(3), b"the state at three");
    cluster.heal();
    cluster.run(ms(1000));
    assert_eq!(cluster.status(late).committed, LogIndex(3));
    let status = cluster.status(leader);
    let peer = status.peers.iter().find(|peer| peer.node == late).unwrap();
    assert_eq!(peer.matched, LogIndex(3));
}

/// Entries are read back for a follower, and the leader compacts them before the load has ended.
#[test]
fn entries_may_be_compacted_while_they_are_loaded() {
    let mut cluster = Cluster::with(3, with_limits!(retained_entries: 0, log_bytes: 1));
    let leader = cluster.elect();
    let late = n(leader.0 % 3 + 1);
    cluster.isolate(late);
    for k in 0..5 {
        cluster.propose(leader, &format!("c{k}")).unwrap();
        cluster.settle();
    }
    cluster.heal();
    let before: MemoryLog = cluster.node(leader).disk.clone();
    // The leader probes, and loads the entries that the follower lacks. Its disk is slow to answer.
    for _ in 0..500 {
        if !cluster.node(leader).loads.is_empty() {
            break;
        }
        cluster.now = cluster.now + ms(1);
        cluster.tick();
        for id in 1..=3 {
            cluster.pump(n(id));
            if id != leader.0 {
                cluster.sync(n(id));
                cluster.pump(n(id));
            }
        }
        for envelope in core::mem::take(&mut cluster.network) {
            cluster.deliver(envelope);
            cluster.pump(leader);
        }
    }
    let loads = core::mem::take(&mut cluster.node_mut(leader).loads);
    assert!(!loads.is_empty(), "what left memory is read back");
    cluster.snapshot(leader, LogIndex(6), b"the state at six");
    let now = cluster.now;
    for (load, what) in loads {
        cluster
            .machine(leader)
            .loaded(now, load, before.load(&what));
    }
    cluster.run(ms(1000));
    assert_eq!(cluster.status(late).committed, LogIndex(6));
}

/// A follower's log ends before the start of the leader's, inside a run of entries that the leader still has in memory.
/// The follower gets the snapshot, not entries after one that the leader cannot name.
#[test]
fn a_partly_compacted_run_is_not_sent_from_its_start() {
    catch_up_after_a_snapshot_within_a_run(LogIndex(4));
}

/// The run begins at the start of the log: the first entry that the follower needs is the last one that is compacted.
#[test]
fn a_run_that_begins_at_the_base_is_not_sent_from_its_start() {
    catch_up_after_a_snapshot_within_a_run(LogIndex(2));
}

fn catch_up_after_a_snapshot_within_a_run(through: LogIndex) {
    let mut cluster = Cluster::with(3, with_limits!(retained_entries: 0));
    let leader = cluster.elect();
    let late = n(leader.0 % 3 + 1);
    cluster.run(ms(100));
    cluster.isolate(late);
    // One run: i2 to i5.
    for k in 0..4 {
        cluster.propose(leader, &format!("c{k}")).unwrap();
    }
    cluster.settle();
    cluster.snapshot(leader, through, b"the state");
    cluster.crash(late);
    cluster.heal();
    cluster.restart(late);
    cluster.run(ms(1000));
    let status = cluster.status(late);
    assert_eq!((status.snapshot, status.committed), (through, LogIndex(5)));
}

/// A node that crashes before the first write of its storage is durable has told no peer the id of the storage. It
/// returns with another id and is accepted.
#[test]
fn a_storage_id_is_sent_only_once_it_is_durable() {
    let mut cluster = Cluster::new(3);
    cluster.stuck = vec![n(3)];
    cluster.run(ms(1500));
    assert_ne!(cluster.leader(), None);
    cluster.propose(n(3), "a").unwrap();
    cluster.read(n(3), ReadLevel::Linearizable).unwrap();
    cluster.settle();
    cluster.crash(n(3));
    cluster.stuck.clear();
    cluster.restart(n(3));
    cluster.run(ms(1000));
    let status = cluster.status(3);
    assert_eq!(
        (status.role, status.committed),
        (Role::Follower, LogIndex(1))
    );
}

/// A follower answers a stale read between two reads that it forwards together. Each ticket resolves once.
#[test]
fn a_stale_read_between_forwarded_reads_has_its_own_ticket() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    cluster.run(ms(100));
    let follower = n(leader.0 % 3 + 1);
    let levels = [
        ReadLevel::Linearizable,
        ReadLevel::Stale,
        ReadLevel::Linearizable,
    ];
    let tickets = levels.map(|level| cluster.read(follower, level).unwrap());
    cluster.run(ms(500));
    let events = &cluster.node(follower).events;
    for ticket in tickets {
        let answers = |event: &&synod_raft::Event| matches!(event, LogEvent::Read { ticket: of, .. } if *of == ticket);
        assert_eq!(events.iter().filter(answers).count(), 1, "{ticket}");
    }
}
