//! The caches, with `u64` keys and values. Each loop is compiled for its cache.

use std::hint::black_box;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use foldhash::fast::RandomState;
use schnellru::{ByLength, LruMap};
use synod_cache::{Builder, Cache, Instant, Local, LocalCache, LruCache, Policy};

const HOUR: Duration = Duration::from_hours(1);
pub(crate) const VALID: &str = "the settings are valid";

pub(crate) type Contender = (&'static str, Box<dyn Loops>);

pub(crate) trait Loops: Send {
    /// Returns the number of keys that were found with the right value.
    fn get(&mut self, keys: &[u64]) -> usize;
    fn insert(&mut self, keys: &[u64]);
    /// Returns a handle for another thread.
    fn share(&self) -> Option<Box<dyn Loops>>;
}

#[derive(Clone)]
struct Calls<T, G, I> {
    cache: T,
    get: G,
    insert: I,
    share: fn(&Self) -> Option<Box<dyn Loops>>,
}

impl<T: Send, G, I> Loops for Calls<T, G, I>
where
    G: Fn(&mut T, u64) -> Option<u64> + Send,
    I: Fn(&mut T, u64) + Send,
{
    fn get(&mut self, keys: &[u64]) -> usize {
        let is_hit = |key: &&u64| (self.get)(&mut self.cache, **key) == Some(**key);
        keys.iter().filter(is_hit).count()
    }

    fn insert(&mut self, keys: &[u64]) {
        keys.iter()
            .for_each(|key| (self.insert)(&mut self.cache, *key));
    }

    fn share(&self) -> Option<Box<dyn Loops>> {
        (self.share)(self)
    }
}

fn owned<T: Send + 'static>(
    cache: T,
    get: impl Fn(&mut T, u64) -> Option<u64> + Send + 'static,
    insert: impl Fn(&mut T, u64) + Send + 'static,
) -> Box<dyn Loops> {
    Box::new(Calls {
        cache,
        get,
        insert,
        share: |_| None,
    })
}

fn shared<T: Clone + Send + 'static>(
    cache: T,
    get: impl Fn(&mut T, u64) -> Option<u64> + Clone + Send + 'static,
    insert: impl Fn(&mut T, u64) + Clone + Send + 'static,
) -> Box<dyn Loops> {
    Box::new(Calls {
        cache,
        get,
        insert,
        share: |calls| Some(Box::new(calls.clone())),
    })
}

fn local(settings: Builder<u64, u64, Local>) -> Box<dyn Loops> {
    let now = black_box(Instant::START);
    owned(
        settings.build().expect(VALID),
        move |cache, key| cache.get(now, &key).copied(),
        move |cache, key| _ = cache.insert(now, key, key),
    )
}

fn quick(capacity: u64) -> Box<dyn Loops> {
    owned(
        quick_cache::unsync::Cache::new(capacity as usize),
        |cache, key| cache.get(&key).copied(),
        |cache, key| cache.insert(key, key),
    )
}

pub(crate) fn settings(capacity: u64) -> Vec<Contender> {
    let builder = || LocalCache::builder(capacity);
    let expiring = || builder().time_to_live(HOUR);
    let weighted = LocalCache::builder(capacity * 2).weigher(|_, _| 2);
    vec![
        ("synod", local(builder())),
        ("quick_cache", quick(capacity)),
        ("synod, weights", local(weighted)),
        ("synod, TTL", local(expiring())),
        ("synod, TTL, jitter", local(expiring().jitter_percent(10))),
        ("synod, time-to-idle", local(builder().time_to_idle(HOUR))),
    ]
}

pub(crate) fn plain(capacity: u64) -> Vec<Contender> {
    let builder = |policy| LocalCache::builder(capacity).policy(policy);
    let plain_lru = owned(
        LruCache::new(capacity),
        |cache, key| cache.get(&key).copied(),
        |cache, key| cache.insert(key, key),
    );
    let length = ByLength::new(capacity as u32);
    let size = NonZeroUsize::new(capacity as usize).expect(VALID);
    vec![
        ("synod, LRU", plain_lru),
        ("schnellru", schnellru(LruMap::new(length))),
        (
            "schnellru, foldhash",
            schnellru(LruMap::with_hasher(length, RandomState::default())),
        ),
        ("lru", lru(lru::LruCache::new(size))),
        ("lru, sparse", lru(lru::LruCache::sparse(size))),
        ("quick_cache", quick(capacity)),
        (
            "synod, LRU, TTL",
            local(builder(Policy::Lru).time_to_live(HOUR)),
        ),
        ("synod, FIFO", local(builder(Policy::Fifo))),
        ("synod, S3-FIFO", local(builder(Policy::S3Fifo))),
        ("synod, LFU", local(builder(Policy::Lfu))),
    ]
}

fn schnellru<S: std::hash::BuildHasher + Send + 'static>(
    cache: LruMap<u64, u64, ByLength, S>,
) -> Box<dyn Loops> {
    owned(
        cache,
        |cache, key| cache.get(&key).copied(),
        |cache, key| _ = cache.insert(key, key),
    )
}

fn lru(cache: lru::LruCache<u64, u64>) -> Box<dyn Loops> {
    owned(
        cache,
        |cache, key| cache.get(&key).copied(),
        |cache, key| _ = cache.put(key, key),
    )
}

/// `moka` would take most of the time of a run.
pub(crate) fn without_moka(capacity: u64) -> Vec<Contender> {
    let mut caches = concurrent(capacity);
    caches.retain(|(name, _)| !name.starts_with("moka"));
    caches
}

pub(crate) fn concurrent(capacity: u64) -> Vec<Contender> {
    let ours = |builder: Builder<u64, u64, synod_cache::Concurrent>| {
        shared(
            builder.build().expect(VALID),
            |cache, key| cache.get(&key),
            |cache, key| _ = cache.insert(key, key),
        )
    };
    let moka = |builder: moka::sync::CacheBuilder<u64, u64, moka::sync::Cache<u64, u64>>| {
        shared(
            builder.build_with_hasher(RandomState::default()),
            |cache, key| cache.get(&key),
            |cache, key| cache.insert(key, key),
        )
    };
    let quick = shared(
        Arc::new(quick_cache::sync::Cache::new(capacity as usize)),
        |cache, key| cache.get(&key),
        |cache, key| cache.insert(key, key),
    );
    let as_large = shared(
        Arc::new(quick_cache::sync::Cache::new(capacity as usize)),
        |cache, key| cache.get(&key).map(|[value, ..]: [u64; 4]| value),
        |cache, key| cache.insert(key, [key; 4]),
    );
    let lru = moka::policy::EvictionPolicy::lru();
    let moka_builder = || moka::sync::CacheBuilder::new(capacity);
    vec![
        ("synod", ours(Cache::builder(capacity))),
        (
            "synod, TTL",
            ours(Cache::builder(capacity).time_to_live(HOUR)),
        ),
        (
            "synod, LRU, TTL",
            ours(Cache::lru(capacity).time_to_live(HOUR)),
        ),
        ("quick_cache", quick),
        ("quick_cache, 64 bytes", as_large),
        ("moka", moka(moka_builder())),
        ("moka, LRU", moka(moka_builder().eviction_policy(lru))),
        ("moka, TTL", moka(moka_builder().time_to_live(HOUR))),
    ]
}
