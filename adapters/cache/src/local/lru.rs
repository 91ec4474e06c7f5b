//! The plain cache for those who need no settings.

use core::borrow::Borrow;
use core::hash::Hash;

use synod_time::Instant;

use super::cache::LocalCache;
use super::order::Policy;

/// Nothing expires, so any instant will do.
const NOW: Instant = Instant::START;

/// A map of limited size, which evicts the least recently used entry.
///
/// It is a [`LocalCache`] with [`Policy::Lru`] and no other setting, so its methods need no time
/// and return no error. Use `LocalCache` itself for expiry, weights, loads or a listener.
#[derive(Debug)]
pub struct LruCache<K, V>(LocalCache<K, V>);

impl<K: Hash + Eq, V> LruCache<K, V> {
    /// Creates a cache for at most `capacity` entries.
    ///
    /// # Panics
    ///
    /// If `capacity` is zero, or 2⁶³ or more.
    #[must_use]
    pub fn new(capacity: u64) -> Self {
        let cache = LocalCache::builder(capacity).policy(Policy::Lru).build();
        Self(cache.unwrap_or_else(|error| panic!("{error}")))
    }

    /// Stores a value, as the most recently used one.
    #[inline]
    pub fn insert(&mut self, key: K, value: V) {
        // Only a weigher can make an entry too heavy.
        _ = self.0.insert(NOW, key, value);
    }

    /// Returns a value, and makes it the most recently used one.
    #[inline(always)]
    pub fn get<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.0.get(NOW, key)
    }

    /// Returns a value as [`get`](Self::get) does, for a change in place.
    pub fn get_mut<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.0.get_mut(NOW, key)
    }

    /// Returns a value, with no effect on the order.
    pub fn peek<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.0.peek(NOW, key)
    }

    /// Returns the least recently used entry, with no effect on the order.
    pub fn peek_oldest(&mut self) -> Option<(&K, &V)> {
        self.0.peek_oldest(NOW)
    }

    /// Returns the entries, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.0.iter(NOW)
    }

    /// Removes the entry of a key, and returns its value.
    pub fn take<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.0.take(NOW, key)
    }

    /// Removes and returns the least recently used entry.
    pub fn take_oldest(&mut self) -> Option<(K, V)> {
        self.0.take_oldest(NOW)
    }

    /// Removes all entries.
    pub fn invalidate_all(&mut self) {
        self.0.invalidate_all();
    }

    /// Changes the capacity, and evicts entries until the others fit.
    ///
    /// # Panics
    ///
    /// As [`new`](Self::new) does.
    pub fn set_capacity(&mut self, capacity: u64) {
        let result = self.0.set_capacity(NOW, capacity);
        result.unwrap_or_else(|error| panic!("{error}"));
    }

    /// Returns the number of entries.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether the cache has no entry.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
