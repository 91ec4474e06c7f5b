//! The entries and flights of some keys. No function of the user's settings runs in here.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::mem::{replace, take};
use std::sync::{Mutex, PoisonError};

use quick_cache::unsync::Cache;
use quick_cache::{Lifecycle, Weighter};
use synod_time::{Instant, TimeSource};

use super::entry::{Entry, Prepared};
use super::flights::Flights;
use super::hashed::{Hashed, Nth, Prehashed, Probe, WithHash};
use super::orders::Orders;
use crate::local::{Slot, Tickets};
use crate::planted::planted;
use crate::stats::Cause;

/// The most timers that one insertion postpones. This bounds its time after many hits, and a pass
/// over all timers still ends before the insertions have replaced a thirtieth of the entries.
const MAX_POSTPONED: usize = 32;

pub(super) type Entries<K, V> = Cache<Hashed<K>, Entry<V>, Weights, Prehashed, Hooks<K, V>>;

/// A part of the cache under one lock, so that a load checks its flight and stores its value in one
/// step. Take the lock by `State::read` or `State::write`.
#[repr(align(128))] // Each call writes to the lock, which must share no cache line with another.
pub(super) struct Shard<K, V> {
    pub(super) entries: Entries<K, V>,
    pub(super) orders: Orders,
    capacity: u64,
    /// The part of the capacity that the roundings of `set_capacity` may have cost the hot entries.
    rounding: f32,
    hooks: Hooks<K, V>,
    pub(super) flights: Flights<K, V>,
    /// The tickets of running updates. A new value of the key ends them.
    pub(super) updates: Tickets,
    /// The generation of all entries and flights. They count only while the cache has it, too.
    pub(super) generation: u64,
}

impl<K: Eq + Clone, V> Shard<K, V> {
    pub(super) fn new(capacity: u64, is_lru: bool) -> Self {
        // With LRU, `trim` chooses the victims, so `quick_cache` must never be full.
        let room = if is_lru { u64::MAX } else { capacity };
        let hooks = Hooks(Arc::default());
        Self {
            entries: hooks.entries(room),
            orders: Orders::new(is_lru),
            capacity,
            rounding: 0.0,
            hooks,
            flights: Flights::new(),
            updates: Tickets::default(),
            generation: 0,
        }
    }

    /// Begins a generation, and returns the earlier entries and their orders. Drop them outside of
    /// the lock, since that takes long.
    #[cold]
    pub(super) fn renew(&mut self, generation: u64) -> (Entries<K, V>, Orders) {
        let empty = Self::new(self.capacity, self.orders.is_lru());
        if !planted!(GenerationKeepsLoads) {
            self.flights.revoke_all();
        }
        self.generation = generation;
        self.hooks = empty.hooks;
        let orders = replace(&mut self.orders, empty.orders);
        (replace(&mut self.entries, empty.entries), orders)
    }

    /// Changes the capacity, and evicts entries until the others fit.
    pub(super) fn set_capacity(&mut self, capacity: u64, removed: &mut Removed<K, V>) {
        let earlier = replace(&mut self.capacity, capacity);
        if self.orders.is_lru() || capacity == earlier {
            return self.trim(removed);
        }
        self.entries.set_capacity(capacity);
        // `quick_cache` derives its share for hot entries from the earlier one, rounded down. After
        // small capacities or many changes, it would refuse entries that fit, and hit less often.
        self.rounding += 1.0 / earlier.min(capacity) as f32;
        if self.rounding > 0.02 {
            let mut fresh = self.hooks.entries(capacity);
            (self.entries.drain()).for_each(|(key, entry)| fresh.insert(key, entry));
            (self.entries, self.rounding) = (fresh, 0.0);
        }
        let evicted = take(&mut *self.hooks.0.lock().unwrap_or_else(PoisonError::into_inner));
        for (key, mut entry) in evicted {
            self.orders.remove(&mut entry);
            removed.push(key, entry, Cause::Evicted);
        }
    }

