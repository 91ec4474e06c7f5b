//! The cost of a write, compared with a plain loop of writes and syncs, and the speed of a start.
//!
//! `cargo bench -p synod-node --bench wal` (with `-- append` or `-- recover` for a part). Files lie
//! under the target directory, so the disk is that of the build.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    missing_docs,
    reason = "a benchmark fails loudly and says what it found"
)]

#[path = "../tests/it/wal_hooks.rs"]
mod wal_hooks;

use std::fs::File as StdFile;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use criterion::measurement::WallTime;
use criterion::{
    BenchmarkGroup, BenchmarkId, Criterion, Throughput, criterion_group, criterion_main,
};
use futures::executor::block_on;
use synod_core::machine::Batch;
use synod_core::replicated_log::{Entries, Entry, LogRecord, Stamp};
use synod_core::{LogIndex, Storage};
use synod_node::wal::{Directory, Engine, File, OsDirectory, Wal, WalConfig};
use synod_testkit::storage::put_entries;
use tempfile::TempDir;

use crate::wal_hooks::{Hooked, Hooks};

/// A new directory is begun after this many bytes, so that a long run does not fill the disk.
const FULL: u64 = 1 << 30;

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

/// `count` records of one entry each: what followers of many small appends write.
fn records(next: &mut u64, count: usize, payload: &Bytes) -> Batch<LogRecord> {
    let mut batch = Batch::new();
    for _ in 0..count {
        let entry = Entry::command(payload.clone());
        batch.push(put_entries(*next, [entry]));
        *next += 1;
    }
    batch
}

/// The time that `iterations` writes take; making the batches is not counted.
fn append(iterations: u64, count: usize, payload: &Bytes, sync: bool) -> (Duration, u64, u64) {
    let mut total = Duration::ZERO;
    let (mut done, mut syncs, mut entries) = (0, 0, 0);
    while done < iterations {
        let path = directory();
        let (mut engine, _) = Engine::open(files(&path, sync), WalConfig::default()).unwrap();
        let mut next = 1;
        while done < iterations && engine.stats().bytes < FULL {
            let batch = records(&mut next, count, payload);
            let start = Instant::now();
            engine.write(batch).unwrap();
            total += start.elapsed();
            done += 1;
        }
        syncs += engine.stats().syncs;
        entries += next - 1;
    }
    (total, syncs, entries)
}

/// The same bytes through nothing but the system: written into a file that already has them, and
/// synced.
fn bare(iterations: u64, bytes: usize) -> Duration {
    let path = directory();
    let file = StdFile::create(path.path().join("bare")).unwrap();
    // As many places as it writes, within reason: the log writes no place twice either.
    let places = iterations.clamp(1, 64);
    let (buffer, region) = (vec![7; bytes], usize::try_from(places).unwrap() * bytes);
    write_all(&file, &vec![0; region], 0);
    file.sync_data().unwrap();
    let start = Instant::now();
    for turn in 0..iterations {
        let offset = usize::try_from(turn).unwrap() * bytes % region;
        write_all(&file, &buffer, offset as u64);
        file.sync_data().unwrap();
    }
    start.elapsed()
}

fn write_all(file: &StdFile, bytes: &[u8], offset: u64) {
    #[cfg(unix)]
    std::os::unix::fs::FileExt::write_all_at(file, bytes, offset).unwrap();
    #[cfg(windows)]
    assert_eq!(
        std::os::windows::fs::FileExt::seek_write(file, bytes, offset).unwrap(),
        bytes.len()
    );
}

/// Returns the bytes that such a batch occupies in the log.
fn encoded(count: usize, payload: usize) -> usize {
    count * (67 + payload)
}

fn group<'a>(of: &'a mut Criterion, name: &str, seconds: u64) -> BenchmarkGroup<'a, WallTime> {
    let mut group = of.benchmark_group(name);
    let time = Duration::from_secs(seconds);
    group.sample_size(10).measurement_time(time);
    group
}

