//! The state that all clones of a cache share, and its operations that do not wait.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::any::type_name;
use core::borrow::Borrow;
use core::hash::Hash;
use core::sync::atomic::Ordering::{Relaxed, SeqCst};
use core::sync::atomic::{AtomicU64, AtomicUsize};
use core::time::Duration;
use std::sync::{MutexGuard, PoisonError};

use synod_monitor::Task;
use synod_time::{Backoff, Instant, TimeSource};

use super::counters::{Counter, Counters};
use super::flights::Flights;
use super::hashed::{Hashed, Probe};
use super::settings::Concurrent;
use super::shard::{Entries, Entry, Found, Removed, Shard, Times};
use crate::error::TooHeavy;
use crate::hasher::KeyHasher;
use crate::planted::planted;
use crate::rules::Rules;
use crate::stats::Cause;

/// No lock is held across an await, or while the loader or a function of the [`Rules`] runs.
pub(super) struct State<K, V, C> {
    pub(super) rules: Rules<K, V>,
    pub(super) settings: Concurrent,
    pub(super) clock: C,
    pub(super) hasher: KeyHasher,
    pub(super) shards: Box<[Shard<K, V>]>,
    /// The number of calls of `invalidate_all`.
    pub(super) generation: AtomicU64,
    max_weight: u64,
    pub(super) refreshes: Option<Task>,
    pub(super) loads: Loads,
    pub(super) counters: Counters,
}

/// Each load writes these numbers, so they are apart from the fields that hits read.
#[derive(Default)]
#[repr(align(128))]
pub(super) struct Loads {
    pub(super) begun: AtomicU64,
    pub(super) running: AtomicUsize,
}

impl<K: Hash + Eq + Clone, V: Clone, C: TimeSource> State<K, V, C> {
    pub(super) fn new(rules: Rules<K, V>, settings: Concurrent, clock: C) -> Self {
        let shards = settings.shards(&rules);
        let share = rules.capacity / shards as u64;
        let refreshes = |_| Task::start("cache_refresh", type_name::<V>());
        Self {
            hasher: KeyHasher::new(rules.seed),
            shards: Box::from_iter((0..shards).map(|_| Shard::new(share))),
            // `quick_cache` silently refuses an entry above 97 % of a shard.
            max_weight: (share - share.div_ceil(10)).max(1),
            generation: AtomicU64::new(0),
            refreshes: settings.refresh_after.map(refreshes),
            loads: Loads::default(),
            counters: Counters::default(),
            rules,
            settings,
            clock,
        }
    }

    #[inline]
    pub(super) fn shard(&self, hash: u64) -> &Shard<K, V> {
        // The table of the flights uses the lowest and the highest bits.
        &self.shards[(hash >> 32) as usize & (self.shards.len() - 1)]
    }

