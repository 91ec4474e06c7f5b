//! The entries and flights of some keys. No function of the user's settings runs in here.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::mem::replace;
use core::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::Mutex;

use foldhash::fast::FixedState;
use quick_cache::sync::Cache;
use quick_cache::{Lifecycle, OptionsBuilder, Weighter};
use synod_time::{Backoff, Instant};

use super::flights::Flights;
use super::hashed::{Hashed, Probe};
use crate::stats::Cause;

/// A value, and whether it is due for a refresh.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Found<V> {
    /// The value.
    pub value: V,
    /// Whether the entry is older than `refresh_after`. It is still within its time-to-live.
    pub is_stale: bool,
}

#[derive(Clone)]
pub(super) struct Entry<V> {
    pub(super) value: V,
    pub(super) weight: u64,
    /// `None` if the entry never expires, so that a hit needs no clock.
    pub(super) times: Option<Times>,
}

#[derive(Clone)]
pub(super) struct Times {
    /// The earliest time for the next refresh.
    pub(super) refresh_at: Instant,
    pub(super) failed_refreshes: u32,
    pub(super) expires: Instant,
    /// The end of the time-to-idle in nanoseconds. A hit has only a clone of the entry, and moves
    /// the end through it.
    pub(super) idle_at: Option<Arc<AtomicU64>>,
}

impl<V> Entry<V> {
    #[inline]
    pub(super) fn is_expired(&self, now: Instant) -> bool {
        self.times.as_ref().is_some_and(|times| {
            let is_idle = |at: &Arc<AtomicU64>| now.as_nanos() >= at.load(Relaxed);
            now >= times.expires || times.idle_at.as_ref().is_some_and(is_idle)
        })
    }

    /// Returns whether the entry is stale, and not in the pause after a failed refresh.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        matches!(&self.times, Some(times) if now >= times.refresh_at)
    }

    #[inline]
    pub(super) fn found(self, now: Instant) -> Found<V> {
        let is_stale = |times: Times| times.failed_refreshes > 0 || now >= times.refresh_at;
        Found {
            is_stale: self.times.is_some_and(is_stale),
            value: self.value,
        }
    }
}

/// The entries that one insertion has removed. It allocates only for a second entry.
pub(super) struct Removed<K, V> {
    pub(super) earlier: Vec<(K, Entry<V>, Cause)>,
    pub(super) last: Option<(K, Entry<V>, Cause)>,
    next_cause: Cause,
}

impl<K, V> Default for Removed<K, V> {
    fn default() -> Self {
        Self {
            earlier: Vec::new(),
            last: None,
            next_cause: Cause::Replaced,
        }
    }
}

pub(super) type Entries<K, V> = Cache<Hashed<K>, Entry<V>, Hooks, FixedState, Hooks>;

pub(super) struct Shard<K, V> {
    pub(super) entries: Entries<K, V>,
    /// The generation of all entries and flights. They count only while the cache has it, too.
    pub(super) generation: AtomicU64,
    /// This lock also orders the insertions and invalidations, so that a load checks its flight and
    /// stores its value in one step. Take it by `State::lock`.
    pub(super) flights: Mutex<Flights<K, V>>,
}

impl<K: Eq + Clone, V: Clone> Shard<K, V> {
    pub(super) fn new(capacity: u64) -> Self {
        let mut options = OptionsBuilder::new();
        let options = options.shards(1).weight_capacity(capacity).build();
        let options = options.expect("the capacity is set");
        Self {
            entries: Cache::with_options(options, Hooks, FixedState::default(), Hooks),
            generation: AtomicU64::new(0),
            flights: Mutex::new(Flights::new()),
        }
    }

    /// Stores an entry. Without one, it removes the earlier value, which must not be served after a
    /// later one was seen. The caller holds the lock of the flights.
    #[inline]
    pub(super) fn put(
        &self,
        hash: u64,
        key: K,
        entry: Option<Entry<V>>,
        removed: &mut Removed<K, V>,
    ) {
        let entries = &self.entries;
        match entry {
            Some(entry) => entries.insert_with_lifecycle(Hashed { hash, key }, entry, removed),
            None => removed.last = self.remove_if(hash, &key, |_| true),
        }
    }

    /// Delays the next refresh of an entry. The caller holds the lock of the flights.
    pub(super) fn back_off(&self, now: Instant, key: Hashed<K>, backoff: Backoff) {
        if let Some(mut entry) = self.entries.peek(&key)
            && let Some(times) = &mut entry.times
        {
            times.refresh_at = now + backoff.delay(times.failed_refreshes, key.hash);
            times.failed_refreshes = times.failed_refreshes.saturating_add(1);
            _ = self.entries.replace(key, entry, true);
        }
    }

    /// Removes an entry that meets a condition. `State::notify` sets the cause if it has expired.
    pub(super) fn remove_if<Q: Eq + ?Sized>(
        &self,
        hash: u64,
        key: &Q,
        condition: impl FnOnce(&Entry<V>) -> bool,
    ) -> Option<(K, Entry<V>, Cause)>
    where
        K: Borrow<Q>,
    {
        let (hashed, entry) = self.entries.remove_if(&Probe { hash, key }, condition)?;
        Some((hashed.key, entry, Cause::Invalidated))
    }
}

#[derive(Clone)]
pub(super) struct Hooks;

impl<K, V> Weighter<K, Entry<V>> for Hooks {
    fn weight(&self, _: &K, entry: &Entry<V>) -> u64 {
        entry.weight
    }
}

impl<K, V> Lifecycle<Hashed<K>, Entry<V>> for Hooks {
    type RequestState = Removed<K, V>;

    // `quick_cache` calls this hook before each eviction, and not before a replacement.
    fn before_evict(&self, removed: &mut Removed<K, V>, _: &Hashed<K>, _: &mut Entry<V>) {
        removed.next_cause = Cause::Evicted;
    }

    #[inline]
    fn on_evict(&self, removed: &mut Removed<K, V>, hashed: Hashed<K>, entry: Entry<V>) {
        let cause = replace(&mut removed.next_cause, Cause::Replaced);
        if let Some(earlier) = removed.last.replace((hashed.key, entry, cause)) {
            removed.earlier.push(earlier);
        }
    }
}
