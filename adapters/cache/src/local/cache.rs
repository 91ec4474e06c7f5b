//! The operations of the plain cache.

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;
use core::hash::Hash;
use core::mem::needs_drop;
use core::time::Duration;

use synod_time::Instant;

use super::order::{Order, Policy};
use super::slab::Slab;
use super::slot::{Entry, Slot};
use super::tickets::{LoadTicket, Tickets};
use super::timers::Timers;
use crate::builder::Builder;
use crate::error::{InvalidSetting, TooHeavy};
use crate::hasher::KeyHasher;
use crate::planted::planted;
use crate::rules::{Rules, check_capacity};
use crate::stats::{Cause, Stats};

/// A cache with one owner, and with time as an argument. Without expiry, any instant will do.
///
/// The weight of its entries never exceeds the capacity, and it evicts a live entry only when no expired one is left.
/// Memory grows with the entries, of which there are at most 2³² − 3.
///
/// ```
/// use synod_cache::{Instant, LocalCache, Policy};
///
/// fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let mut pages = LocalCache::<&str, Vec<u8>>::builder(1 << 20)
///         .policy(Policy::Lru)
///         .weigher(|_, page| page.len() as u64)
///         .build()?;
///     let now = Instant::START;
///     pages.insert(now, "/", vec![0; 512])?;
///     assert!(pages.get(now, "/").is_some());
///
///     // A load that began before an invalidation stores nothing.
///     let ticket = pages.begin_load(now, "/news");
///     pages.invalidate("/news");
///     assert!(!pages.finish_load(now, ticket, vec![0; 64])?);
///     Ok(())
/// }
/// ```
pub struct LocalCache<K, V> {
    rules: Rules<K, V>,
    hasher: KeyHasher,
    slab: Slab<K, V>,
    order: Order,
    timers: Timers,
    tickets: Tickets,
    stats: Stats,
    /// Whether the policy is FIFO or LRU, with no weigher. In a full cache, a new key then takes
    /// the slot of one victim.
    recycles: bool,
    /// Whether that needs no other bookkeeping, because the cache has no expiry and no listener.
    is_plain: bool,
    /// The entries that the current call has removed. The listener and `Drop` run once the change is complete.
    removed: Vec<(K, V, Cause)>,
}

/// The settings that only a [`LocalCache`] has.
#[derive(Debug, Default)]
pub struct Local {
    policy: Policy,
}

impl<K, V> Builder<K, V, Local> {
    /// Sets the policy. Default: [`Policy::S3Fifo`].
    pub const fn policy(mut self, policy: Policy) -> Self {
        self.form.policy = policy;
        self
    }

    /// Creates the cache.
    ///
    /// # Errors
    ///
    /// [`InvalidSetting`] for the first setting that breaks a rule.
    pub fn build(self) -> Result<LocalCache<K, V>, InvalidSetting> {
        let Self { rules, form } = self;
        rules.check()?;
        let recycles = matches!(form.policy, Policy::Fifo | Policy::Lru) && rules.weigher.is_none();
        // Empty buckets waste little room for small entries, whose hits gain most from the table.
        let is_dense = form.policy == Policy::S3Fifo && size_of::<(K, V)>() > 16;
        Ok(LocalCache {
            hasher: KeyHasher::new(rules.seed),
            slab: Slab::new(is_dense),
            order: Order::new(form.policy, rules.capacity, is_dense),
            timers: Timers::new(rules.time_to_idle),
            tickets: Tickets::default(),
            stats: Stats::default(),
            recycles,
            is_plain: recycles && rules.are_plain(),
            removed: Vec::new(),
            rules,
        })
    }
}

impl<K: Hash + Eq, V> LocalCache<K, V> {
    /// Begins the settings of a cache for at most `capacity` entries, or that much weight.
    pub fn builder(capacity: u64) -> Builder<K, V, Local> {
        Builder::new(capacity, Local::default())
    }

