//! Measures `synod-cache` beside other caches. README.md has the method.

mod contenders;
mod loads;
mod passes;
mod pauses;

use std::hint::black_box;
use std::process::ExitCode;
use std::thread;

use contenders::{Contender, Loops};
use synod_bench::{Bench, NoOptions, Recorder};
use synod_bench_adapters::{CPU, time};

#[derive(Clone, Copy, PartialEq)]
enum Work {
    /// Reads of present keys, in uniformly random order.
    Hits,
    /// Reads of absent keys.
    Misses,
    /// Insertions of new keys into the full cache.
    Evictions,
}

/// The name of a row, its work, and the threads that do it at once.
type Row = (&'static str, Work, usize);

fn main() -> ExitCode {
    synod_bench::main("cache", |bench, NoOptions {}| {
        let sizes = [(10_000, 9), (1_000_000, 3)];
        let (small, all) = (&sizes[..1], bench.pick(&sizes[..], &sizes[..1]));
        let rows = [
            ("get", Work::Hits, 1),
            ("insert", Work::Evictions, 1),
            ("get on two threads", Work::Hits, 2),
        ];
        let miss = ("miss", Work::Misses, 1);
        let table = bench.table("plain", "Caches with one owner");
        compare(bench, table, contenders::plain, &rows[..2], all);
        let table = bench.table("settings", "Settings of the default policy, with one owner");
        compare(
            bench,
            table,
            contenders::settings,
            &[rows[0], miss, rows[1]],
            small,
        );
        let table = bench.table("concurrent", "Caches that threads share");
        compare(bench, table, contenders::concurrent, &rows, all);
        let rows = [miss, ("insert on two threads", Work::Evictions, 2)];
        let table = bench.table("contention", "Misses, and writers that contend");
        compare(bench, table, contenders::without_moka, &rows, small);
        loads::compare(bench);
        passes::compare(bench);
        pauses::compare(bench);
        let table = bench.table("memory", "The heap that a full cache keeps for each entry");
        table.count("cache-memory", &[])
    })
}

fn compare(
    bench: &Bench,
    table: Recorder<'_>,
    group: fn(u64) -> Vec<Contender>,
    rows: &[Row],
    sizes: &[(u64, usize)],
) {
    let subjects = Vec::from_iter(group(100).into_iter().map(|(name, _)| name));
    // The keys of one measurement. Each pass has others.
    let count = bench.pick(1 << 17, 1 << 14);
    for &(entries, passes) in sizes {
        let present = Vec::from_iter((0..entries).map(scramble));
        for &(name, work, threads) in rows {
            // Shards fill unevenly, so a cache that must hold all keys has room to spare.
            let capacity = entries * if work == Work::Evictions { 1 } else { 2 };
            let case = format!("{name}, {entries} entries");
            for turn in table.turns(case, &subjects, bench.passes(passes, 3)) {
                // A new cache for each pass: the seed of a hasher and the place in memory each
                // change a time by a tenth or more.
                let (_, mut cache) = group(capacity).swap_remove(turn.index);
                cache.insert(&present);
                let keys = keys(work, entries, 2 * count, turn.pass);
                let (warm_up, keys) = keys.split_at(count);
                measure(&mut *cache, work, threads, warm_up);
                turn.record([(CPU, measure(&mut *cache, work, threads, keys))]);
            }
        }
    }
}

fn keys(work: Work, entries: u64, count: usize, pass: usize) -> Vec<u64> {
    let numbers = (0..count).map(|at| entries + (pass * count + at) as u64);
    Vec::from_iter(numbers.map(scramble).map(|random| match work {
        Work::Hits => scramble(random % entries),
        Work::Misses | Work::Evictions => random,
    }))
}

/// Returns the nanoseconds for one key.
fn measure(cache: &mut dyn Loops, work: Work, threads: usize, keys: &[u64]) -> f64 {
    let run = |cache: &mut dyn Loops, keys: &[u64]| {
        time(keys.len(), || match work {
            Work::Hits => assert_eq!(cache.get(keys), keys.len(), "each read must hit"),
            Work::Misses => assert_eq!(cache.get(keys), 0, "each read must miss"),
            Work::Evictions => cache.insert(black_box(keys)),
        })
    };
    let (own, rest) = keys.split_at(keys.len() / threads);
    thread::scope(|scope| {
        let others = Vec::from_iter(rest.chunks(own.len()).map(|keys| {
            let mut clone = cache.share().expect("concurrent caches are shared");
            scope.spawn(move || run(&mut *clone, keys))
        }));
        let own = run(cache, own);
        let others = others
            .into_iter()
            .map(|it| it.join().expect("no check fails"));
        (own + others.sum::<f64>()) / threads as f64
    })
}

/// A bijection that spreads consecutive numbers.
const fn scramble(number: u64) -> u64 {
    let number = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let number = (number ^ number >> 32).wrapping_mul(0xd6e8_feb8_6659_fd93);
    number ^ number >> 32
}