fn appends(criterion: &mut Criterion) {
    for kind in ["sync", "memory", "bare"] {
        let mut group = group(criterion, &format!("append/{kind}"), 2);
        for count in [1, 64, 1024] {
            for size in [16, 256, 4096] {
                let payload = Bytes::from(vec![7; size]);
                let measure = |turns| match kind {
                    "bare" => bare(turns, encoded(count, size)),
                    _ => append(turns, count, &payload, kind == "sync").0,
                };
                group.throughput(Throughput::Elements(count as u64));
                let id = BenchmarkId::new(format!("{count}"), size);
                group.bench_function(id, |bencher| bencher.iter_custom(measure));
            }
        }
    }
}

/// Measures the log with its threads and one writer that waits for each write.
fn handle(criterion: &mut Criterion) {
    let mut group = group(criterion, "append/handle", 2);
    let payload = Bytes::from(vec![7; 256]);
    for count in [1, 64] {
        let path = directory();
        let (wal, _) = Wal::open(path.path(), WalConfig::default()).unwrap();
        let mut next = 1;
        group.throughput(Throughput::Elements(count as u64));
        group.bench_function(BenchmarkId::new(format!("{count}"), 256), |bencher| {
            bencher.iter_custom(|turns| {
                let start = Instant::now();
                for _ in 0..turns {
                    block_on(wal.write(records(&mut next, count, &payload))).unwrap();
                }
                start.elapsed()
            });
        });
    }
}

const ROUNDS: u64 = 10;
const TURNS: u64 = 40;

/// Prints a table of the costs of a sync and of the entries that share one.
fn syncs(_: &mut Criterion) {
    println!("\nbatch  payload   writes/s   bare/s   of bare   entries/sync");
    for count in [1, 64, 1024] {
        for size in [16, 256, 4096] {
            let payload = Bytes::from(vec![7; size]);
            let (mut time, mut alone) = (Duration::ZERO, Duration::ZERO);
            let (mut syncs, mut entries) = (0, 0);
            // In turns, so that whatever else the disk does hits both.
            for _ in 0..ROUNDS {
                let (part, synced, written) = append(TURNS, count, &payload, true);
                time += part;
                syncs += synced;
                entries += written;
                alone += bare(TURNS, encoded(count, size));
            }
            let rate = |time: Duration| (ROUNDS * TURNS) as f64 / time.as_secs_f64();
            println!(
                "{count:>5} {size:>8} {:>10.0} {:>8.0} {:>8.0}% {:>14.1}",
                rate(time),
                rate(alone),
                100.0 * alone.as_secs_f64() / time.as_secs_f64(),
                entries as f64 / syncs as f64,
            );
        }
    }
}

fn recover(criterion: &mut Criterion) {
    let mut group = group(criterion, "recover", 3);
    let payload = Bytes::from(vec![7; 64]);
    for (name, total) in [("100k", 100_000), ("1M", 1_000_000)] {
        for (shape, count) in [("records of 1", 1), ("records of 64", 64)] {
            let path = directory();
            let (mut engine, _) = Engine::open(files(&path, false), WalConfig::default()).unwrap();
            let mut next = 1;
            while next <= total {
                let mut batch = Batch::new();
                for _ in 0..256 {
                    let entries = (0..count).map(|_| Entry::command(payload.clone()));
                    let run = Entries::new(LogIndex(next), Stamp::of(1), entries);
                    next += run.len() as u64;
                    batch.push(LogRecord::Put(run));
                }
                engine.write(batch).unwrap();
            }
            drop(engine);
            group.throughput(Throughput::Elements(next - 1));
            group.bench_function(BenchmarkId::new(name, shape), |bencher| {
                bencher.iter(|| {
                    let (engine, report) =
                        Engine::open(files(&path, false), WalConfig::default()).unwrap();
                    assert!(report.repaired.is_none());
                    engine.restored().unwrap()
                });
            });
        }
    }
}

criterion_group!(benches, appends, handle, syncs, recover);
criterion_main!(benches);
