//! Calls that visit each entry, with text keys and default settings.

use std::hint::black_box;

use synod_bench::Bench;
use synod_bench_adapters::{CPU, time};
use synod_cache::{Cache, Instant, LocalCache};

use crate::contenders::VALID;

const ENTRIES: usize = 10_000;
const NOW: Instant = Instant::START;

pub(crate) fn compare(bench: &Bench) {
    let table = bench.table("passes", "Passes over all entries, for each entry");
    let subjects = ["synod", "quick_cache"];
    let entries = || (0..ENTRIES as u64).map(|number| (format!("user:{number}"), number));
    // The group has one entry in a hundred.
    let is_in_group = |_: &String, value: &u64| value.is_multiple_of(100);
    let is_kept = |key: &String, value: &u64| !is_in_group(key, value);
    let calls = ["iter", "invalidate_if", "invalidate_all"].into_iter();
    // A cache that threads can share is compared only with another such cache.
    let cases = calls.enumerate().flat_map(|(call, name)| {
        [
            (call, false, name.into()),
            (call, true, format!("{name}, shared")),
        ]
    });
    for (call, is_shared, case) in cases {
        for turn in table.turns(case, subjects, bench.passes(9, 3)) {
            let nanos = match (is_shared, turn.index) {
                (false, 0) => {
                    let mut cache = LocalCache::builder(2 * ENTRIES as u64)
                        .build()
                        .expect(VALID);
                    entries().for_each(|(key, value)| _ = cache.insert(NOW, key, value));
                    time(ENTRIES, || match call {
                        0 => visit(cache.iter(NOW)),
                        1 => cache.invalidate_if(is_in_group),
                        _ => cache.invalidate_all(),
                    })
                }
                (false, _) => {
                    let mut cache = quick_cache::unsync::Cache::new(2 * ENTRIES);
                    entries().for_each(|(key, value)| cache.insert(key, value));
                    time(ENTRIES, || match call {
                        0 => visit(cache.iter()),
                        1 => cache.retain(is_kept),
                        _ => cache.clear(),
                    })
                }
                (true, 0) => {
                    let cache = Cache::builder(2 * ENTRIES as u64).build().expect(VALID);
                    entries().for_each(|(key, value)| _ = cache.insert(key, value));
                    time(ENTRIES, || match call {
                        0 => visit(cache.iter()),
                        1 => cache.invalidate_if(is_in_group),
                        _ => {
                            cache.invalidate_all();
                            // The shards drop their entries at their next change, such as this one.
                            cache.remove_expired();
                        }
                    })
                }
                (true, _) => {
                    let cache = quick_cache::sync::Cache::new(2 * ENTRIES);
                    entries().for_each(|(key, value)| cache.insert(key, value));
                    time(ENTRIES, || match call {
                        0 => visit(cache.iter()),
                        1 => cache.retain(is_kept),
                        _ => cache.clear(),
                    })
                }
            };
            turn.record([(CPU, nanos)]);
        }
    }
}

fn visit(entries: impl Iterator) {
    assert_eq!(entries.map(black_box).count(), ENTRIES);
}
