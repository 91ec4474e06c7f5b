//! The handle of the concurrent cache.

use alloc::borrow::ToOwned;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::ToString as _;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt::{self, Display};
use core::future::ready;
use core::hash::Hash;
use core::sync::atomic::Ordering::{Relaxed, SeqCst};
use core::time::Duration;

use futures::future::{BoxFuture, Either::Left, Either::Right};
use synod_time::{Clock, TimeSource};

use super::blocking::Parker;
use super::clock::DefaultClock;
use super::counters::Counter;
use super::entry::Found;
use super::error::LoadError;
use super::hashed::Hashed;
use super::load::Load;
use super::read_through::{Accept, Read};
use super::shard::{Entries, Removed};
use super::spawned;
use super::state::State;
use crate::error::{InvalidSetting, TooHeavy};
use crate::planted::planted;
use crate::rules::check_capacity;
use crate::stats::{Cause, Stats};

/// A cache that threads and tasks share, with one load at a time for each key. Clones are cheap and share the entries.
///
/// A read clones the value, so put large values in an `Arc`. `Eq`, `Clone` and `Drop` of keys and values may run under locks,
/// and must not panic or use the cache. Loaders, weighers and listeners may do both.
///
/// `C` is the clock: a [`Clock`] for the methods that are `async`, and any [`TimeSource`] for the others.
///
/// # Limits of loads
///
/// - If a loaded value is too heavy for the cache, the callers get it, but the cache does not store
///   it.
/// - The age of a value counts from the beginning of its load. If a load takes longer than the
///   time-to-live, its caller gets the value, but the cache does not store it.
/// - While [`max_loads`](crate::Builder::max_loads) loads are running, a miss that needs another
///   load fails with [`LoadError::Busy`].
/// - If loaders derive their values from other entries of this cache, invalidate with
///   [`invalidate_all`](Self::invalidate_all). `invalidate_keys` and `invalidate_if` are not
///   atomic, so a loader could read an entry that they are about to remove.
pub struct Cache<K, V, C = DefaultClock> {
    pub(super) state: Arc<State<K, V, C>>,
}

