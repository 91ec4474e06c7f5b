//! Tests that a failure ends the node and answers all requests.

use bytes::Bytes;
use futures::executor::{block_on, block_on_stream};
use futures::{FutureExt, StreamExt};
use synod_core::io::StorageError;
use synod_core::{LogIndex, ReadLevel};
use synod_node::{
    CommittedError, Config, EventOrGap, NodeError, NodeEvent, ProposeError, ReadError,
    SnapshotError, Stopped, WaitError,
};

use crate::cluster::SOON;
use crate::driver_support::{One, PLACES, RUNTIMES, Rt, Setup, applying_on, one, three, until};

/// Checks that all kinds of requests are answered after the end.
fn all_is_over(node: &One) {
    let handle = &node.handle;
    let propose = handle.propose("x".into()).now_or_never();
    assert_eq!(propose, Some(Err(ProposeError::Stopped)));
    let many = handle.propose_many(["x".into()]).now_or_never();
    assert_eq!(many, Some(vec![Err(ProposeError::Stopped)]));
    let read = handle.read(Bytes::new(), ReadLevel::Stale).now_or_never();
    assert_eq!(read, Some(Err(ReadError::Stopped)));
    assert_eq!(handle.status().now_or_never(), Some(Err(Stopped)));
    let snapshot = handle.snapshot().now_or_never();
    assert_eq!(snapshot, Some(Err(SnapshotError::Stopped)));
    let wait = handle.wait_for_status(|_| true, SOON).now_or_never();
    assert_eq!(wait, Some(Err(WaitError::Stopped)));
    let mut entries = handle.committed_from(LogIndex(1));
    let entry = entries.next().now_or_never();
    assert_eq!(entry, Some(Some(Err(CommittedError::Stopped))));
    assert!(handle.events().next().now_or_never().unwrap().is_none());
    handle.shutdown().now_or_never().expect("it is down");
}

#[test]
fn a_failed_write_ends_the_node_and_nobody_knows() {
    for rt in RUNTIMES {
        let node = one(rt, Config::default());
        let events = node.handle.events();
        let error = StorageError::Full {
            place: "memory".into(),
        };
        node.storage.fail_next_write(0, error.clone());
        let proposal = node.handle.propose("lost".into());
        assert_eq!(block_on(proposal), Err(ProposeError::Unknown));
        block_on(node.handle.shutdown());
        let last = block_on_stream(events).last();
        let Some(EventOrGap::Event(NodeEvent::Ended(Some(why)))) = last else {
            panic!("{last:?}");
        };
        assert_eq!(*why, NodeError::Storage(error.clone()));
        all_is_over(&node);
        assert_eq!(node.running.join(), Err(NodeError::Storage(error)));
    }
}

#[test]
fn a_panic_of_the_state_machine_ends_the_node_and_nothing_is_applied_after_it() {
    for place in PLACES {
        let node = one(Rt::Tokio, applying_on(place));
        // A durable state machine would record that it has applied the entry at which it failed,
        // and never apply it again. There are more entries than one batch.
        let after = std::iter::repeat_n("after", 1000);
        let commands = ["before", "panic"].into_iter().chain(after);
        let commands = commands.map(Bytes::from);
        let outcomes = block_on(node.handle.propose_many(commands));
        assert_eq!(outcomes[1], Err(ProposeError::Unknown));

        block_on(node.handle.shutdown());
        all_is_over(&node);
        let error = node.running.join().unwrap_err();
        assert_eq!(error, NodeError::Panicked("told to".into()));
        until(|| node.ledger.is_alone());
        assert_eq!(node.ledger.lines(), ["before"], "{place:?}");
    }
}

#[test]
fn dropping_the_running_future_tells_everybody() {
    let node = one(Rt::Smol, Config::default());
    node.storage.hold();
    let proposal = node.handle.propose("lost".into());
    until(|| node.storage.waiting() > 0);
    let handle = node.handle.clone();
    drop(node.running);
    assert_eq!(block_on(proposal), Err(ProposeError::Unknown));
    block_on(handle.shutdown());
    let late = handle.propose("x".into()).now_or_never();
    assert_eq!(late, Some(Err(ProposeError::Stopped)));
}

#[test]
fn a_node_that_is_never_run_still_tells() {
    let (node, handle) = Setup::default().idle();
    let proposal = handle.propose("x".into());
    drop(node);
    assert_eq!(block_on(proposal), Err(ProposeError::Stopped));
}

#[test]
fn a_transport_that_ends_ends_the_node() {
    let node = one(Rt::Bare, Config::default());
    node.network.leave(node.handle.node());
    assert!(matches!(node.running.join(), Err(NodeError::Transport(_))));
}

#[test]
fn a_disk_that_fails_ends_its_node_and_loses_no_acknowledged_write() {
    let [leader, others @ ..] = three(Rt::Tokio, &Config::default());
    let full = StorageError::Full {
        place: "memory".into(),
    };
    let mut acknowledged = Vec::new();
    for line in 0..1000_u32 {
        let proposal = leader.handle.propose(line.to_string().into());
        if line == 50 {
            leader.storage.fail_next_write(0, full.clone());
        }
        match block_on(proposal) {
            Ok(_) => acknowledged.push(line.to_string()),
            Err(ProposeError::Unknown | ProposeError::Stopped) => break,
            Err(error) => panic!("{error}"),
        }
    }
    let count = acknowledged.len();
    assert!((50..1000).contains(&count));
    assert_eq!(leader.running.join(), Err(NodeError::Storage(full)));

    for node in &others {
        node.reach(|s| s.leader.is_some_and(|id| id != leader.handle.node()));
        let text = node.read();
        let there: Vec<&str> = text.split(' ').collect();
        assert_eq!(there[..count], acknowledged);
        assert!(there.len() <= count + 1, "one more was under way");
    }
}