    /// Returns the value of a live entry, and counts a hit or a miss. It removes nothing.
    #[inline(always)] // A call would add a fifth to the instructions of a hit.
    pub fn get<Q: Hash + Eq + ?Sized>(&mut self, now: Instant, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let hash = self.hasher.hash(key);
        let found = if self.is_plain {
            self.slab.find_in_table(hash, key)
        } else {
            let found = self.slab.find(hash, key);
            found.filter(|(slot, _)| self.timers.hit(now, *slot))
        };
        let Some((slot, value)) = found else {
            self.stats.misses += 1;
            return None;
        };
        self.stats.hits += 1;
        self.order.hit(slot);
        Some(value)
    }

    /// Returns the value as [`get`](Self::get) does, for a change in place. The entry keeps its
    /// weight and its time-to-live. After a hit, a load of this key that began earlier stores nothing.
    pub fn get_mut<Q: Hash + Eq + ?Sized>(&mut self, now: Instant, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.get(now, key)?;
        let slot = self.revoke(key)?;
        Some(self.slab.get_mut(slot).1)
    }

    /// Returns the value of a live entry, with no effect on the policy, the time-to-idle or the counters.
    pub fn peek<Q: Hash + Eq + ?Sized>(&self, now: Instant, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (slot, value) = self.slab.find(self.hasher.hash(key), key)?;
        (!self.timers.is_expired(now, slot)).then_some(value)
    }

    /// Removes the expired entries, and returns the next victim of FIFO, LRU or LFU, with no effect
    /// on it. For S3-FIFO, it returns the first in the queue of new keys, or else in the main queue.
    pub fn peek_oldest(&mut self, now: Instant) -> Option<(&K, &V)> {
        self.remove_expired(now);
        self.slab.get(self.order.oldest()?)
    }

    /// Returns the live entries, in no particular order, with no effect on them.
    pub fn iter(&self, now: Instant) -> impl Iterator<Item = (&K, &V)> {
        let entries = self.slab.iter();
        let live = entries.filter(move |(slot, _)| !self.timers.is_expired(now, *slot));
        live.map(|(_, entry)| entry)
    }

    /// Stores a value, and removes other entries until it fits. A load of this key that began earlier stores nothing.
    ///
    /// # Errors
    ///
    /// [`TooHeavy`] if the entry weighs more than the capacity. That needs a weigher.
    #[inline(always)] // A call would add a fifth to the instructions of the first case.
    pub fn insert(&mut self, now: Instant, key: K, value: V) -> Result<(), TooHeavy> {
        let hash = self.hasher.hash(&key);
        let is_full = self.weight() == self.rules.capacity;
        if self.is_plain && is_full && self.slab.find_in_table(hash, &key).is_none() {
            self.tickets.revoke(hash);
            self.stats.evictions += 1;
            let slot = self.order.recycle();
            self.slab.exchange(hash, Entry { key, value, slot });
            return Ok(());
        }
        self.store(now, hash, key, value, now, None)
    }

    /// Stores a value as [`insert`](Self::insert) does, with exactly this time-to-live.
    ///
    /// # Errors
    ///
    /// As for `insert`.
    pub fn insert_for(
        &mut self,
        now: Instant,
        key: K,
        value: V,
        time: Duration,
    ) -> Result<(), TooHeavy> {
        self.is_plain = false;
        self.store(now, self.hasher.hash(&key), key, value, now, Some(time))
    }

    /// Returns the ticket for a load. Call it *before* asking the source.
    ///
    /// A ticket may be dropped. When 65,536 keys have an unused ticket, the earlier half of them ends.
    pub fn begin_load(&mut self, now: Instant, key: K) -> LoadTicket<K> {
        self.stats.loads += 1;
        LoadTicket {
            number: self.tickets.issue(self.hasher.hash(&key)),
            began: now,
            key,
        }
    }

    /// Inserts the value of a load, unless its key was invalidated or given a value after the load began. Returns whether
    /// the ticket was still valid.
    ///
    /// # Errors
    ///
    /// As for [`insert`](Self::insert).
    pub fn finish_load(
        &mut self,
        now: Instant,
        ticket: LoadTicket<K>,
        value: V,
    ) -> Result<bool, TooHeavy> {
        let LoadTicket { key, began, number } = ticket;
        let hash = self.hasher.hash(&key);
        if self.tickets.number(hash) != Some(number) {
            self.stats.discarded_loads += 1;
            return Ok(false);
        }
        self.store(now, hash, key, value, began, None)?;
        Ok(true)
    }

