//! The heap of the caches. The allocator counts for the whole process, so this program has one thread.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::alloc::System;
use std::time::Duration;

use futures::FutureExt as _;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use synod_cache::{Cache, Instant, LocalCache, Policy};

#[global_allocator]
static HEAP: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

fn main() {
    a_load_without_waiters_allocates_nothing();
    the_default_policy_keeps_its_bookkeeping_small(0_u64, 165);
    the_default_policy_keeps_its_bookkeeping_small([0_u64; 3], 110);
    for policy in [Policy::Fifo, Policy::Lru, Policy::Lfu, Policy::S3Fifo] {
        a_smaller_capacity_frees_memory(policy, 0_u64);
        a_smaller_capacity_frees_memory(policy, [0_u64; 3]);
    }
}

fn a_load_without_waiters_allocates_nothing() {
    let cache = Cache::builder(10).seed(1).build().unwrap();
    let load = |key: u64| {
        let loaded = cache.get_or_load(key, async |key| Ok::<_, ()>(key));
        assert_eq!(loaded.now_or_never(), Some(Ok(key)));
        cache.invalidate(&key);
        assert_eq!(cache.get_or_load_blocking(key, Ok::<_, ()>), Ok(key));
        cache.invalidate(&key);
    };
    load(0);
    let region = Region::new(HEAP);
    (1..100).for_each(load);
    assert_eq!(region.change().allocations, 0);
}

fn the_default_policy_keeps_its_bookkeeping_small<V: Copy>(value: V, limit: usize) {
    let region = Region::new(HEAP);
    let mut cache = LocalCache::builder(5000).seed(1).build().unwrap();
    (0..50_000_u64).for_each(|key| cache.insert(Instant::START, key, value).unwrap());
    let change = region.change();
    let bytes = (change.bytes_allocated - change.bytes_deallocated) / cache.len();
    assert!(bytes <= limit, "{bytes} bytes for each entry");
}

fn a_smaller_capacity_frees_memory<V: Copy>(policy: Policy, value: V) {
    let (region, now) = (Region::new(HEAP), Instant::START);
    let builder = LocalCache::builder(5000).policy(policy).seed(1);
    let builder = builder.time_to_idle(Duration::from_secs(9));
    let mut cache = builder.weigher(|key, _| 1 + key % 2).build().unwrap();
    for key in 0..10_000_u64 {
        let time = Duration::from_secs(1 + key % 7);
        cache.insert_for(now, key, value, time).unwrap();
    }
    cache.set_capacity(now, 4).unwrap();
    let change = region.change();
    let bytes = change.bytes_allocated - change.bytes_deallocated;
    assert!(bytes <= 4096, "{policy:?} keeps {bytes} bytes");
}
