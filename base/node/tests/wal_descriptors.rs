//! A test of a log in a process without free file descriptors. It is a test binary of its own,
//! because it uses all of them.
#![cfg(unix)]
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

use std::env;
use std::fs::File;
use std::process::Command;

use futures::executor::block_on;
use synod_core::machine::Batch;
use synod_core::replicated_log::{
    Entries, Entry, LogLoad, LogLoaded, LogRecord, SnapshotSource, Stamp,
};
use synod_core::{LogIndex, Storage};
use synod_node::wal::{Wal, WalConfig};
use synod_testkit::records::{snapshot_id, whole_snapshot};

/// The environment variable of the process with few descriptors.
const INSIDE: &str = "SYNOD_FEW_DESCRIPTORS";

#[test]
fn a_log_goes_on_when_the_process_may_open_nothing_more() {
    if env::var_os(INSIDE).is_some() {
        return without_descriptors();
    }
    // Without this limit there may be a million descriptors.
    let again = Command::new("sh")
        .args(["-c", "ulimit -n 64; exec \"$0\""])
        .arg(env::current_exe().unwrap())
        .env(INSIDE, "1")
        .status();
    assert!(again.unwrap().success());
}

fn without_descriptors() {
    let directory = tempfile::tempdir().unwrap();
    let config = WalConfig::builder().segment_bytes(4096).build().unwrap();
    let (wal, _) = Wal::open(directory.path(), config).unwrap();
    let mut taken = Vec::new();
    while let Ok(file) = File::open("/dev/null") {
        taken.push(file);
    }
    assert!(!taken.is_empty());
    let write = |batch: Batch<LogRecord>| block_on(wal.write(batch)).unwrap();
    for index in 1..=100 {
        write(Batch::from(put(index)));
        if index % 20 == 0 {
            write(snapshot(index));
        }
    }
    assert!(wal.stats().segments > 20);
    for after in 80..100 {
        let load = LogLoad::Entries {
            after: LogIndex(after),
            through: LogIndex(100),
            max_bytes: usize::MAX,
        };
        let loaded = block_on(wal.load(load)).unwrap();
        assert!(matches!(loaded, Some(LogLoaded::Entries { .. })));
    }
    drop(taken);
}

fn put(index: u64) -> LogRecord {
    let entry = Entry::command(vec![7; 1000].into());
    LogRecord::Put(Entries::new(LogIndex(index), Stamp::of(1), [entry]))
}

/// Takes a snapshot and deletes the log up to 20 entries before it.
fn snapshot(index: u64) -> Batch<LogRecord> {
    let id = snapshot_id(1, index);
    let stamp = Stamp::of(1);
    let mut batch = Batch::from_iter(whole_snapshot(SnapshotSource::Taken, id, "contents"));
    if index > 20 {
        let through = LogIndex(index - 20);
        batch.push(LogRecord::Compact { through, stamp });
    }
    batch
}
