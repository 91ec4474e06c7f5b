//! The start of a node: refused configurations, and storages that do not belong to the node.

use bytes::Bytes;
use synod_core::replicated_log::{LogEvent, MemoryLog, Restored};
use synod_core::{Instant, LogIndex, ReplicatedLog};
use synod_testkit::records::snapshot_id;
use synod_zab::{Config, ConfigError, Zab, ZabEvent};

use crate::cluster::{Actions, Cluster, i, ms, n};
use crate::solo::{Peers, Solo};

fn error(id: u64, restored: Restored) -> String {
    let config = Config::builder(n(id)).voters([n(1), n(2), n(3)]);
    let config = config.build().unwrap();
    let error = Zab::new(config, restored, Instant::START).unwrap_err();
    error.to_string()
}

#[test]
fn a_storage_of_another_node_is_refused() {
    let mut cluster = Cluster::new(3);
    cluster.elect();
    cluster.commit(3, "a b c");
    let whole = || cluster.node(1).disk.restored(usize::MAX);
    assert_eq!(
        error(2, whole()),
        "the storage belongs to n1, this node is n2"
    );
    let mut forgotten = whole();
    forgotten.state = None;
    assert_eq!(
        error(1, forgotten),
        "there is a log up to i3 but no state: what this node has promised is lost, this disk must \
         not vote again"
    );
    let mut later = whole();
    let mut state = later.state.unwrap().to_vec();
    state[0] = 3;
    later.state = Some(state.into());
    assert_eq!(
        error(1, later),
        "the stored state of the node cannot be read: zab state has format version 3, this build reads 2"
    );
    let mut torn = whole();
    torn.state = Some(Bytes::from_static(&[1, 2]));
    assert!(error(1, torn).starts_with("the stored state of the node cannot be read"));
    let mut headless = whole();
    headless.compacted = (i(1), headless.runs[0].stamp);
    assert!(error(1, headless).contains("no snapshot"));
}

#[test]
fn inconsistent_configurations_are_refused() {
    let builder = || Config::builder(n(1)).voters([n(1), n(2), n(3)]);
    let error = |builder: synod_zab::ConfigBuilder| builder.build().unwrap_err().to_string();
    assert_eq!(
        error(builder().sync_limit(ms(99))),
        "sync_limit (99ms) must be at least twice the heartbeat_interval (50ms)"
    );
    assert_eq!(
        error(builder().notification_interval(ms(20)..=ms(10))),
        "notification_max (10ms) must not be less than notification_min (20ms)"
    );
    assert_eq!(
        error(builder().epoch_entries(0)),
        "epoch_entries (0) must be between 1 and 4294967295"
    );
    assert_eq!(
        error(builder().learners([n(2)])),
        "n2 is named twice among voters and learners"
    );
    let stranger = Config::builder(n(9)).voters([n(1)]).build();
    assert_eq!(stranger, Err(ConfigError::NotAMember { node: n(9) }));
}

/// The node may have lost epochs that it had accepted, and entries that it had acknowledged.
#[test]
fn a_voter_that_returns_with_an_empty_storage_stops() {
    let mut cluster = Cluster::new(3);
    cluster.protocol.may_stop = true;
    cluster.elect();
    cluster.commit(3, "a");
    cluster.crash(1);
    cluster.node_mut(n(1)).disk = MemoryLog::new();
    cluster.restart(n(1));
    cluster.run(ms(1_000));
    let stopped = |event: &_| matches!(event, LogEvent::Stopped(_));
    assert!(cluster.node(1).events.iter().any(stopped));
    let noticed = |event: &_| match event {
        LogEvent::Detail(ZabEvent::Amnesia { peer, .. }) => *peer == n(1),
        _ => false,
    };
    assert!(cluster.node(3).events.iter().any(noticed));
    cluster.commit(3, "b");
    assert_eq!(cluster.applied(2), "a b");
}

#[test]
fn a_snapshot_that_does_not_fit_the_log_is_refused() {
    let mut cluster = Cluster::new(3);
    cluster.elect();
    cluster.commit(3, "a b c");
    cluster.compact(3, 2);
    let mut other = cluster.node(3).disk.restored(usize::MAX);
    let snapshot = other.snapshot.as_mut().unwrap();
    snapshot.id = snapshot_id(1, 9);
    assert!(error(3, other).contains("does not end at an entry"));
}

/// A durable state machine whose log was lost.
#[test]
fn a_state_machine_ahead_of_its_log_stops_the_node() {
    let mut solo = Solo::new(1);
    solo.machine.applied(solo.now, LogIndex(9));
    solo.pump();
    assert_eq!(solo.stopped(), Some("a state machine belongs to its log"));
}