impl<K: Hash + Eq + Clone, V: Clone, C: Clock> Cache<K, V, C> {
    /// Returns the value of a key. After a miss, one caller passes its load to `spawn`, and all
    /// callers wait for that result. A stale value is returned at once, while its refresh runs.
    ///
    /// A load continues when its callers give up, until `load_timeout`. Only a read that may need a
    /// load copies the key, and only the caller that loads calls `loader`, which can clone what its
    /// future needs.
    ///
    /// `spawn` is a function such as `tokio::spawn` or `|task| smol::spawn(task).detach()`. If the
    /// task ends with its handle, as that of plain `smol::spawn` does, the caller runs the load as
    /// in [`get_or_load`](Self::get_or_load). Once the cache has seen such a task, the caller that
    /// starts a refresh also waits for it. An earlier refresh counts as failed.
    ///
    /// # Errors
    ///
    /// [`LoadError`] if the load gives no value and the key has no stale entry.
    pub async fn get_or_spawn<Q, E, F, T>(
        &self,
        key: &Q,
        loader: impl FnOnce(K) -> F,
        spawn: impl FnOnce(BoxFuture<'static, ()>) -> T,
    ) -> Result<V, LoadError<E>>
    where
        K: Borrow<Q> + Send + Sync + 'static,
        V: Send + Sync + 'static,
        C: 'static,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
        E: Display + Send + Sync + 'static,
        F: Future<Output = Result<V, E>> + Send + 'static,
    {
        self.read_spawning(Accept::Cached, key, loader, spawn).await
    }

    pub(crate) async fn read_spawning<Q, E, F, T>(
        &self,
        accept: Accept,
        key: &Q,
        loader: impl FnOnce(K) -> F,
        spawn: impl FnOnce(BoxFuture<'static, ()>) -> T,
    ) -> Result<V, LoadError<E>>
    where
        K: Borrow<Q> + Send + Sync + 'static,
        V: Send + Sync + 'static,
        C: 'static,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
        E: Display + Send + Sync + 'static,
        F: Future<Output = Result<V, E>> + Send + 'static,
    {
        let hash = self.state.hasher.even_hash(key);
        if let Some(found) = self.hit(accept, hash, key) {
            return Ok(found.value);
        }
        let start = |load: Load<'_, K, V, C>| {
            let loses_tasks = &self.state.loads.loses_tasks;
            // A refresh that no caller waits for would end with its task.
            let stale = load.stale.clone().filter(|_| !loses_tasks.load(Relaxed));
            let work = loader(load.key());
            let (load, cache) = (load.into_owned(), self.clone());
            let work = async move { load.run(work, cache.clock(), Some(E::to_string)).await };
            let loaded = spawned::start(Box::pin(work), spawn, Arc::clone(loses_tasks));
            let loaded = async { loaded.await.unwrap_or(Err(LoadError::Aborted)) };
            stale.map_or(Right(loaded), |stale| Left(ready(Ok(stale))))
        };
        let key = key.to_owned();
        let read = Read::new(&self.state, hash, &key, accept);
        Ok(read.run(start, self.clock()).await?.value)
    }

    /// Returns the value as [`get_or_spawn`](Self::get_or_spawn) does, but runs the loader inside
    /// the future of its caller. So the loader may borrow, and no task is needed.
    ///
    /// If that future is dropped, or the loader panics or exceeds `load_timeout`, one waiter starts
    /// its own loader. So a load never ends if each caller gives up before it. The caller that
    /// refreshes a stale value waits for its loader. A panic reaches only the loader's own caller.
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

    pub(crate) async fn read<E: Send + Sync + 'static, F: Future<Output = Result<V, E>>>(
        &self,
        accept: Accept,
        key: K,
        loader: impl FnOnce(K) -> F,
    ) -> Result<Found<V>, LoadError<E>> {
        let hash = self.state.hasher.even_hash(&key);
        if let Some(found) = self.hit(accept, hash, &key) {
            return Ok(found);
        }
        let read = Read::new(&self.state, hash, &key, accept);
        let clock = self.clock();
        let start = |load: _| {
            let work = loader(Load::key(&load));
            Load::run(load, work, clock, None)
        };
        read.run(start, clock).await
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
        let hash = self.state.hasher.even_hash(&key);
        if let Some(found) = self.hit(Accept::Cached, hash, &key) {
            return Ok(found.value);
        }
        let parker = Parker::new(self.clock());
        let read = Read::new(&self.state, hash, &key, Accept::Cached);
        let start = |load: _| {
            let work = ready(loader(Load::key(&load)));
            Load::run(load, work, &parker, None)
        };
        Ok(parker.block_on(read.run(start, &parker))?.value)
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
        self.state.lookup(self.state.hasher.even_hash(key), key)
    }

    /// Returns clones of the live entries, in no particular order, with no effect on them.
    ///
    /// The iterator holds no lock between its steps, so the loop may use the cache. It meets each
    /// entry once that is live during the whole pass, and may meet others.
    pub fn iter(&self) -> impl Iterator<Item = (K, V)> {
        let with_value = |Hashed { hash, key }| self.state.peek(hash, &key).map(|it| (key, it));
        self.state.scan(|_| true).filter_map(with_value)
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
        self.state.insert(key, value, None)
    }

    /// Stores a value as [`insert`](Self::insert) does, with exactly this time-to-live.
    ///
    /// # Errors
    ///
    /// As for `insert`.
    pub fn insert_for(&self, key: K, value: V, time: Duration) -> Result<(), TooHeavy> {
        self.state.insert(key, value, Some(time))
    }

