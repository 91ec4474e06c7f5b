//! Appends to a storage, and a start from it.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::time::Instant;

use cpu_time::ProcessTime;
use synod_bench::{Bench, Metric, Result};
use synod_core::LogIndex;
use synod_core::io::LogStorage;
use synod_core::machine::Batch;
use synod_core::replicated_log::{Entries, Entry, LogLoad, LogLoaded, LogRecord, Stamp};

use crate::payload::{self, Digest};
use crate::{Open, attempt, directory, sides};

/// The bytes that the write-ahead log adds to a record of one entry.
const OVERHEAD: usize = 67;

/// So many writes, each of so many records, each of so many entries of `size` bytes.
#[derive(Clone, Copy)]
struct Work {
    writes: usize,
    records: usize,
    entries: usize,
    size: usize,
}

type Figures = [(Metric, f64); 2];

pub(crate) async fn compare(bench: &Bench, storages: &[(String, Open)]) -> Result {
    let subjects = [sides(storages), vec!["plain file".into()]].concat();
    let note = "The plain file shows the disk's limit: it only writes and syncs as many bytes. All entries \
        are read back, but only synod_core::conform checks that a storage syncs.";
    let table = bench.table("append", "Durable appends").note(note);
    for records in [1, 64, 1024] {
        for &size in bench.pick(&[16, 256, 4096][..], &[256]) {
            let writes = ((32 << 20) / (records * size)).min(bench.pick(100, 20));
            let work = Work {
                writes,
                records,
                entries: 1,
                size,
            };
            for turn in table.turns(
                format!("{records} × {size} B"),
                subjects.clone(),
                bench.passes(5, 3),
            ) {
                turn.record(match storages.get(turn.index) {
                    Some((_, open)) => attempt(&subjects[turn.index], pass(open, work)).await?.0,
                    None => plain(work).await?,
                });
            }
        }
    }
    drop(table);

    let writes = bench.pick(16, 1);
    let title = format!("A start from {} entries of 64 B", writes * 16_384);
    let table = bench.table("start", title);
    for entries in [1, 64] {
        let work = Work {
            writes,
            records: 16_384 / entries,
            entries,
            size: 64,
        };
        for turn in table.turns(
            format!("records of {entries}"),
            sides(storages),
            bench.passes(3, 2),
        ) {
            let (_, start_ms) =
                attempt(&subjects[turn.index], pass(&storages[turn.index].1, work)).await?;
            turn.record([(Metric::lower("start, ms"), start_ms)]);
        }
    }
    Ok(())
}

/// Returns the figures of the writes, and the milliseconds of a start after them.
async fn pass(open: &Open, work: Work) -> Result<(Figures, f64)> {
    let mut commands = payload::commands(work.size).map(Entry::command);
    let mut last = 0;
    let mut batches = Vec::from_iter((0..work.writes).map(|_| Batch::new()));
    for batch in &mut batches {
        for _ in 0..work.records {
            let entries = commands.by_ref().take(work.entries);
            batch.push(LogRecord::Put(Entries::new(
                LogIndex(last + 1),
                Stamp::of(1),
                entries,
            )));
            last += work.entries as u64;
        }
    }

    let directory = directory()?;
    let storage = open(directory.path()).await?;
    storage.restore().await?;
    let figures = time(batches, async |batch| Ok(storage.write(batch).await?)).await?;
    drop(storage);

    let start = Instant::now();
    let storage = open(directory.path()).await?;
    let restored = storage.restore().await?;
    let start_ms = start.elapsed().as_secs_f64() * 1e3;

    if digest(&*storage, restored.last()).await? != Digest::expected(last, work.size) {
        return Err(format!(
            "after a restart, it does not return the {last} entries that were written"
        )
        .into());
    }
    Ok((figures, start_ms))
}

async fn digest(storage: &dyn LogStorage, through: LogIndex) -> Result<Digest> {
    let mut digest = Digest::default();
    while digest.count < through.0 {
        let after = LogIndex(digest.count);
        let load = LogLoad::Entries {
            after,
            through,
            max_bytes: 1 << 20,
        };
        if let Some(LogLoaded::Entries { runs, .. }) = storage.load(load).await? {
            runs.iter()
                .flat_map(Entries::as_slice)
                .for_each(|entry| digest.add(&entry.payload));
        }
        if digest.count == after.0 {
            break;
        }
    }
    Ok(digest)
}

/// Writes into a file that has its length already, so that a sync needs no metadata.
async fn plain(work: Work) -> Result<Figures> {
    let directory = directory()?;
    let file = File::create(directory.path().join("plain"))?;
    let bytes = vec![7; work.records * (OVERHEAD + work.size)];
    file.write_all_at(&vec![0; work.writes * bytes.len()], 0)?;
    file.sync_all()?;

    let write = async |at: usize| {
        file.write_all_at(&bytes, (at * bytes.len()) as u64)?;
        Ok(file.sync_data()?)
    };
    time((0..work.writes).collect(), write).await
}

async fn time<T>(items: Vec<T>, write: impl AsyncFn(T) -> Result) -> Result<Figures> {
    let count = items.len() as f64;
    let (wall, cpu) = (Instant::now(), ProcessTime::now());
    for item in items {
        write(item).await?;
    }
    Ok([
        (
            Metric::higher("writes/s"),
            count / wall.elapsed().as_secs_f64(),
        ),
        (
            Metric::lower("CPU µs"),
            cpu.elapsed().as_secs_f64() * 1e6 / count,
        ),
    ])
}