    /// Returns the entries of a shard, unless `invalidate_all` has ended them.
    #[inline]
    pub(super) fn entries<'a>(&self, shard: &'a Shard<K, V>) -> Option<&'a Entries<K, V>> {
        (shard.generation.load(SeqCst) == self.generation.load(SeqCst)).then_some(&shard.entries)
    }

    /// Locks a shard. The first caller after `invalidate_all` empties the shard.
    #[inline]
    pub(super) fn lock<'a>(&self, shard: &'a Shard<K, V>) -> MutexGuard<'a, Flights<K, V>> {
        let mut flights = shard.flights.lock().unwrap_or_else(PoisonError::into_inner);
        let generation = self.generation.load(SeqCst);
        if shard.generation.load(SeqCst) != generation {
            if !planted!(GenerationKeepsLoads) {
                *flights = Flights::new();
            }
            shard.entries.clear();
            // Hits take no lock, so this must come last.
            shard.generation.store(generation, SeqCst);
        }
        flights
    }

    /// Returns a live entry, and counts a hit or a miss.
    #[inline]
    pub(super) fn lookup<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<Found<V>>
    where
        K: Borrow<Q>,
    {
        let hash = self.hasher.even_hash(key);
        let shard = self.shard(hash);
        let entries = self.entries(shard);
        let Some(entry) = entries.and_then(|entries| entries.get(&Probe { hash, key })) else {
            self.counters.add(Counter::Misses);
            return None;
        };
        let mut now = Instant::START;
        if let Some(times) = &entry.times {
            now = self.clock.read();
            if entry.is_expired(now) {
                self.counters.add(Counter::Misses);
                // Another thread may have replaced the entry.
                self.notify(shard.remove_if(hash, key, |entry| entry.is_expired(now)));
                return None;
            }
            if let (Some(at), Some(idle)) = (&times.idle_at, self.rules.time_to_idle) {
                at.fetch_max((now + idle).as_nanos(), Relaxed);
            }
        }
        let found = entry.found(now);
        self.counters.add(Counter::Hits);
        if found.is_stale {
            self.counters.add(Counter::StaleHits);
        }
        Some(found)
    }

    /// Stores a value. `time` overrides the time-to-live of the rules.
    pub(super) fn insert(&self, key: K, value: V, time: Option<Duration>) -> Result<(), TooHeavy> {
        let hash = self.hasher.even_hash(&key);
        let lifetime = time.or_else(|| self.rules.lifetime(hash, &key, &value));
        let born = lifetime.map(|lifetime| (self.clock.read(), lifetime));
        let entry = self.prepare(hash, &key, value, born);
        let result = entry.as_ref().map(drop).map_err(|error| *error);
        let shard = self.shard(hash);
        let mut flights = self.lock(shard);
        if !planted!(InsertionKeepsLoad) {
            flights.revoke(hash, &key);
        }
        let mut removed = Removed::default();
        shard.put(hash, key, entry.ok().flatten(), &mut removed);
        drop(flights);
        self.notify_put(removed);
        result
    }

    /// Postpones the next refresh of a key after a failed one. The caller has locked its shard.
    pub(super) fn back_off(&self, hash: u64, key: K) {
        if let Some(age) = self.settings.refresh_after {
            let (key, backoff) = (Hashed { hash, key }, Backoff::new(age / 64, age));
            self.shard(hash).back_off(self.clock.read(), key, backoff);
        }
    }

    /// Returns the entry for a value, or `None` if it has expired already. `born` is its beginning and its time-to-live.
    #[inline]
    pub(super) fn prepare(
        &self,
        hash: u64,
        key: &K,
        value: V,
        born: Option<(Instant, Duration)>,
    ) -> Result<Option<Entry<V>>, TooHeavy> {
        let weight = self.rules.weigh(key, &value, self.max_weight);
        let weight = weight.inspect_err(|_| self.counters.add(Counter::Rejections))?;
        let mut entry = Entry {
            value,
            weight,
            times: None,
        };
        if born.is_none() && self.rules.time_to_idle.is_none() {
            return Ok(Some(entry));
        }
        let now = self.clock.read();
        let stale = born.zip(self.settings.refresh_after);
        let idle_at = self.rules.time_to_idle.map(|idle| now + idle);
        entry.times = Some(Times {
            refresh_at: stale.map_or(Instant::NEVER, |((at, _), age)| {
                at + self.rules.jitter(hash, age)
            }),
            failed_refreshes: 0,
            expires: born.map_or(Instant::NEVER, |(at, lifetime)| at + lifetime),
            idle_at: idle_at.map(|at| Arc::new(at.as_nanos().into())),
        });
        Ok((!entry.is_expired(now)).then_some(entry))
    }

    /// Passes the entries that `Shard::put` has removed to [`notify`](Self::notify).
    #[inline]
    pub(super) fn notify_put(&self, mut removed: Removed<K, V>) {
        if removed.earlier.is_empty() {
            self.notify(removed.last);
        } else {
            removed.earlier.extend(removed.last);
            self.notify(removed.earlier);
        }
    }

    /// Counts removed entries, and passes them to the listener. The caller holds no lock.
    #[inline]
    pub(super) fn notify<R>(&self, mut removed: R)
    where
        R: IntoIterator<Item = (K, Entry<V>, Cause)>,
        for<'a> &'a mut R: IntoIterator<Item = &'a mut (K, Entry<V>, Cause)>,
    {
        for (_, entry, cause) in &mut removed {
            if entry.times.is_some() && entry.is_expired(self.clock.read()) {
                *cause = Cause::Expired;
            }
            match cause {
                Cause::Evicted => self.counters.add(Counter::Evictions),
                Cause::Expired => self.counters.add(Counter::Expirations),
                Cause::Replaced | Cause::Invalidated => {}
            }
        }
        let removed = removed.into_iter();
        self.rules
            .notify(removed.map(|(key, entry, cause)| (key, entry.value, cause)));
    }
}
