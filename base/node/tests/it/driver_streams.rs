//! Tests of events, `wait_for_status` and streams of committed entries.

use std::time::Duration;

use bytes::Bytes;
use futures::executor::block_on;
use futures::{FutureExt, StreamExt};
use synod_core::replicated_log::EntryKind;
use synod_core::{Change, LogIndex, NodeId, Role};
use synod_node::handle::CommittedStream;
use synod_node::{CommittedError, Config, EventOrGap, NodeEvent, WaitError};
use synod_raft::RaftEvent;

use crate::cluster::SOON;
use crate::driver_support::{Ledger, Rt, one, one_with};

/// Returns the next commands of a stream.
fn commands(stream: &mut CommittedStream, count: usize) -> Vec<(LogIndex, Bytes)> {
    let mut commands = Vec::new();
    while commands.len() < count {
        let entry = block_on(stream.next()).unwrap().unwrap();
        if entry.kind == EntryKind::Command {
            assert!(
                entry.payload.is_unique(),
                "it keeps a whole portion in memory"
            );
            commands.push((entry.index, entry.payload));
        }
    }
    commands
}

#[test]
fn committed_entries_come_in_order_and_can_be_resumed() {
    let config = Config::builder().fetch_bytes(200).build().unwrap();
    let node = one(Rt::Tokio, config);
    node.fill(50);
    let mut stream = node.handle.committed_from(LogIndex(1));
    let first = commands(&mut stream, 20);
    let expected: Vec<_> = (0..20).map(|k| format!("entry{k}")).collect();
    assert!(first.iter().map(|(_, c)| c).eq(expected.iter()));
    drop(stream);

    let last = first.last().unwrap().0;
    let mut stream = node.handle.committed_from(last.next());
    let rest = commands(&mut stream, 30);
    assert_eq!(rest[0], (last.next(), "entry20".into()));
    assert_eq!(rest[29].1, "entry49");
    // The stream has returned all entries, so it waits for new ones.
    assert!(stream.next().now_or_never().is_none());
    let applied = node.propose("new");
    assert_eq!(commands(&mut stream, 1), [(applied.index, "new".into())]);
    block_on(node.handle.shutdown());
    let end = block_on(stream.next());
    assert_eq!(end, Some(Err(CommittedError::Stopped)));
    assert_eq!(block_on(stream.next()), None);
}

#[test]
fn entries_that_are_compacted_away_are_an_error_that_says_where_to_go_on() {
    let node = one(Rt::Tokio, Config::default());
    node.fill(50);
    block_on(node.handle.snapshot()).unwrap();
    let compacted = node.reach(|s| s.compacted > LogIndex(10)).compacted;
    let mut stream = node.handle.committed_from(LogIndex(2));
    let error = block_on(stream.next()).unwrap().unwrap_err();
    let expected = CommittedError::Compacted {
        wanted: LogIndex(2),
        first: compacted.next(),
    };
    assert_eq!(error, expected);
    assert_eq!(block_on(stream.next()), None);
    let mut stream = node.handle.committed_from(compacted.next());
    assert_eq!(
        block_on(stream.next()).unwrap().unwrap().index,
        compacted.next()
    );
}

#[test]
fn a_stream_from_beyond_the_end_waits_for_it() {
    let node = one(Rt::Smol, Config::default());
    let committed = node.propose("x").index;
    let mut stream = node.handle.committed_from(committed.plus(3));
    node.fill(2);
    assert!(stream.next().now_or_never().is_none());
    node.fill(1);
    let entry = block_on(stream.next()).unwrap().unwrap();
    assert_eq!(
        (entry.index, entry.payload),
        (committed.plus(3), "entry0".into())
    );
}

#[test]
fn a_restart_hands_out_old_entries_again() {
    let node = one(Rt::Tokio, Config::default());
    node.fill(10);
    let storage = node.stop();
    let again = one_with(Rt::Tokio, Config::default(), storage, Ledger::default());
    let mut stream = again.handle.committed_from(LogIndex(1));
    assert_eq!(commands(&mut stream, 10)[9].1, "entry9");
}

#[test]
fn events_tell_what_happens() {
    let node = one(Rt::Tokio, Config::default());
    let mut events = node.handle.events();
    let index = node.propose("x").index;
    block_on(node.handle.snapshot()).unwrap();
    let (mut committed, mut taken) = (false, false);
    while let Some(event) = events.next().now_or_never() {
        let Some(EventOrGap::Event(event)) = event else {
            panic!("nothing is lost");
        };
        committed |= matches!(&event, NodeEvent::Committed(i) if *i == index);
        taken |= matches!(&event, NodeEvent::SnapshotTaken(meta) if meta.index() == index);
    }
    assert!(committed && taken);
}

#[test]
fn an_event_of_the_protocol_is_returned_as_its_own_type() {
    let node = one(Rt::Tokio, Config::default());
    let mut events = node.handle.events();
    block_on(node.handle.reconfigure(Change::AddLearner(NodeId(2)))).unwrap();
    let mut added = Vec::new();
    while let Some(Some(EventOrGap::Event(event))) = events.next().now_or_never() {
        assert!(event.detail::<String>().is_none());
        if let Some(RaftEvent::Membership { learners, .. }) = event.detail() {
            added.clone_from(learners);
        }
    }
    assert_eq!(added, [NodeId(2)]);
}

#[test]
fn a_slow_subscriber_is_told_how_much_it_missed() {
    let config = Config::builder().max_events(4).build().unwrap();
    let node = one(Rt::Tokio, config);
    let mut events = node.handle.events();
    for _ in 0..10 {
        node.propose("x");
    }
    let first = block_on(events.next());
    let Some(EventOrGap::Missed(missed)) = first else {
        panic!("{first:?}");
    };
    assert!(missed >= 6, "{missed}");
    for _ in 0..4 {
        assert!(matches!(
            block_on(events.next()),
            Some(EventOrGap::Event(_))
        ));
    }
    assert!(events.next().now_or_never().is_none());
}

#[test]
fn a_wait_ends_with_what_it_waited_for_or_the_time() {
    let node = one(Rt::Tokio, Config::default());
    let status = node.reach(|s| s.role == Role::Leader);
    assert_eq!(status.leader, Some(node.handle.node()));
    let goal = status.committed.plus(10);
    let handle = node.handle.clone();
    let waiting = std::thread::spawn(move || {
        block_on(handle.wait_for_status(|status| status.applied >= goal, SOON))
    });
    node.fill(10);
    assert!(waiting.join().unwrap().unwrap().applied >= goal);

    let within = Duration::from_millis(50);
    let never = block_on(node.handle.wait_for_status(|_| false, within));
    let Err(WaitError::TimedOut { last, .. }) = never else {
        panic!("{never:?}");
    };
    assert_eq!(last.unwrap().node, node.handle.node());
}
