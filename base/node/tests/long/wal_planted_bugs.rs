//! Tests that each planted bug is detected by the tests that the log itself passes.

use synod_node::wal::PlantedBug;
use synod_node::wal::sim_files::Fault;

use crate::wal_crash::{Story, tell_all, tell_starts};
use crate::wal_rot::flip_all;
use crate::wal_segments::{half_of_a_put_is_cut, state_outlives_its_segment};

/// The most seeds for each bug. The log itself passes as many of the same kind.
const BUDGET: u64 = 4;

fn caught(plant: PlantedBug, tell: impl FnMut(u64) -> Result<(), (Story, String)>) {
    let mut tell = tell;
    let found = (0..BUDGET).find_map(|seed| tell(seed).err());
    let Some((story, error)) = found else {
        panic!("{plant:?} went unnoticed");
    };
    println!("{story:?}: {error}");
}

fn caught_by(plant: PlantedBug, fault: Fault) {
    caught(plant, |seed| tell_all(seed, fault, Some(plant)));
}

#[test]
fn a_skipped_sync_is_caught() {
    caught_by(PlantedBug::SkipSync, Fault::Crash);
}

#[test]
fn an_early_acknowledgement_is_caught() {
    caught_by(PlantedBug::AckBeforeSync, Fault::Crash);
}

#[test]
fn a_retried_sync_is_caught() {
    caught_by(PlantedBug::RetrySync, Fault::Fail);
}

#[test]
fn an_unsynced_directory_is_caught() {
    caught_by(PlantedBug::SkipDirSync, Fault::Crash);
}

#[test]
fn a_start_that_trusts_memory_is_caught() {
    caught_by(PlantedBug::TrustCache, Fault::Fail);
}

#[test]
fn early_deletion_is_caught() {
    caught_by(PlantedBug::DeleteEarly, Fault::Crash);
}

#[test]
fn an_unsynced_snapshot_is_caught() {
    caught_by(PlantedBug::UnsyncedSnapshot, Fault::Crash);
}

/// This also shows that the tests of crashes reach the direct writes.
#[test]
fn a_direct_write_that_zeroes_earlier_bytes_is_caught() {
    caught_by(PlantedBug::ZeroedPrefix, Fault::Crash);
}

#[test]
fn a_segment_without_the_state_is_caught() {
    let told = state_outlives_its_segment(Some(PlantedBug::BareCheckpoint));
    assert_eq!(told, Err("the state is None".into()));
}

#[test]
fn cutting_what_was_durable_is_caught() {
    let plant = PlantedBug::CutAnything;
    caught(plant, |seed| flip_all(seed, Some(plant)));
}

#[test]
fn half_of_a_long_put_is_caught() {
    let told = half_of_a_put_is_cut(Some(PlantedBug::KeepParts));
    assert!(told.is_err(), "KeepParts went unnoticed");
}

#[test]
fn ignoring_a_gap_is_caught() {
    let plant = PlantedBug::IgnoreGaps;
    caught(plant, |seed| flip_all(seed, Some(plant)));
}

/// A start that crashes also shows the bug, because it has relied on data that were never on the
/// disk.
#[test]
fn a_start_that_trusts_memory_and_crashes_is_caught() {
    let told = tell_starts(60, 8, Some(PlantedBug::TrustCache));
    assert!(told.is_err(), "TrustCache went unnoticed");
}