    /// Changes the value of a key atomically, and returns the new one. `change` gets the live value,
    /// stale or not. The cache stores its result as [`insert`](Self::insert) does, with a new
    /// time-to-live. If the result is `None`, the key is invalidated.
    ///
    /// `change` runs without a lock, and again whenever the key has changed meanwhile. So it should
    /// have no effects, and must not itself change that key. A slow `change` may repeat for as long
    /// as other threads write the key.
    ///
    /// ```
    /// use synod_cache::Cache;
    ///
    /// fn main() -> Result<(), Box<dyn std::error::Error>> {
    ///     let visits = Cache::builder(1_000).build()?;
    ///     let count = || visits.update("/", |visits| Some(visits.unwrap_or(0) + 1));
    ///     assert_eq!((count()?, count()?), (Some(1), Some(2)));
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    ///
    /// As for `insert`. The key then has no entry.
    pub fn update(
        &self,
        key: K,
        change: impl FnMut(Option<V>) -> Option<V>,
    ) -> Result<Option<V>, TooHeavy> {
        self.state.update(key, change)
    }

    /// Removes the entry of a key. A load of this key that began earlier stores nothing, and only the calls that began
    /// earlier can get its value.
    pub fn invalidate<Q: Hash + Eq + ?Sized>(&self, key: &Q)
    where
        K: Borrow<Q>,
    {
        self.state.notify(self.state.revoke(key));
    }