    /// Removes the entry of a key. A load of this key that began earlier stores nothing.
    pub fn invalidate<Q: Hash + Eq + ?Sized>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
    {
        if let Some(slot) = self.revoke(key) {
            self.remove(slot, Cause::Invalidated);
            self.notify();
        }
    }

    /// Invalidates a key, and returns its live value to the caller instead of the listener.
    pub fn take<Q: Hash + Eq + ?Sized>(&mut self, now: Instant, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let slot = self.revoke(key)?;
        if self.timers.is_expired(now, slot) {
            self.remove(slot, Cause::Expired);
            self.notify();
            return None;
        }
        Some(self.detach(slot).1)
    }

    /// Takes the entry that [`peek_oldest`](Self::peek_oldest) returns, as [`take`](Self::take) does.
    pub fn take_oldest(&mut self, now: Instant) -> Option<(K, V)> {
        self.remove_expired(now);
        let slot = self.order.oldest()?;
        self.tickets
            .revoke(self.hasher.hash(self.slab.get(slot)?.0));
        Some(self.detach(slot))
    }

    /// Removes a group of entries, in one pass over all. No load that began earlier stores anything, since its value might
    /// belong to the group.
    pub fn invalidate_if(&mut self, mut is_in_group: impl FnMut(&K, &V) -> bool) {
        self.tickets.revoke_all();
        let entries = self.slab.iter();
        let group = entries.filter(|(_, (key, value))| is_in_group(key, value));
        for slot in Vec::from_iter(group.map(|(slot, _)| slot)) {
            self.remove(slot, Cause::Invalidated);
        }
        self.notify();
    }

    /// Removes all entries. No load that began earlier stores anything.
    pub fn invalidate_all(&mut self) {
        self.invalidate_if(|_, _| true);
    }

    /// Removes the expired entries, without a pass over the others. Reads never return them; call this to free their memory or
    /// to inform the listener early.
    pub fn remove_expired(&mut self, now: Instant) {
        while let Some(slot) = self.timers.expired(now) {
            self.remove(slot, Cause::Expired);
        }
        self.notify();
    }

    /// Changes the capacity, and removes entries until the others fit. If the tables are then
    /// more than half empty, they shrink. No other removal shrinks them.
    ///
    /// # Errors
    ///
    /// [`InvalidSetting`] if `build` would refuse this capacity. Nothing changes then.
    pub fn set_capacity(&mut self, now: Instant, capacity: u64) -> Result<(), InvalidSetting> {
        check_capacity(capacity)?;
        self.rules.capacity = capacity;
        self.order.set_capacity(capacity);
        while self.weight() > capacity {
            self.evict(now);
        }
        if let Some(new) = self.slab.shrink() {
            self.order.renumber(&new);
            self.timers.renumber(&new);
        }
        self.notify();
        Ok(())
    }

    /// Returns the earliest expiry, which is when to call [`remove_expired`](Self::remove_expired).
    #[must_use]
    pub fn next_expiry(&self) -> Option<Instant> {
        self.timers.next()
    }

