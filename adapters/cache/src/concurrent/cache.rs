//! The handle of the concurrent cache.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;
use core::future::ready;
use core::hash::Hash;
use core::time::Duration;

use synod_time::{Clock, TimeSource};

use super::blocking::Parker;
use super::counters::Counter;
use super::error::LoadError;
use super::read_through::{Accept, Read};
use super::state::State;
use super::store::Found;
use crate::error::TooHeavy;
use crate::planted::planted;
use crate::stats::Stats;

/// A cache that threads and tasks share, with one load at a time for each key. Clones are cheap and share the entries.
///
/// A read clones the value, so put large values in an `Arc`. `Eq`, `Clone` and `Drop` of keys and values may run under locks,
/// and must not panic or use the cache. Loaders, weighers and listeners may do both.
///
/// `C` is the clock: a [`Clock`] for the methods that are `async`, and any [`TimeSource`] for the others.
pub struct Cache<K, V, C> {
    pub(super) state: Arc<State<K, V, C>>,
}

impl<K: Hash + Eq + Clone, V: Clone, C: Clock> Cache<K, V, C> {
    /// Returns the value of a key. After a miss, one caller runs its `loader`, and the others wait for that result.
    ///
    /// The loader runs inside the future of its caller. If that future is dropped, or the loader panics or exceeds
    /// `load_timeout`, one waiter runs its own loader. A panic reaches only the caller whose loader it was.
    ///
    /// # Errors
    ///
    /// [`LoadError`] if the load gives no value and the key has no stale entry.
    pub async fn get_or_load<E, F>(
        &self,
        key: K,
        loader: impl FnOnce(K) -> F,
    ) -> Result<V, LoadError<E>>
    where
        E: Send + Sync + 'static,
        F: Future<Output = Result<V, E>>,
    {
        Ok(self.read(Accept::Cached, key, loader).await?.value)
    }

    /// Returns the value as [`get_or_load`](Self::get_or_load) does, and whether it is stale.
    ///
    /// # Errors
    ///
    /// As for `get_or_load`.
    pub async fn lookup_or_load<E, F>(
        &self,
        key: K,
        loader: impl FnOnce(K) -> F,
    ) -> Result<Found<V>, LoadError<E>>
    where
        E: Send + Sync + 'static,
        F: Future<Output = Result<V, E>>,
    {
        self.read(Accept::Cached, key, loader).await
    }

    pub(crate) async fn read<E, F>(
        &self,
        accept: Accept,
        key: K,
        loader: impl FnOnce(K) -> F,
    ) -> Result<Found<V>, LoadError<E>>
    where
        E: Send + Sync + 'static,
        F: Future<Output = Result<V, E>>,
    {
        match accept {
            Accept::Cached => {
                if let Some(found) = self.lookup(&key).filter(|found| !found.is_stale) {
                    return Ok(found);
                }
            }
            Accept::LaterLoad => self.state.counters.add(Counter::Misses),
        }
        let read = Read::new(&self.state, &key, accept);
        read.run(key, loader, self.clock()).await
    }
}