    /// Invalidates a key, and returns its live value to the caller instead of the listener.
    pub fn take<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (key, entry, _) = self.state.revoke(key)?;
        if self.state.is_live(&entry) {
            return Some(entry.value);
        }
        self.state.notify(Some((key, entry, Cause::Expired)));
        None
    }

    /// Invalidates a group of keys, in one pass that clones each key. Loads of other keys still
    /// store their values.
    ///
    /// Changes of a shard wait while the pass copies its hashes, and reads wait for those changes.
    ///
    /// The pass is not one moment: a load that begins during it may read an entry of the group.
    pub fn invalidate_keys(&self, mut is_in_group: impl FnMut(&K) -> bool) {
        // The flights go first, or a load could store its value in a shard that the pass has left.
        for shard in &self.state.shards {
            let loading = Vec::from_iter(self.state.write(shard).flights.keys().cloned());
            let group = loading.iter().filter(|key| is_in_group(key));
            group.for_each(|key| self.invalidate(key));
        }
        self.remove_group(|at| is_in_group(&at.key));
    }

    /// Removes a group of entries as [`invalidate_keys`](Self::invalidate_keys) does, for a group
    /// that depends on the values. No load of *any* key that began earlier stores anything, since
    /// its value might belong to the group. So frequent calls keep slow loads out of the cache.
    pub fn invalidate_if(&self, mut is_in_group: impl FnMut(&K, &V) -> bool) {
        if !planted!(GroupInvalidationKeepsLoads) {
            for shard in &self.state.shards {
                self.state.write(shard).flights.revoke_all();
            }
        }
        let value = |Hashed { hash, key }: &Hashed<K>| {
            let shard = self.state.read(self.state.shard(*hash))?;
            Some(shard.peek(*hash, key)?.value.clone())
        };
        self.remove_group(|at| value(at).is_some_and(|value| is_in_group(&at.key, &value)));
    }

    /// Ends all entries at one moment. No load that began earlier stores anything, and no later
    /// load sees an earlier entry.
    ///
    /// It takes constant time: each shard drops its entries at its next load or change, or in
    /// [`remove_expired`](Self::remove_expired). With a listener, this call drops and reports them.
    pub fn invalidate_all(&self) {
        let state = &*self.state;
        let has_listener = state.rules.listener.is_some();
        let reported = if has_listener { &*state.shards } else { &[] };
        // The locks keep other callers from dropping the entries that the listener must get.
        let mut locks = Vec::from_iter(reported.iter().map(|shard| state.write(shard)));
        let generation = state.generation.fetch_add(1, SeqCst) + 1;
        let mut ended = Vec::from_iter(locks.iter_mut().map(|shard| shard.renew(generation)));
        drop(locks);
        let entries = ended.iter_mut().flat_map(|(entries, _)| entries.drain());
        let removed = entries.map(|(at, entry)| (at.key, entry, Cause::Invalidated));
        state.notify(Vec::from_iter(removed));
    }

    /// Removes the expired entries, in one pass over all. Reads and insertions remove them as
    /// well, so call this only to free memory, or to tell the listener, while the cache is idle.
    pub fn remove_expired(&self) {
        let state = &*self.state;
        let now = self.clock().read();
        for shard in &state.shards {
            drop(state.write(shard));
        }
        for at in state.scan(|entry| entry.is_expired(now)) {
            state.expire(now, at.hash, &at.key);
        }
    }

    /// Removes the expired entries, changes the capacity, and evicts entries until the others fit.
    /// The number of [shards](crate::Builder::shards) stays, and their tables keep their size.
    ///
    /// # Errors
    ///
    /// [`InvalidSetting`] if `capacity` is less than the number of shards, or 2⁶³ or more.
    pub fn set_capacity(&self, capacity: u64) -> Result<(), InvalidSetting> {
        let (state, shards) = (&*self.state, self.state.shards.len());
        check_capacity(capacity)?;
        if capacity < shards as u64 {
            return Err(InvalidSetting(format!(
                "capacity ({capacity}) must be at least shards ({shards}); build the cache with fewer shards"
            )));
        }
        self.remove_expired();
        state.capacity.store(capacity, SeqCst);
        let mut removed = Removed::new();
        for shard in &state.shards {
            // The share is read under the lock, so concurrent calls leave all shards equal.
            let mut shard = state.write(shard);
            shard.set_capacity(state.share(), &mut removed);
        }
        state.notify_put(removed);
        Ok(())
    }

    /// Returns the number of entries, including expired ones that are not yet removed.
    #[must_use]
    pub fn len(&self) -> usize {
        self.of_shards(Entries::len).sum()
    }

    /// Returns whether [`len`](Self::len) is zero.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the weight of the entries that [`len`](Self::len) counts. It never exceeds the capacity.
    #[must_use]
    pub fn weight(&self) -> u64 {
        self.of_shards(Entries::weight).sum()
    }

    /// Returns the counters. They are read one after another.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.state.counters.stats()
    }

    #[cfg(feature = "lock")]
    pub(crate) fn load_timeout(&self) -> Duration {
        self.state.settings.load_timeout
    }

    pub(crate) fn clock(&self) -> &C {
        &self.state.clock
    }

    /// Returns a fresh entry, if the read accepts one.
    #[inline]
    fn hit<Q: Eq + ?Sized>(&self, accept: Accept, hash: u64, key: &Q) -> Option<Found<V>>
    where
        K: Borrow<Q>,
    {
        if accept == Accept::LaterLoad {
            self.state.counters.add(Counter::Misses);
            return None;
        }
        self.state.lookup(hash, key).filter(|found| !found.is_stale)
    }

    fn of_shards<T>(&self, measure: fn(&Entries<K, V>) -> T) -> impl Iterator<Item = T> {
        let shards = self.state.shards.iter();
        shards.filter_map(move |shard| Some(measure(&self.state.read(shard)?.entries)))
    }

    fn remove_group(&self, is_in_group: impl FnMut(&Hashed<K>) -> bool) {
        let state = &*self.state;
        let mut removed = Vec::new();
        for Hashed { hash, key } in Vec::from_iter(state.scan(|_| true).filter(is_in_group)) {
            removed.extend(
                state
                    .write(state.shard(hash))
                    .remove_if(hash, &key, |_| true),
            );
        }
        self.state.notify(removed);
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
            .field("capacity", &self.state.capacity)
            .field("settings", &self.state.settings)
            .finish_non_exhaustive()
    }
}
