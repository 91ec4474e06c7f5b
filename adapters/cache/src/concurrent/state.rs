//! The state that all clones of a cache share, and its operations that do not wait.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::any::type_name;
use core::borrow::Borrow;
use core::hash::Hash;
use core::sync::atomic::Ordering::SeqCst;
use core::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use core::time::Duration;
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use synod_monitor::Task;
use synod_time::{Backoff, Instant, TimeSource};

use super::counters::{Counter, Counters};
use super::entry::{Entry, Found, Prepared, Times};
use super::hashed::{Hashed, Probe};
use super::settings::Settings;
use super::shard::{Removed, Shard, max_weight};
use crate::error::TooHeavy;
use crate::hasher::KeyHasher;
use crate::planted::planted;
use crate::rules::Rules;
use crate::stats::Cause;

/// No lock is held across an await, or while the loader or a function of the [`Rules`] runs.
pub(super) struct State<K, V, C> {
    pub(super) rules: Rules<K, V>,
    pub(super) settings: Settings,
    pub(super) clock: C,
    pub(super) hasher: KeyHasher,
    pub(super) shards: Box<[RwLock<Shard<K, V>>]>,
    /// The number of calls of `invalidate_all`.
    pub(super) generation: AtomicU64,
    /// It begins as that of the rules.
    pub(super) capacity: AtomicU64,
    pub(super) refreshes: Option<Task>,
    pub(super) loads: Loads,
    pub(super) counters: Counters,
}

/// Each load writes to this, so it is apart from the fields that hits read.
#[derive(Default)]
#[repr(align(128))]
pub(super) struct Loads {
    pub(super) running: AtomicUsize,
    /// Whether the last task has ended with its handle.
    pub(super) loses_tasks: Arc<AtomicBool>,
}

impl<K: Hash + Eq + Clone, V: Clone, C: TimeSource> State<K, V, C> {
    pub(super) fn new(rules: Rules<K, V>, settings: Settings, clock: C) -> Self {
        let shards = settings.shards(&rules);
        let share = rules.capacity / shards as u64;
        let shard = |_| RwLock::new(Shard::new(share, settings.is_lru));
        let refreshes = |_| Task::start("cache_refresh", type_name::<V>());
        Self {
            hasher: KeyHasher::new(rules.seed),
            shards: Box::from_iter((0..shards).map(shard)),
            capacity: AtomicU64::new(rules.capacity),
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
    pub(super) fn shard(&self, hash: u64) -> &RwLock<Shard<K, V>> {
        // The tables use the lowest and the highest bits.
        &self.shards[(hash >> 32) as usize & (self.shards.len() - 1)]
    }

    /// Returns the capacity of one shard.
    #[inline]
    pub(super) fn share(&self) -> u64 {
        self.capacity.load(SeqCst) >> self.shards.len().trailing_zeros()
    }

    /// Locks a shard for reading, unless `invalidate_all` has ended its entries.
    #[inline]
    pub(super) fn read<'a>(
        &self,
        shard: &'a RwLock<Shard<K, V>>,
    ) -> Option<RwLockReadGuard<'a, Shard<K, V>>> {
        let shard = shard.read().unwrap_or_else(PoisonError::into_inner);
        (shard.generation == self.generation.load(SeqCst)).then_some(shard)
    }