    /// Returns the number of entries, including expired ones that are not yet removed.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.slab.len()
    }

    /// Returns whether [`len`](Self::len) is zero.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the weight of the entries that [`len`](Self::len) counts.
    #[must_use]
    pub const fn weight(&self) -> u64 {
        self.slab.total_weight()
    }

    /// Returns the counters.
    #[must_use]
    pub const fn stats(&self) -> Stats {
        self.stats
    }

    /// Stores a value whose time-to-live counts from `born`. `time` overrides the rules.
    #[inline(never)]
    fn store(
        &mut self,
        now: Instant,
        hash: u64,
        key: K,
        value: V,
        born: Instant,
        time: Option<Duration>,
    ) -> Result<(), TooHeavy> {
        let lifetime = time.or_else(|| self.rules.lifetime(hash, &key, &value));
        let limit = lifetime.map(|time| born + time);
        let weight = self.rules.weigh(&key, &value, || self.rules.capacity);
        let present = self.slab.find(hash, &key).map(|(slot, _)| slot);
        self.tickets.revoke(hash);
        match weight {
            Ok(weight) if limit.is_none_or(|limit| now < limit) => {
                let slot = match present {
                    Some(slot) if !self.timers.is_expired(now, slot) => {
                        self.replace(now, Entry { key, value, slot }, weight)
                    }
                    Some(expired) => {
                        self.remove(expired, Cause::Expired);
                        self.add(now, hash, key, value, weight)
                    }
                    None => self.add(now, hash, key, value, weight),
                };
                self.timers.start(now, slot, limit);
            }
            // The caller has a later value, so the earlier one must not be served.
            Ok(_) | Err(_) => {
                self.stats.rejections += u64::from(weight.is_err());
                if let Some(slot) = present {
                    self.remove(slot, Cause::Invalidated);
                }
            }
        }
        self.notify();
        weight.map(drop)
    }

    #[inline]
    fn add(&mut self, now: Instant, hash: u64, key: K, value: V, weight: u64) -> Slot {
        let is_full = self.weight() == self.rules.capacity;
        if self.recycles && is_full && self.timers.expired(now).is_none() {
            let slot = self.order.recycle();
            let (key, value) = self.slab.exchange(hash, Entry { key, value, slot });
            self.timers.stop(slot);
            self.stats.evictions += 1;
            self.report(key, value, Cause::Evicted);
            return slot;
        }

        let queue = self.order.queue_for(hash);
        while !self.slab.has_room(weight, self.rules.capacity) {
            self.evict(now);
        }
        let slot = self.slab.insert(hash, key, value, weight);
        self.order.admit(queue, slot, weight);
        slot
    }

    fn replace(&mut self, now: Instant, entry: Entry<K, V>, weight: u64) -> Slot {
        let (slot, old_weight) = (entry.slot, self.slab.weight(entry.slot));
        let (key, value) = self.slab.replace(entry, weight);
        self.report(key, value, Cause::Replaced);
        self.timers.stop(slot);
        if weight == old_weight {
            self.order.hit(slot);
            return slot;
        }
        // Outside of the order, the entry cannot be evicted to make room for itself.
        self.order.remove(slot, old_weight);
        while self.slab.total_weight() > self.rules.capacity && !planted!(ReplacementEvictsNothing)
        {
            self.evict(now);
        }
        self.order.restore(slot, weight);
        slot
    }

    #[inline]
    fn evict(&mut self, now: Instant) {
        match self.timers.expired(now) {
            Some(slot) if !planted!(EvictsBeforeExpired) => self.remove(slot, Cause::Expired),
            Some(_) | None => {
                let victim = self.order.victim(&self.slab);
                self.remove(victim.expect("one entry alone fits"), Cause::Evicted);
            }
        }
    }

    /// Ends the tickets of a key, and returns its slot.
    fn revoke<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<Slot>
    where
        K: Borrow<Q>,
    {
        let hash = self.hasher.hash(key);
        if !planted!(TicketSurvivesInvalidation) {
            self.tickets.revoke(hash);
        }
        self.slab.find(hash, key).map(|(slot, _)| slot)
    }

    #[inline]
    fn remove(&mut self, slot: Slot, cause: Cause) {
        let (key, value) = self.detach(slot);
        self.stats.evictions += u64::from(cause == Cause::Evicted);
        self.stats.expirations += u64::from(cause == Cause::Expired);
        self.report(key, value, cause);
    }

    /// Keeps a removed entry until the change is complete, unless it runs no code of the user.
    #[inline]
    fn report(&mut self, key: K, value: V, cause: Cause) {
        if needs_drop::<(K, V)>() || self.rules.listener.is_some() {
            self.removed.push((key, value, cause));
        }
    }

    #[inline]
    fn detach(&mut self, slot: Slot) -> (K, V) {
        self.order.remove(slot, self.slab.weight(slot));
        self.timers.stop(slot);
        self.slab.remove(slot)
    }

    #[inline]
    fn notify(&mut self) {
        if !self.removed.is_empty() {
            self.rules.notify(self.removed.drain(..));
            // One large invalidation must not leave a buffer of its size.
            self.removed.shrink_to(16);
        }
    }
}

impl<K, V> fmt::Debug for LocalCache<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalCache")
            .field("len", &self.slab.len())
            .field("weight", &self.slab.total_weight())
            .field("capacity", &self.rules.capacity)
            .finish_non_exhaustive()
    }
}
