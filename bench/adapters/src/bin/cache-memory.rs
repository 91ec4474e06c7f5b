//! Prints the bytes that each cache keeps for an entry, for the program `cache`. The counting
//! allocator would distort the times of that program.

use std::alloc::System;

use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use synod_cache::{Cache, Instant, LocalCache, LruCache};

#[global_allocator]
static HEAP: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

fn main() {
    const VALID: &str = "the settings are valid";
    for size in [10_000, 100_000] {
        let capacity = size as u64;
        let (plain, lru, shared) = ("one owner", "one owner, LRU", "shared");
        let ours = || LocalCache::builder(capacity).build().expect(VALID);
        weigh(plain, "synod", size, ours, |cache, key| {
            _ = cache.insert(Instant::START, key, 0_u64);
        });
        let quick = || quick_cache::unsync::Cache::new(size);
        weigh(plain, "quick_cache", size, quick, |cache, key| {
            cache.insert(key, 0_u64)
        });
        let numbers = "one owner, numbers";
        let ours = || LocalCache::builder(capacity).build().expect(VALID);
        weigh(numbers, "synod", size, ours, |cache, [key, ..]| {
            _ = cache.insert(Instant::START, key, 0_u64);
        });
        let quick = || quick_cache::unsync::Cache::new(size);
        weigh(numbers, "quick_cache", size, quick, |cache, [key, ..]| {
            cache.insert(key, 0_u64)
        });
        let ours = || LruCache::new(capacity);
        weigh(lru, "synod", size, ours, |cache, key| {
            cache.insert(key, 0_u64)
        });
        let peer = || schnellru::LruMap::new(schnellru::ByLength::new(size as u32));
        weigh(lru, "schnellru", size, peer, |cache, key| {
            _ = cache.insert(key, 0_u64)
        });
        let ours = || Cache::builder(capacity).build().expect(VALID);
        weigh(shared, "synod", size, ours, |cache, key| {
            _ = cache.insert(key, 0_u64)
        });
        let quick = || quick_cache::sync::Cache::new(size);
        weigh(shared, "quick_cache", size, quick, |cache, key| {
            cache.insert(key, 0_u64)
        });
    }
}

/// Inserts ten times as many keys as fit. A key is as large as a `String` without its text.
fn weigh<T>(
    case: &str,
    subject: &str,
    size: usize,
    create: impl Fn() -> T,
    insert: impl Fn(&mut T, [usize; 3]),
) {
    let region = Region::new(HEAP);
    let mut cache = create();
    (0..10 * size).for_each(|key| insert(&mut cache, [key; 3]));
    let change = region.change();
    let bytes = (change.bytes_allocated - change.bytes_deallocated) / size;
    println!("{case}, {size} entries\t{subject}\tbytes\t{bytes}");
}