    /// Locks a shard for a change. The first caller after `invalidate_all` empties the shard.
    #[inline]
    pub(super) fn write<'a>(
        &self,
        shard: &'a RwLock<Shard<K, V>>,
    ) -> RwLockWriteGuard<'a, Shard<K, V>> {
        loop {
            let mut shard = shard.write().unwrap_or_else(PoisonError::into_inner);
            let generation = self.generation.load(SeqCst);
            if shard.generation == generation {
                return shard;
            }
            let ended = shard.renew(generation);
            drop((shard, ended));
        }
    }

    /// Returns a live entry, and counts a hit or a miss.
    #[inline]
    pub(super) fn lookup<Q: Eq + ?Sized>(&self, hash: u64, key: &Q) -> Option<Found<V>>
    where
        K: Borrow<Q>,
    {
        let shard = self.read(self.shard(hash));
        let probe = Probe { hash, key };
        let found = shard
            .as_ref()
            .and_then(|it| Some((it.entries.get(&probe)?, &it.orders)));
        let Some((entry, orders)) = found else {
            self.counters.add(Counter::Misses);
            return None;
        };
        let mut now = Instant::START;
        if entry.ages() {
            now = self.clock.read();
            if entry.is_expired(now) {
                drop(shard);
                self.counters.add(Counter::Misses);
                self.expire(now, hash, key);
                return None;
            }
            if let Some(idle) = self.rules.time_to_idle {
                entry.keep_until(now + idle);
            }
        }
        orders.hit(entry);
        let found = entry.found(now);
        drop(shard);
        self.counters.add(Counter::Hits);
        if found.is_stale {
            self.counters.add(Counter::StaleHits);
        }
        Some(found)
    }

    /// Removes an expired entry, unless another thread has replaced it.
    #[cold]
    pub(super) fn expire<Q: Eq + ?Sized>(&self, now: Instant, hash: u64, key: &Q)
    where
        K: Borrow<Q>,
    {
        let is_expired = |entry: &Entry<V>| entry.is_expired(now);
        let removed = self
            .write(self.shard(hash))
            .remove_if(hash, key, is_expired);
        self.notify(removed);
    }

    /// Returns the key of each entry that meets `condition` and exists during the whole pass.
    ///
    /// The iterator holds no lock between its steps. `quick_cache` cannot resume a pass, so one step
    /// copies all hashes of a shard, in less time than a growth of its table takes. Each further
    /// step clones a bounded number of keys.
    pub(super) fn scan(
        &self,
        condition: impl Fn(&Entry<V>) -> bool,
    ) -> impl Iterator<Item = Hashed<K>> {
        const STEP: usize = 256;
        self.shards.iter().flat_map(move |shard| {
            let mut hashes = Vec::new();
            if let Some(shard) = self.read(shard) {
                let entries = shard.entries.iter().filter(|(_, entry)| condition(entry));
                hashes.extend(entries.map(|(at, _)| at.hash));
            }
            let starts = (0..hashes.len()).step_by(STEP);
            let mut collisions = BTreeSet::new();
            let keys = move |from| {
                let step = &hashes[from..hashes.len().min(from + STEP)];
                Some(self.read(shard)?.keys_with(step, &mut collisions))
            };
            starts.filter_map(keys).flatten()
        })
    }

    /// Returns the live value of a key, with no effect on the entry.
    pub(super) fn peek(&self, hash: u64, key: &K) -> Option<V> {
        let shard = self.read(self.shard(hash))?;
        let entry = shard.peek(hash, key).filter(|entry| self.is_live(entry))?;
        Some(entry.value.clone())
    }

    /// Reads the clock only for an entry that can expire.
    #[inline]
    pub(super) fn is_live(&self, entry: &Entry<V>) -> bool {
        !entry.ages() || !entry.is_expired(self.clock.read())
    }

    /// Ends the load of a key, and removes its entry. The caller must report that.
    pub(super) fn revoke<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<(K, Entry<V>, Cause)>
    where
        K: Borrow<Q>,
    {
        let hash = self.hasher.even_hash(key);
        let mut shard = self.write(self.shard(hash));
        if !planted!(InvalidationKeepsLoad) {
            shard.flights.revoke(hash, key);
        }
        shard.remove_if(hash, key, |_| true)
    }

    /// Stores a value. `time` overrides the time-to-live of the rules.
    #[inline]
    pub(super) fn insert(&self, key: K, value: V, time: Option<Duration>) -> Result<(), TooHeavy> {
        let hash = self.hasher.even_hash(&key);
        let lifetime = time.or_else(|| self.rules.lifetime(hash, &key, &value));
        let entry = self.prepare(hash, &key, value, None, lifetime);
        let result = entry.as_ref().map(drop).map_err(|error| *error);
        self.store(
            self.write(self.shard(hash)),
            hash,
            key,
            entry.ok().flatten(),
        );
        result
    }

    /// Replaces the value of a key by what `change` makes of it.
    pub(super) fn update(
        &self,
        key: K,
        mut change: impl FnMut(Option<V>) -> Option<V>,
    ) -> Result<Option<V>, TooHeavy> {
        let hash = self.hasher.even_hash(&key);
        let is_live = |entry: &&Entry<V>| self.is_live(entry);
        loop {
            let mut shard = self.write(self.shard(hash));
            let ticket = shard.updates.issue(hash);
            let earlier = shard
                .peek(hash, &key)
                .filter(is_live)
                .map(|it| it.value.clone());
            let was_live = earlier.is_some();
            drop(shard);

            let value = change(earlier);
            let lifetime = value
                .as_ref()
                .and_then(|it| self.rules.lifetime(hash, &key, it));
            let prepare = |value| self.prepare(hash, &key, value, None, lifetime);
            let entry = value.clone().map_or(Ok(None), prepare);
            let result = entry.as_ref().map(|_| value).map_err(|error| *error);

            // A removal or an expiry leaves the ticket valid, so the entry is checked as well.
            let shard = self.write(self.shard(hash));
            let is_unchanged = shard.updates.number(hash) == Some(ticket)
                && shard.peek(hash, &key).filter(is_live).is_some() == was_live;
            if is_unchanged {
                self.store(shard, hash, key, entry.ok().flatten());
                return result;
            }
        }
    }

    /// Gives a key this entry or none, ends its load, and unlocks its shard.
    #[inline]
    fn store(
        &self,
        mut shard: RwLockWriteGuard<'_, Shard<K, V>>,
        hash: u64,
        key: K,
        entry: Option<Prepared<V>>,
    ) {
        if !planted!(InsertionKeepsLoad) {
            shard.flights.revoke(hash, &key);
        }
        let mut removed = Removed::new();
        shard.put(hash, key, entry, &self.clock, &mut removed);
        drop(shard);
        self.notify_put(removed);
    }

    /// Postpones the next refresh of a key after a failed one.
    pub(super) fn back_off(&self, shard: &mut Shard<K, V>, hash: u64, key: &K) {
        if let Some(age) = self.settings.refresh_after
            && let Some(mut entry) = shard.entries.peek_mut(&Probe { hash, key })
        {
            entry.back_off(self.clock.read(), Backoff::new(age / 64, age), hash);
        }
    }

    /// Returns the entry for a value, or `None` if it has expired already.
    /// Its age counts from `born`, or else from now.
    #[inline]
    pub(super) fn prepare(
        &self,
        hash: u64,
        key: &K,
        value: V,
        born: Option<Instant>,
        lifetime: Option<Duration>,
    ) -> Result<Option<Prepared<V>>, TooHeavy> {
        let weight = self.rules.weigh(key, &value, || max_weight(self.share()));
        let weight = weight.inspect_err(|_| self.counters.add(Counter::Rejections))?;
        if lifetime.is_none() && self.rules.time_to_idle.is_none() {
            let entry = Entry::new(value, weight, Times::NONE);
            return Ok(Some(Prepared { entry, now: None }));
        }
        let now = self.clock.read();
        let born = born.unwrap_or(now);
        let after =
            |start, time: Option<Duration>| time.map_or(Instant::NEVER, |time| start + time);
        let stale_age = lifetime.and(self.settings.refresh_after);
        let times = Times {
            expires: after(born, lifetime),
            refresh_at: after(born, stale_age.map(|age| self.rules.jitter(hash, age))),
            idle_at: after(now, self.rules.time_to_idle),
        };
        let entry = Entry::new(value, weight, times);
        Ok((!entry.is_expired(now)).then_some(Prepared {
            entry,
            now: Some(now),
        }))
    }

    /// Passes the entries that `Shard::put` has removed to [`notify`](Self::notify).
    #[inline]
    pub(super) fn notify_put(&self, mut removed: Removed<K, V>) {
        if removed.earlier.is_empty() {
            self.notify_at(removed.now, removed.last);
        } else {
            removed.earlier.extend(removed.last);
            self.notify_at(removed.now, removed.earlier);
        }
    }

    /// Counts removed entries, and passes them to the listener. The caller holds no lock.
    #[inline]
    pub(super) fn notify<R>(&self, removed: R)
    where
        R: IntoIterator<Item = (K, Entry<V>, Cause)>,
        for<'a> &'a mut R: IntoIterator<Item = &'a mut (K, Entry<V>, Cause)>,
    {
        self.notify_at(None, removed);
    }

    /// Reads the clock at most once, and only if `now` is missing.
    #[inline(always)]
    fn notify_at<R>(&self, mut now: Option<Instant>, mut removed: R)
    where
        R: IntoIterator<Item = (K, Entry<V>, Cause)>,
        for<'a> &'a mut R: IntoIterator<Item = &'a mut (K, Entry<V>, Cause)>,
    {
        for (_, entry, cause) in &mut removed {
            if *cause != Cause::Expired
                && entry.ages()
                && entry.is_expired(*now.get_or_insert_with(|| self.clock.read()))
            {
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