impl<K: Hash + Eq + Clone, V: Clone, C: TimeSource> Cache<K, V, C> {
    /// Returns the value as [`get_or_load`](Self::get_or_load) does, and blocks the thread while it waits. A loader that
    /// exceeds `load_timeout` cannot be stopped: its caller gets its result, and one waiter loads beside it.
    ///
    /// # Errors
    ///
    /// As for `get_or_load`.
    pub fn get_or_load_blocking<E: Send + Sync + 'static>(
        &self,
        key: K,
        loader: impl FnOnce(K) -> Result<V, E>,
    ) -> Result<V, LoadError<E>> {
        if let Some(found) = self.lookup(&key).filter(|found| !found.is_stale) {
            return Ok(found.value);
        }
        let parker = Parker::new(self.clock());
        let read = Read::new(&self.state, &key, Accept::Cached);
        let found = read.run(key, |key| ready(loader(key)), &parker);
        Ok(parker.block_on(found)?.value)
    }

    /// Returns the value of a live entry, stale or not. It does not wait for a load.
    #[inline]
    pub fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        Some(self.lookup(key)?.value)
    }

    /// Returns the value as [`get`](Self::get) does, and whether it is stale.
    #[inline]
    pub fn lookup<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<Found<V>>
    where
        K: Borrow<Q>,
    {
        self.state.lookup(key)
    }

    /// Stores a value. A load of this key that began earlier stores nothing.
    ///
    /// After a write to the source, call [`invalidate`](Self::invalidate) instead: two writers may insert in another order
    /// than they have committed.
    ///
    /// # Errors
    ///
    /// [`TooHeavy`] if the entry weighs more than nine tenths of a [shard](crate::Builder::shards). That needs a weigher.
    pub fn insert(&self, key: K, value: V) -> Result<(), TooHeavy> {
        let hash = self.state.hasher.even_hash(&key);
        let lifetime = self.state.rules.lifetime(hash, &key, &value);
        self.state.insert(hash, key, value, lifetime)
    }

    /// Stores a value as [`insert`](Self::insert) does, with exactly this time-to-live.
    ///
    /// # Errors
    ///
    /// As for `insert`.
    pub fn insert_for(&self, key: K, value: V, time: Duration) -> Result<(), TooHeavy> {
        let hash = self.state.hasher.even_hash(&key);
        self.state.insert(hash, key, value, Some(time))
    }

    /// Removes the entry of a key. A load of this key that began earlier stores nothing, and only the calls that began
    /// earlier can get its value.
    pub fn invalidate<Q: Hash + Eq + ?Sized>(&self, key: &Q)
    where
        K: Borrow<Q>,
    {
        let hash = self.state.hasher.even_hash(key);
        let mut stripe = self.state.flights.lock(hash);
        if !planted!(InvalidationKeepsLoad) {
            stripe.revoke(hash, key);
        }
        let removed = self.state.store.invalidate(hash, key);
        drop(stripe);
        self.state.notify(removed);
    }

    /// Removes a group of entries, in one pass that clones each entry. No load that began earlier stores anything, since its
    /// value might belong to the group.
    pub fn invalidate_if(&self, mut is_in_group: impl FnMut(&K, &V) -> bool) {
        let State { flights, store, .. } = &*self.state;
        // The flights go first. In the other order, a load could store its value in a shard that the pass has left.
        if !planted!(GroupInvalidationKeepsLoads) {
            flights.clear();
        }
        let group = store
            .iter()
            .filter(|(at, entry)| is_in_group(&at.key, &entry.value));
        let keys = Vec::from_iter(group.map(|(at, _)| at));
        let removed = keys
            .iter()
            .filter_map(|at| store.invalidate(at.hash, &at.key));
        self.state.notify(Vec::from_iter(removed));
    }

    /// Removes all entries. No load that began earlier stores anything.
    pub fn invalidate_all(&self) {
        self.invalidate_if(|_, _| true);
    }

    /// Removes the expired entries, in one pass that clones each entry. Reads never return them, but they take room until a
    /// read, the policy or this call removes them.
    pub fn remove_expired(&self) {
        let (store, now) = (&self.state.store, self.clock().read());
        for (at, entry) in store.iter() {
            if entry.is_expired(now) {
                self.state.notify(store.expire(now, at.hash, &at.key));
            }
        }
    }

    /// Returns the number of entries, including expired ones that are not yet removed.
    #[must_use]
    pub fn len(&self) -> usize {
        self.state.store.len()
    }

    /// Returns whether [`len`](Self::len) is zero.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the weight of the entries that [`len`](Self::len) counts. It never exceeds the capacity.
    #[must_use]
    pub fn weight(&self) -> u64 {
        self.state.store.weight()
    }

    /// Returns the counters. They are read one after another.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.state.counters.stats()
    }

    pub(crate) fn clock(&self) -> &C {
        &self.state.clock
    }
}

impl<K, V, C> Clone for Cache<K, V, C> {
    fn clone(&self) -> Self {
        let state = Arc::clone(&self.state);
        Self { state }
    }
}

impl<K, V, C> fmt::Debug for Cache<K, V, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache")
            .field("capacity", &self.state.rules.capacity)
            .field("settings", &self.state.settings)
            .finish_non_exhaustive()
    }
}
