//! The start of a node: refused configurations, and storages that do not belong to the node.

use bytes::Bytes;
use synod_core::Instant;
use synod_core::replicated_log::Restored;
use synod_testkit::records::snapshot_id;
use synod_zab::{Config, Zab};

use crate::cluster::{Actions, i, led, ms, n};

fn error(id: u64, restored: Restored) -> String {
    let config = Config::builder(n(id)).voters([n(1), n(2), n(3)]);
    let config = config.build().unwrap();
    let error = Zab::new(config, restored, Instant::START).unwrap_err();
    error.to_string()
}

#[test]
fn a_damaged_storage_is_refused() {
    let mut cluster = led(3);
    cluster.commit(3, "a b c");
    let whole = || cluster.node(1).disk.restored(usize::MAX);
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
}

#[test]
fn a_snapshot_that_does_not_fit_the_log_is_refused() {
    let mut cluster = led(3);
    cluster.commit(3, "a b c");
    cluster.compact(3, 2);
    let mut other = cluster.node(3).disk.restored(usize::MAX);
    let snapshot = other.snapshot.as_mut().unwrap();
    snapshot.id = snapshot_id(1, 9);
    assert!(error(3, other).contains("does not end at an entry"));
}