    /// Returns an entry, with no effect on the policy.
    pub(super) fn peek(&self, hash: u64, key: &K) -> Option<&Entry<V>> {
        self.entries.peek(&Probe { hash, key })
    }

    /// Stores an entry. Without one, it removes the earlier value, which must not be served after a
    /// later one was seen.
    #[inline]
    pub(super) fn put(
        &mut self,
        hash: u64,
        key: K,
        entry: Option<Prepared<V>>,
        clock: &impl TimeSource,
        removed: &mut Removed<K, V>,
    ) {
        self.updates.revoke(hash);
        let Some(Prepared { mut entry, now }) = entry else {
            removed.last = self.remove_if(hash, &key, |_| true);
            return;
        };
        removed.now = now;
        if self.orders.are_unused() && !self.orders.apply_to(&entry) {
            return (self.entries).insert_with_lifecycle(Hashed { hash, key }, entry, removed);
        }
        if let Some((first_end, _)) = self.orders.timers.first() {
            let now = *removed.now.get_or_insert_with(|| clock.read());
            if now >= first_end {
                self.reclaim(now, entry.weight(), removed);
            }
        }
        self.orders.add(hash, &mut entry);
        (self.entries).insert_with_lifecycle(Hashed { hash, key }, entry, removed);
        for (_, entry, _) in removed.earlier.iter_mut().chain(&mut removed.last) {
            self.orders.remove(entry);
        }
        if self.orders.is_lru() {
            self.trim(removed);
        }
    }

    /// Removes one expired entry, and more until there is room for `weight`. The policy would keep
    /// those that had hits, and evict new entries instead.
    fn reclaim(&mut self, now: Instant, weight: u64, removed: &mut Removed<K, V>) {
        let mut postponed = 0;
        while postponed < MAX_POSTPONED
            && let Some((_, slot)) = self.orders.timers.first().filter(|(end, _)| now >= *end)
        {
            let (probe, entry) = self.find(slot);
            if entry.is_expired(now) {
                self.remove(&probe, Cause::Expired, removed);
                if self.entries.weight() + weight <= self.capacity {
                    return;
                }
            } else {
                self.orders.timers.postpone(slot, entry.end());
                postponed += 1;
            }
        }
    }

    /// Evicts the least recently used entries of an LRU cache until the others fit.
    fn trim(&mut self, removed: &mut Removed<K, V>) {
        while self.entries.weight() > self.capacity
            && let Some(slot) = self.orders.oldest()
        {
            self.remove(&self.find(slot).0, Cause::Evicted, removed);
        }
    }

    /// Returns the entry in a slot, and a probe for it.
    fn find(&self, slot: Slot) -> (Nth, &Entry<V>) {
        let hash = self.orders.hash(slot);
        let with_hash = (0..).map_while(|nth| self.entries.peek(&Nth::new(hash, nth)));
        let found = with_hash
            .enumerate()
            .find(|(_, it)| it.slot() == Some(slot));
        let (nth, entry) = found.expect("each slot in an order belongs to an entry");
        (Nth::new(hash, nth), entry)
    }

    fn remove(&mut self, probe: &Nth, cause: Cause, removed: &mut Removed<K, V>) {
        let (hashed, mut entry) = self.entries.remove(probe).expect("`find` has seen it");
        self.orders.remove(&mut entry);
        removed.push(hashed.key, entry, cause);
    }

    /// Removes an entry that meets a condition. `State::notify` sets the cause if it has expired.
    pub(super) fn remove_if<Q: Eq + ?Sized>(
        &mut self,
        hash: u64,
        key: &Q,
        condition: impl FnOnce(&Entry<V>) -> bool,
    ) -> Option<(K, Entry<V>, Cause)>
    where
        K: Borrow<Q>,
    {
        let (hashed, mut entry) = self.entries.remove_if(&Probe { hash, key }, condition)?;
        self.orders.remove(&mut entry);
        Some((hashed.key, entry, Cause::Invalidated))
    }

