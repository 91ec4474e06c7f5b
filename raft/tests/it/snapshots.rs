//! Snapshots that replace a log, and interrupted transfers (Raft §7).

use bytes::Bytes;
use synod_core::replicated_log::{LogEvent, LogLimits, LogLoad, LogRecord, SnapshotMeta, Stamp};
use synod_core::{Change, LogIndex, Machine, NodeId, ReplicatedLog};
use synod_raft::{Body, ConfigBuilder, Round, SnapshotChunk};
use synod_testkit::records::snapshot_id;
use synod_testkit::with_limits;

use crate::cluster::{Cluster, ms, n};
use crate::solo::{Peers, Solo, acks, append, appended, appends, at, conflict, got};

const STATE: &[u8] = b"the whole state";

/// A snapshot of a leader of nodes 1 to 3.
pub(crate) fn meta(index: u64, term: u64) -> SnapshotMeta {
    let known = Solo::leading(|builder| builder);
    let config = known.machine.describe(LogIndex(1)).unwrap().config;
    SnapshotMeta {
        id: snapshot_id(2, index),
        stamp: Stamp::of(term),
        config,
        size: STATE.len() as u64,
    }
}

pub(crate) fn chunk(meta: &SnapshotMeta, from: usize, to: usize) -> Body {
    Body::Snapshot(Box::new(SnapshotChunk {
        meta: meta.clone(),
        offset: from as u64,
        chunk: Bytes::from_static(&STATE[from..to]),
        round: Round(0),
    }))
}

fn restores(solo: &Solo) -> usize {
    let restores = |event: &&synod_raft::Event| matches!(event, LogEvent::Restore(_));
    solo.events.iter().filter(restores).count()
}

#[test]
fn a_snapshot_that_matches_the_log_keeps_the_tail() {
    let mut solo = Solo::new(1, 3);
    solo.say(2, 1, append(at(0, 0), 1, 9, 0));
    solo.settle();
    solo.take();
    solo.say(2, 1, chunk(&meta(5, 1), 0, 15));
    solo.settle();
    let status = solo.status();
    assert_eq!((status.last, status.committed), (LogIndex(9), LogIndex(5)));
    assert_eq!(
        acks(&solo.take()),
        [5],
        "acknowledged as if it had been installed"
    );
    assert_eq!(restores(&solo), 0);
}

#[test]
fn a_snapshot_that_contradicts_the_log_replaces_it() {
    let mut solo = Solo::new(1, 3);
    solo.say(2, 1, append(at(0, 0), 1, 9, 0));
    solo.settle();
    solo.take();
    solo.say(3, 3, chunk(&meta(5, 2), 0, 15));
    assert_eq!(
        (acks(&solo.take()), restores(&solo)),
        (vec![], 0),
        "not before it is durable"
    );
    solo.settle();
    let status = solo.status();
    assert_eq!((status.last, status.compacted), (LogIndex(5), LogIndex(5)));
    assert_eq!((acks(&solo.take()), restores(&solo)), (vec![5], 1));
    solo.say(3, 3, append(at(5, 2), 3, 2, 7));
    solo.settle();
    assert_eq!(acks(&solo.take()), [7], "the log continues after it");
}

#[test]
fn a_snapshot_up_to_the_commit_index_is_not_installed() {
    let mut solo = Solo::new(1, 3);
    solo.say(2, 1, append(at(0, 0), 1, 9, 6));
    solo.settle();
    solo.take();
    solo.say(2, 1, chunk(&meta(6, 1), 0, 15));
    solo.say(2, 1, chunk(&meta(2, 1), 0, 15));
    solo.settle();
    assert_eq!((solo.status().last, restores(&solo)), (LogIndex(9), 0));
    assert!(acks(&solo.take()).iter().all(|ack| *ack == 6));
    assert_eq!(solo.disk.snapshot(), None);
}

#[test]
fn a_write_of_the_old_log_does_not_acknowledge_a_snapshot() {
    let mut solo = Solo::new(1, 3);
    solo.say(2, 1, append(at(0, 0), 1, 9, 0));
    solo.say(3, 3, chunk(&meta(5, 2), 0, 15));
    solo.take();
    solo.sync_one();
    assert_eq!(
        acks(&solo.take()),
        [],
        "the first write held entries that are gone"
    );
    solo.settle();
    assert_eq!(acks(&solo.take()), [5]);
}

#[test]
fn chunks_out_of_order_are_answered_with_the_next_offset() {
    let mut solo = Solo::new(1, 3);
    let meta = meta(5, 1);
    solo.say(2, 1, chunk(&meta, 5, 10));
    solo.settle();
    assert_eq!(solo.take(), [(2, got(meta.id, 0))]);
    solo.say(2, 1, chunk(&meta, 0, 5));
    solo.say(2, 1, chunk(&meta, 0, 5));
    solo.settle();
    assert!(solo.take().iter().all(|(_, body)| *body == got(meta.id, 5)));
    solo.say(2, 1, chunk(&meta, 5, 10));
    solo.say(2, 1, chunk(&meta, 10, 15));
    solo.settle();
    assert_eq!(solo.disk.snapshot_contents().as_deref(), Some(STATE));
}

