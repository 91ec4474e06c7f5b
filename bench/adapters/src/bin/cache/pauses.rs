//! The longest insertion into a full cache with a time-to-idle, after hits on each entry.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use synod_bench::Bench;
use synod_bench_adapters::{CPU, time};
use synod_cache::{Cache, Instant, LocalCache, Policy, TimeSource};

use crate::contenders::VALID;
use crate::scramble;

const IDLE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
struct Size {
    entries: u64,
    hits: usize,
}

#[derive(Clone, Default)]
struct SetClock(Arc<AtomicU64>);

impl TimeSource for SetClock {
    fn read(&self) -> Instant {
        Instant::from_nanos(self.0.load(Relaxed))
    }
}

pub(crate) fn compare(bench: &Bench) {
    let table = bench.table("pauses", "The longest insertion with a time-to-idle");
    let subjects = [
        "synod, LRU",
        "synod, S3-FIFO",
        "synod, shared LRU",
        "synod, shared",
    ];
    for &entries in bench.pick(&[10_000, 100_000][..], &[10_000]) {
        // S3-FIFO gives an entry another round after two hits, and `quick_cache` after one.
        for (case, hits) in [("one hit", 1), ("two hits", 2)] {
            let size = Size { entries, hits };
            for turn in table.turns(
                format!("{entries} entries, {case}"),
                subjects,
                bench.passes(3, 1),
            ) {
                let run = || match turn.index {
                    0 => local(size, Policy::Lru),
                    1 => local(size, Policy::S3Fifo),
                    2 => shared(size, Cache::lru(entries)),
                    _ => shared(size, Cache::builder(entries)),
                };
                // The seed makes the runs equal, so the least time of a call is free of interrupts.
                let runs = [run(), run(), run()];
                let least = |call: usize| runs.iter().map(|run| run[call]).fold(f64::MAX, f64::min);
                turn.record([(CPU, (0..runs[0].len()).map(least).fold(0.0, f64::max))]);
            }
        }
    }
}

fn local(size: Size, policy: Policy) -> Vec<f64> {
    let settings = LocalCache::builder(size.entries).policy(policy);
    let mut cache = settings.time_to_idle(IDLE).seed(1).build().expect(VALID);
    insertions(size, |now, key| {
        if cache.get(now, &key).is_none() {
            _ = cache.insert(now, key, key);
        }
    })
}

fn shared(
    size: Size,
    settings: synod_cache::Builder<u64, u64, synod_cache::Concurrent>,
) -> Vec<f64> {
    let clock = SetClock::default();
    let settings = settings.clock(clock.clone()).time_to_idle(IDLE).seed(1);
    let cache = settings.build().expect(VALID);
    insertions(size, |now, key| {
        clock.0.store(now.as_nanos(), Relaxed);
        if cache.get(&key).is_none() {
            _ = cache.insert(key, key);
        }
    })
}

/// Returns the times of 1,000 insertions at the moment when each entry would have expired without
/// its hits. `touch` reads a key, and inserts it after a miss.
fn insertions(Size { entries, hits }: Size, mut touch: impl FnMut(Instant, u64)) -> Vec<f64> {
    // The hash tables reach their final size during these evictions. Then the keys expire.
    (2 * entries..6 * entries).for_each(|key| touch(Instant::START, key));
    let start = Instant::START + IDLE;
    let mut keys = Vec::from_iter(0..entries);
    keys.iter().for_each(|key| touch(start, *key));
    keys.sort_unstable_by_key(|key| scramble(*key));
    for (key, nanos) in keys.into_iter().zip(0..) {
        (0..hits).for_each(|_| touch(start + IDLE / 2 + Duration::from_nanos(nanos), key));
    }
    let insert = |key| time(1, || touch(start + IDLE, key));
    (entries..entries + 1000).map(insert).collect()
}