    /// Returns the keys with these hashes. `collisions` has the hashes of several keys that an earlier
    /// call has returned, since a list has such a hash once for each key.
    pub(super) fn keys_with(
        &self,
        hashes: &[u64],
        collisions: &mut BTreeSet<u64>,
    ) -> Vec<Hashed<K>> {
        let met = Vec::with_capacity(hashes.len()).into();
        let mut probe = WithHash { hash: 0, met };
        for &hash in hashes {
            if !collisions.contains(&hash) {
                let before = probe.met.get_mut().len();
                probe.hash = hash;
                self.entries.contains_key(&probe);
                collisions.extend((probe.met.get_mut().len() > before + 1).then_some(hash));
            }
        }
        probe.met.into_inner()
    }
}

/// Returns the limit for one entry. `quick_cache` silently refuses one above 97 % of its capacity.
#[inline]
pub(super) fn max_weight(capacity: u64) -> u64 {
    (capacity - capacity.div_ceil(10)).max(1)
}

/// The entries that one change has removed. It allocates only for a second entry.
pub(super) struct Removed<K, V> {
    pub(super) earlier: Vec<(K, Entry<V>, Cause)>,
    pub(super) last: Option<(K, Entry<V>, Cause)>,
    /// The time of the change, if it has read the clock.
    pub(super) now: Option<Instant>,
    next_cause: Cause,
    /// Whether `quick_cache` has made this list, and will drop it.
    is_unread: bool,
}

impl<K, V> Removed<K, V> {
    #[inline]
    pub(super) fn new() -> Self {
        let is_unread = false;
        Self {
            is_unread,
            ..Self::default()
        }
    }

    #[inline]
    fn push(&mut self, key: K, entry: Entry<V>, cause: Cause) {
        if let Some(earlier) = self.last.replace((key, entry, cause)) {
            self.earlier.push(earlier);
        }
    }
}

impl<K, V> Default for Removed<K, V> {
    fn default() -> Self {
        Self {
            earlier: Vec::new(),
            last: None,
            now: None,
            next_cause: Cause::Replaced,
            is_unread: true,
        }
    }
}

pub(super) struct Weights;

impl<K, V> Weighter<K, Entry<V>> for Weights {
    #[inline]
    fn weight(&self, _: &K, entry: &Entry<V>) -> u64 {
        entry.weight()
    }
}

/// It keeps the entries that `set_capacity` of `quick_cache` evicts, since that takes no list.
pub(super) struct Hooks<K, V>(Arc<Mutex<Evicted<K, V>>>);

type Evicted<K, V> = Vec<(K, Entry<V>)>;

impl<K, V> Hooks<K, V> {
    #[cold]
    fn keep(&self, key: K, entry: Entry<V>) {
        let mut evicted = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        evicted.push((key, entry));
    }

    fn entries(&self, capacity: u64) -> Entries<K, V>
    where
        K: Eq,
    {
        let hooks = Self(Arc::clone(&self.0));
        Cache::with(capacity, Weights, Prehashed::default(), hooks)
    }
}

impl<K, V> Lifecycle<Hashed<K>, Entry<V>> for Hooks<K, V> {
    type RequestState = Removed<K, V>;

    // `quick_cache` calls this hook before each eviction, and not before a replacement.
    fn before_evict(&self, removed: &mut Removed<K, V>, _: &Hashed<K>, _: &mut Entry<V>) {
        removed.next_cause = Cause::Evicted;
    }

    #[inline]
    fn on_evict(&self, removed: &mut Removed<K, V>, hashed: Hashed<K>, entry: Entry<V>) {
        if removed.is_unread {
            return self.keep(hashed.key, entry);
        }
        let cause = replace(&mut removed.next_cause, Cause::Replaced);
        removed.push(hashed.key, entry, cause);
    }
}
