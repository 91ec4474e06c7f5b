//! The cost of a write, and the speed of a start. The files lie under the target directory.
#![allow(clippy::unwrap_used, reason = "a bench that cannot go on fails")]

#[path = "../../../dev/testkit/bench_suite/mod.rs"]
mod suite;
#[path = "../tests/it/wal_hooks.rs"]
mod wal_hooks;

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use suite::{Suite, scaled};
use synod_core::LogIndex;
use synod_core::machine::Batch;
use synod_core::replicated_log::{Entries, Entry, LogRecord, Stamp};
use synod_node::wal::{Directory, Engine, File, OsDirectory, WalConfig};
use tempfile::TempDir;

use crate::wal_hooks::{Hooked, Hooks};

/// A new directory is begun after this many bytes, so that a long run does not fill the disk.
const FULL: u64 = 128 << 20;

fn directory() -> TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

/// Hooks that skip all syncs, to measure the work of the log itself.
#[derive(Clone, Debug)]
struct Unsynced;

impl Hooks for Unsynced {
    fn sync_file(&self, _: &dyn File) -> io::Result<()> {
        Ok(())
    }

    fn sync_dir(&self, _: &dyn Directory) -> io::Result<()> {
        Ok(())
    }
}

fn files(path: &TempDir, sync: bool) -> Arc<dyn Directory> {
    let disk = OsDirectory::new(path.path()).unwrap();
    match sync {
        true => Arc::new(disk),
        false => Arc::new(Hooked(disk, Unsynced)),
    }
}

/// Returns `count` records of `entries` each, and advances the index `next`.
fn records(next: &mut u64, count: u64, entries: u64, payload: &Bytes) -> Batch<LogRecord> {
    let mut batch = Batch::new();
    for _ in 0..count {
        let run = (0..entries).map(|_| Entry::command(payload.clone()));
        let run = Entries::new(LogIndex(*next), Stamp::of(1), run);
        batch.push(LogRecord::Put(run));
        *next += entries;
    }
    batch
}

/// Returns the time of so many writes, without that for making their batches. Each record has one
/// entry, as on a follower that gets many small appends.
fn append(mut writes: u64, count: u64, payload: &Bytes, sync: bool) -> Duration {
    let mut total = Duration::ZERO;
    while writes > 0 {
        let path = directory();
        let (mut engine, _) = Engine::open(files(&path, sync), WalConfig::default()).unwrap();
        let mut next = 1;
        while writes > 0 && engine.stats().bytes < FULL {
            let batch = records(&mut next, count, 1, payload);
            let start = Instant::now();
            engine.write(batch).unwrap();
            total += start.elapsed();
            writes -= 1;
        }
    }
    total
}

/// Writes a log, and returns a function that opens it.
fn recover(entries: u64, per_record: u64) -> impl FnMut() {
    let path = directory();
    let open = move || Engine::open(files(&path, false), WalConfig::default()).unwrap();
    let (mut engine, _) = open();
    let payload = Bytes::from(vec![7; 64]);
    let mut next = 1;
    while next <= entries {
        let batch = records(&mut next, 1024 / per_record, per_record, &payload);
        engine.write(batch).unwrap();
    }
    move || {
        let (engine, report) = open();
        assert!(report.repaired.is_none());
        engine.restored().unwrap();
    }
}

fn main() {
    let mut suite = Suite::new("node/wal");
    for (kind, sync) in [("synced", true), ("unsynced", false)] {
        for (count, size) in [(1, 256), (64, 256), (1024, 256), (1024, 4096)] {
            let payload = Bytes::from(vec![7; size]);
            let name = format!("append/{kind}/{count} x {size} B");
            suite.custom(name, count, |bencher| {
                bencher.iter_custom(|writes| append(writes, count, &payload, sync));
            });
        }
    }

    let entries = scaled(102_400);
    for per_record in [1, 64] {
        let name = format!("recover/{entries} in records of {per_record}");
        suite.case(name, entries, || recover(entries, per_record));
    }
}