/// An empty chunk before the end would be answered forever. A chunk beyond the end belongs to another snapshot.
#[test]
fn an_impossible_chunk_is_dropped() {
    let mut solo = Solo::new(1, 3);
    let whole = meta(5, 1);
    solo.say(2, 1, chunk(&whole, 0, 5));
    solo.settle();
    solo.take();
    let mut short = whole.clone();
    short.size = 9;
    for wrong in [chunk(&whole, 5, 5), chunk(&short, 5, 10)] {
        let dropped = solo.status().dropped_messages;
        solo.say(2, 1, wrong);
        assert_eq!(solo.status().dropped_messages, dropped + 1);
        assert_eq!((solo.writing.len(), solo.take()), (0, vec![]));
    }
    solo.say(2, 1, chunk(&whole, 5, 15));
    solo.settle();
    assert_eq!(acks(&solo.take()), [5]);
}

/// The first answer was lost. It is repeated although a chunk is being written.
#[test]
fn a_repeated_append_is_answered_again() {
    let mut solo = Solo::new(1, 3);
    solo.say(2, 1, append(at(0, 0), 1, 2, 0));
    solo.settle();
    assert_eq!(acks(&solo.take()), [2]);
    solo.say(2, 1, chunk(&meta(5, 1), 0, 5));
    assert_eq!(solo.writing.len(), 1);
    solo.say(2, 1, append(at(0, 0), 1, 2, 0));
    solo.settle();
    assert_eq!(acks(&solo.take()), [2]);
}

/// The stored size of a snapshot is reported to the leader that sent it, not to the next one.
#[test]
fn a_new_leader_gets_no_answers_to_another_leader_s_chunks() {
    let mut solo = Solo::new(1, 3);
    solo.say(2, 1, chunk(&meta(5, 1), 0, 5));
    solo.say(3, 2, append(at(0, 0), 2, 0, 0));
    solo.settle();
    let told = |(_, body): &(u64, Body)| matches!(body, Body::SnapshotGot { .. });
    assert!(!solo.take().iter().any(told));
}

#[test]
fn a_transfer_continues_after_a_crash() {
    let mut solo = Solo::new(1, 3);
    let meta = meta(5, 1);
    solo.say(2, 1, chunk(&meta, 0, 10));
    solo.settle();
    let mut again = Solo::on(1, 3, solo.disk, |builder| builder);
    again.say(2, 1, chunk(&meta, 0, 10));
    again.settle();
    assert_eq!(again.take(), [(2, got(meta.id, 10))]);
    again.say(2, 1, chunk(&meta, 10, 15));
    again.settle();
    assert_eq!(acks(&again.take()), [5]);
}

#[test]
fn a_crash_during_an_installation_leaves_the_old_log_or_the_snapshot() {
    let history = |solo: &mut Solo| {
        solo.say(2, 1, append(at(0, 0), 1, 9, 0));
        solo.settle();
        solo.take();
        solo.say(3, 3, chunk(&meta(5, 2), 0, 15));
    };
    let mut probe = Solo::new(1, 3);
    history(&mut probe);
    let records: Vec<LogRecord> = probe.writing.into_iter().flat_map(|(_, r)| r).collect();
    for survive in 0..=records.len() {
        let mut image = probe.disk.clone();
        for record in &records[..survive] {
            image.apply(record.clone()).unwrap();
        }
        let mut solo = Solo::on(1, 3, image, |builder| builder);
        let status = solo.status();
        let old = (status.last, status.snapshot) == (LogIndex(9), LogIndex(0));
        let new = (status.last, status.snapshot) == (LogIndex(5), LogIndex(5));
        assert!(old || new, "after {survive} records: {status:?}");
        // The leader starts the transfer again, and learns how much is stored.
        solo.say(3, 3, chunk(&meta(5, 2), 0, 15));
        solo.settle();
        if solo.status().snapshot == LogIndex(0) {
            solo.say(3, 3, chunk(&meta(5, 2), 15, 15));
            solo.settle();
        }
        assert_eq!(
            solo.status().snapshot,
            LogIndex(5),
            "after {survive} records"
        );
        assert_eq!(solo.disk.snapshot_contents().as_deref(), Some(STATE));
    }
}

#[test]
fn an_idle_leader_with_an_empty_log_sends_its_snapshot() {
    let mut cluster = Cluster::with(3, with_limits!(retained_entries: 0, log_bytes: 1));
    let leader = cluster.elect();
    let late = n(leader.0 % 3 + 1);
    cluster.isolate(late);
    for k in 0..5 {
        cluster.propose(leader, &k.to_string()).unwrap();
        cluster.settle();
    }
    cluster.snapshot(leader, LogIndex(6), b"six");
    assert_eq!(cluster.status(leader).compacted, LogIndex(6));
    cluster.heal();
    cluster.run(ms(2500));
    assert_eq!(
        cluster.status(late).committed,
        cluster.status(leader).committed
    );
    let contents = cluster.node(late).disk.snapshot_contents().unwrap();
    assert_eq!(&contents[..], b"six");
}

