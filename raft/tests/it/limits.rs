//! Invalid settings, damaged disks, and the deadlines of idle nodes.

use std::time::Duration;

use bytes::Bytes;
use synod_core::replicated_log::{LogRecord, MemoryLog, Restored, Stamp};
use synod_core::{Instant, LogIndex, Machine, NodeId, Role};
use synod_raft::{Config, ConfigBuilder, Raft, RestoreError};
use synod_testkit::records::snapshot_id;

use crate::cluster::{i, ms, n};
use crate::solo::{Peers, Solo, appended, holding};

#[test]
fn every_invalid_setting_is_named_with_both_values() {
    type Set = fn(ConfigBuilder) -> ConfigBuilder;
    let cases: [(Set, &str); 3] = [
        (
            |b| b.heartbeat_interval(ms(200)),
            "election_timeout_min (300ms) must be at least twice the heartbeat_interval (200ms)",
        ),
        (
            |b| b.heartbeat_interval(Duration::MAX),
            "election_timeout_min (300ms) must be at least twice the heartbeat_interval",
        ),
        (
            |b| b.election_timeout(ms(300)..=ms(300)),
            "election_timeout_max (300ms) must be greater than election_timeout_min (300ms)",
        ),
    ];
    for (set, text) in cases {
        let builder = Config::builder(n(1)).voters([n(1), n(2), n(3)]);
        let error = set(builder).build().unwrap_err().to_string();
        assert!(error.starts_with(text), "{error}");
    }
}

#[test]
fn a_start_on_a_damaged_disk_is_refused() {
    let config = Config::builder(n(1)).voters([1, 2, 3].map(n)).build();
    let start =
        |restored| Raft::new(config.clone().unwrap(), restored, Instant::START).unwrap_err();
    let solo = holding(3, 0);
    let good: Restored = solo.disk.restored(usize::MAX);
    let mut bad = good.clone();
    bad.state = Some(Bytes::from_static(b"\x09"));
    assert!(matches!(start(bad), RestoreError::State(_)));
    let mut bad = good.clone();
    bad.state = None;
    let error = start(bad);
    assert_eq!(error, RestoreError::StateMissing { last: LogIndex(3) });

    let mut bad = good.clone();
    bad.runs[0].first = i(2);
    let error = start(bad);
    assert_eq!(
        error.to_string(),
        "the stored log ends at i0 and goes on at i2"
    );
    let mut bad = good.clone();
    bad.configs.push((i(2), Bytes::from_static(b"\x01")));
    assert!(matches!(
        start(bad),
        RestoreError::Config {
            index: LogIndex(2),
            ..
        }
    ));
    let mut bad = good.clone();
    bad.compacted = (i(1), Stamp::of(1));
    bad.runs[0].first = i(2);
    assert_eq!(
        start(bad).to_string(),
        "the stored log begins after i1, and there is no snapshot of the entries before"
    );
    let mut bad = good;
    bad.snapshot = Some(synod_core::replicated_log::SnapshotMeta {
        id: snapshot_id(1, 2),
        stamp: Stamp::of(8),
        config: Bytes::new(),
        size: 0,
    });
    assert!(matches!(
        start(bad),
        RestoreError::SnapshotElsewhere {
            last: LogIndex(3),
            ..
        }
    ));
}

#[test]
fn an_idle_node_has_one_deadline_far_away() {
    let mut solo = Solo::with(4, 3, |builder| builder.learners([NodeId(4)]));
    assert_eq!(solo.machine.deadline(), None, "a learner waits for nothing");
    solo.pump();
    let mut many = vec![Solo::new(1, 3); 10_000];
    for follower in &mut many {
        let wake = follower.machine.deadline().unwrap();
        assert_eq!(wake.why, "silent leader");
        assert!(wake.at.since(follower.now) >= ms(300));
        // A tick without a reason changes nothing, and the deadline stays.
        follower.machine.tick(follower.now);
        assert!(follower.machine.poll().is_none());
        assert_eq!(follower.machine.deadline(), Some(wake));
    }
    let mut leader = Solo::leading(|builder| builder);
    leader.wait(ms(1));
    leader.take();
    let wake = leader.machine.deadline().unwrap();
    assert!(wake.at.since(leader.now) >= ms(45), "the next heartbeat");
    leader.machine.tick(leader.now);
    leader.pump();
    assert_eq!(leader.take(), []);
}

#[test]
fn a_tick_at_the_deadline_moves_it() {
    let mut solo = Solo::new(1, 3);
    for _ in 0..50 {
        let before = solo.machine.deadline().unwrap();
        solo.wake();
        assert!(solo.machine.deadline().unwrap().at > before.at);
        solo.settle();
    }
    let mut leader = Solo::leading(|builder| builder);
    for k in 0..50 {
        if leader.role() == Role::Leader {
            leader.propose("x");
            leader.settle();
            leader.say(2, leader.term(), appended(leader.status().last.0, 0));
        }
        let before = leader.machine.deadline().unwrap();
        leader.wake();
        assert!(
            leader.machine.deadline().unwrap().at > before.at,
            "step {k}"
        );
    }
}

#[test]
fn a_new_node_writes_its_state_first() {
    // The first record of a new node is its state. Without a state, a log cannot be trusted.
    let mut image = MemoryLog::new();
    let config = Config::builder(n(1)).voters([n(1)]).build().unwrap();
    let mut raft = Raft::new(config, image.restored(0), Instant::START).unwrap();
    while let Some(output) = raft.poll() {
        if let synod_core::machine::Output::Persist(_, records) = output {
            let first = records.into_iter().next().unwrap();
            assert!(matches!(first, LogRecord::State(_)));
            image.apply(first).unwrap();
        }
    }
    assert!(image.state().is_some());
}
