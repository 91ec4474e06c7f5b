//! Tests of snapshots: how they are taken and stored, and their use at a restart and by a follower
//! that lags far.

use futures::executor::block_on;
use synod_core::LogIndex;
use synod_core::mem::MemStorage;
use synod_node::{ApplyOn, Config, NodeError, SnapshotError, Stopped};

use crate::driver_support::{
    Ledger, PLACES, Rt, Setup, applying_on, counted, one, one_with, spawn, three, until,
};

fn config(place: ApplyOn) -> Config {
    Config::builder()
        .apply_on(place)
        .snapshot_every_entries(20)
        .snapshot_chunk_bytes(16)
        .build()
        .unwrap()
}

#[test]
fn the_policy_takes_snapshots_and_the_log_is_compacted() {
    for place in PLACES {
        let node = one(Rt::Tokio, config(place));
        for _ in 0..5 {
            node.fill(20);
        }
        let status = node.reach(|s| s.compacted > LogIndex(40));
        assert!(status.snapshot > status.compacted);
        counted(&node.handle, |m| m.snapshots >= 1);
        let image = node.storage.image();
        assert!(image.len() < 100, "{} entries are left", image.len());
        let snapshot = image.snapshot_contents().unwrap();
        assert!(snapshot.starts_with(b"entry0 entry1 "));
    }
}

#[test]
fn a_durable_state_machine_is_given_only_what_follows() {
    for place in PLACES {
        let config = applying_on(place);
        let (storage, ledger) = (Default::default(), Ledger::durable());
        let node = one_with(Rt::Tokio, config.clone(), storage, ledger.clone());
        node.fill(30);
        let before = node.read();
        let storage = node.stop();

        // The ledger checks that no entry is applied twice.
        let again = one_with(Rt::Tokio, config, storage, ledger);
        assert_eq!(again.read(), before);
        again.fill(1);
        assert_eq!(again.ledger.lines().len(), 31);
        assert_eq!(again.handle.metrics().restores, 0);
    }
}

#[test]
fn a_state_machine_that_has_lost_its_state_is_restored_at_a_restart() {
    for place in PLACES {
        // The files of the durable ledger are lost, so it reports that it has applied nothing.
        for ledger in [Ledger::default, Ledger::durable] {
            let node = one_with(Rt::Smol, config(place), MemStorage::new(), ledger());
            node.fill(30);
            let meta = block_on(node.handle.snapshot()).unwrap();
            assert!(meta.size > 16, "more than one piece");
            node.fill(3);
            let before = node.read();

            let again = one_with(Rt::Smol, config(place), node.stop(), ledger());
            assert_eq!(again.read(), before);
            counted(&again.handle, |m| m.restores == 1);
        }
    }
}

#[test]
fn a_state_machine_ahead_of_the_log_is_an_error_at_the_start() {
    for place in PLACES {
        let config = applying_on(place);
        let (storage, ledger) = (MemStorage::new(), Ledger::durable());
        let node = one_with(Rt::Tokio, config.clone(), storage, ledger.clone());
        node.fill(5);
        let applied = block_on(node.handle.status()).unwrap().applied;
        node.stop();

        // The database of the ledger exists, and the log is lost.
        let mut setup = Setup::of(config);
        setup.ledger = ledger;
        let (run, handle) = setup.idle();
        let last = LogIndex::START;
        let error = NodeError::StateMachineAhead { applied, last };
        assert_eq!(block_on(run), Err(error));
        assert_eq!(block_on(handle.status()), Err(Stopped));
        assert_eq!(setup.storage.image().last(), last, "nothing was written");
    }
}

#[test]
fn a_snapshot_on_request() {
    let node = one(Rt::Bare, Config::default());
    node.fill(5);
    let one = block_on(node.handle.snapshot()).unwrap();
    assert_eq!(node.storage.image().snapshot(), Some(&one));
    // A second snapshot at the same entry returns the same result.
    let two = block_on(node.handle.snapshot()).unwrap();
    assert_eq!(one.id, two.id);
    node.fill(5);
    let three = block_on(node.handle.snapshot()).unwrap();
    assert_eq!(three.index(), one.index().plus(5));
}

#[test]
fn an_empty_snapshot_is_one_too() {
    let node = one(Rt::Bare, Config::default());
    // The log has only the first entry of the term.
    node.reach(|s| s.applied > LogIndex::START);
    let meta = block_on(node.handle.snapshot()).unwrap();
    assert_eq!(meta.size, 0);
    assert_eq!(node.storage.image().snapshot(), Some(&meta));
}

#[test]
fn a_snapshot_that_the_application_refuses_changes_nothing() {
    let mut ledger = Ledger::default();
    ledger.no_snapshots = Some("not now");
    let config = Config::default();
    let node = one_with(Rt::Tokio, config, Default::default(), ledger);
    node.fill(5);
    let error = block_on(node.handle.snapshot()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the state machine gave no snapshot: not now"
    );
    assert!(matches!(error, SnapshotError::Machine(_)));
    node.fill(5);
    assert_eq!(node.ledger.lines().len(), 10);
}

#[test]
fn a_follower_that_is_far_behind_gets_a_snapshot() {
    for place in PLACES {
        let [leader, behind, other] = three(Rt::Tokio, &config(place));
        let id = behind.handle.node();
        for node in [&leader, &other] {
            node.network.cut(node.handle.node(), id);
        }
        for _ in 0..5 {
            leader.fill(20);
        }
        leader.reach(|s| s.compacted > LogIndex(60));
        for node in [&leader, &other] {
            node.network.mend(node.handle.node(), id);
        }
        let end = block_on(leader.handle.status()).unwrap().committed;
        behind.reach(|s| s.applied >= end);
        counted(&behind.handle, |m| m.restores == 1);
        assert_eq!(behind.ledger.lines(), leader.ledger.lines());
        leader.fill(3);
        assert_eq!(behind.read(), leader.read());
    }
}

#[test]
fn a_crash_while_a_snapshot_is_written_loses_nothing() {
    let node = one(Rt::Tokio, config(ApplyOn::Thread));
    node.fill(15);
    let before = node.read();
    node.storage.hold();
    let handle = node.handle.clone();
    let taking = spawn(Rt::Tokio, async move { handle.snapshot().await });
    until(|| node.storage.waiting() > 0);
    let storage = node.storage.restart_torn(1);
    assert_eq!(taking.join(), Err(SnapshotError::Stopped));
    assert!(node.running.join().is_err());
    let ledger = Ledger::default();
    let again = one_with(Rt::Tokio, config(ApplyOn::Thread), storage, ledger);
    assert_eq!(again.read(), before);
    block_on(again.handle.snapshot()).unwrap();
}