#[test]
fn a_leader_sends_one_chunk_at_a_time_and_repeats_lost_ones() {
    let mut cluster = Cluster::with(
        3,
        with_limits!(retained_entries: 0, log_bytes: 1, snapshot_chunk_bytes: 4),
    );
    let leader = cluster.elect();
    let late = n(leader.0 % 3 + 1);
    cluster.isolate(late);
    cluster.propose(leader, "x").unwrap();
    cluster.settle();
    cluster.snapshot(leader, LogIndex(2), STATE);
    cluster.heal();
    let mut offsets: Vec<u64> = Vec::new();
    for _ in 0..8000 {
        cluster.now = cluster.now + ms(1);
        cluster.tick();
        let ids: Vec<NodeId> = cluster.ids();
        for id in ids {
            cluster.pump(id);
            cluster.sync(id);
            cluster.pump(id);
        }
        let mail = std::mem::take(&mut cluster.network);
        let chunks = mail
            .iter()
            .filter_map(|envelope| match &envelope.message.body {
                Body::Snapshot(chunk) => Some(chunk.offset),
                _ => None,
            });
        let chunks: Vec<u64> = chunks.collect();
        assert!(chunks.len() <= 1, "one at a time");
        offsets.extend(&chunks);
        // Every third chunk is lost.
        let lose = offsets.len().is_multiple_of(3);
        let lost = |body: &Body| matches!(body, Body::Snapshot(_)) && lose;
        for envelope in mail {
            if !lost(&envelope.message.body) {
                cluster.deliver(envelope);
            }
        }
        if cluster.node(late).disk.snapshot().is_some() {
            break;
        }
    }
    assert_eq!(
        cluster.node(late).disk.snapshot_contents().as_deref(),
        Some(STATE)
    );
    assert!(offsets.is_sorted(), "never back: {offsets:?}");
    assert_eq!(offsets.last(), Some(&12));
    assert!(offsets.len() > 4, "some were lost: {offsets:?}");
}

#[test]
fn a_snapshot_with_an_unreadable_configuration_stops_the_node() {
    let mut solo = Solo::new(1, 3);
    let mut meta = meta(5, 1);
    meta.config = Bytes::from_static(b"\x07nonsense");
    solo.say(2, 1, chunk(&meta, 0, 15));
    assert_eq!(
        solo.stopped(),
        Some("configurations in snapshots are readable")
    );
}

#[test]
fn the_log_is_compacted_only_up_to_delivered_entries() {
    let mut solo = Solo::with(1, 3, with_limits!(retained_entries: 0));
    solo.say(2, 1, append(at(0, 0), 1, 9, 4));
    solo.settle();
    assert_eq!(solo.machine.describe(LogIndex(5)), None, "not committed");
    solo.machine.compact(solo.now, meta(7, 1));
    assert_eq!(solo.status().compacted, LogIndex(0));
    assert!(solo.machine.deadline().is_some());
}

/// Found by the simulator: a removed learner had all its entries, its answer was lost, and the log was compacted beyond
/// them. A probe at the start of the log was refused, and each refusal caused another probe, as fast as the network
/// allowed.
#[test]
fn a_removed_learner_that_needs_compacted_entries_gets_the_snapshot() {
    let retain_nothing = |builder: ConfigBuilder| {
        builder.learners([n(7)]).limits(LogLimits {
            retained_entries: 0,
            ..LogLimits::default()
        })
    };
    let mut solo = Solo::leading(retain_nothing);
    solo.say(7, 1, appended(1, 0));
    let out = Change::RemoveLearner(n(7));
    solo.machine.reconfigure(solo.now, out).unwrap();
    solo.settle();
    for k in 0..5 {
        solo.propose(&format!("c{k}"));
    }
    solo.settle();
    for peer in [2, 3] {
        solo.say(peer, 1, appended(7, 0));
    }
    solo.snapshot(LogIndex(7), STATE);
    solo.settle();
    assert_eq!(solo.status().compacted, LogIndex(7));
    solo.take();
    let mut probes = 0;
    while solo.loads.is_empty() {
        solo.wait(ms(50));
        for (before, ..) in appends(&solo.take(), 7) {
            probes += 1;
            solo.say(7, 1, conflict(before, at(2, 1)));
        }
        assert!(probes < 5, "the probes do not end");
    }
    assert!(
        matches!(solo.loads[..], [(_, LogLoad::Snapshot { .. })]),
        "{:?}",
        solo.loads
    );
    // The learner answers that it has the snapshot.
    solo.say(7, 1, appended(7, 0));
    solo.wait(ms(50));
    solo.say(7, 1, appended(7, 0));
    assert_eq!(solo.status().peers.len(), 2, "and the leader forgets it");
}

/// A durable state machine whose log was lost.
#[test]
fn a_state_machine_ahead_of_its_log_stops_the_node() {
    let mut solo = Solo::new(1, 3);
    solo.machine.applied(solo.now, LogIndex(9));
    solo.pump();
    assert_eq!(solo.stopped(), Some("a state machine belongs to its log"));
}
