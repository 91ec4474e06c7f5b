//! The running loads that callers may join, and that may store their value.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::any::Any;
use core::borrow::Borrow;

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::Shared;
use hashbrown::HashTable;
use synod_time::Instant;

/// One load. Loads of the same shard that begin later have greater numbers.
#[derive(Clone, Copy)]
pub(super) struct Flight {
    pub(super) number: u64,
    pub(super) deadline: Instant,
}

pub(super) type Waiters<V> = oneshot::Sender<Arc<Outcome<V>>>;
/// It ends without an outcome if the loader is cancelled, panics or times out.
pub(super) type Awaited<V> = Shared<oneshot::Receiver<Arc<Outcome<V>>>>;

pub(super) enum Outcome<V> {
    Loaded {
        value: V,
        expires: Option<Instant>,
    },
    /// Each caller has its own type of error.
    Failed(Arc<dyn Any + Send + Sync>),
}

/// The flights of one shard.
pub(super) struct Flights<K, V> {
    valid: HashTable<(u64, K, Flight)>,
    /// The channels by the number of their load, which removes its own, also after a revocation.
    /// The first waiter makes the channel, so a load without waiters allocates nothing.
    joined: BTreeMap<u64, (Waiters<V>, Awaited<V>)>,
    /// The number of the next load.
    pub(super) begun: u64,
}

impl<K: Eq, V> Flights<K, V> {
    pub(super) const fn new() -> Self {
        Self {
            valid: HashTable::new(),
            joined: BTreeMap::new(),
            begun: 0,
        }
    }

    #[inline]
    pub(super) fn find(&self, hash: u64, key: &K) -> Option<Flight> {
        let (_, _, flight) = self.valid.find(hash, |(_, of, _)| of == key)?;
        Some(*flight)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &K> {
        self.valid.iter().map(|(_, key, _)| key)
    }

    /// Adds a flight for a key that has none, and returns its number.
    #[inline]
    pub(super) fn begin(&mut self, hash: u64, key: K, deadline: Instant) -> u64 {
        let number = self.begun;
        self.begun += 1;
        let flight = (hash, key, Flight { number, deadline });
        self.valid.insert_unique(hash, flight, |(hash, ..)| *hash);
        number
    }

    /// Removes the flight of a key. Its waiters still get its outcome: their calls began before this one.
    #[inline]
    pub(super) fn revoke<Q: Eq + ?Sized>(&mut self, hash: u64, key: &Q)
    where
        K: Borrow<Q>,
    {
        if !self.valid.is_empty()
            && let Ok(flight) = self.valid.find_entry(hash, |(_, of, _)| of.borrow() == key)
        {
            flight.remove();
        }
    }

    pub(super) fn revoke_all(&mut self) {
        self.valid = HashTable::new();
    }

    /// Returns the future of a flight's outcome.
    pub(super) fn join(&mut self, flight: Flight) -> Awaited<V> {
        let (_, awaited) = self.joined.entry(flight.number).or_insert_with(|| {
            let (waiters, outcome) = oneshot::channel();
            (waiters, outcome.shared())
        });
        awaited.clone()
    }

    /// Returns the waiters of a load. Call it under the same lock as `finish`, after which none joins.
    #[inline]
    pub(super) fn take_waiters(&mut self, number: u64) -> Option<Waiters<V>> {
        Some(self.joined.remove(&number)?.0)
    }

    /// Removes the flight with this number, and returns its key. Returns `None` if it was revoked.
    pub(super) fn finish(&mut self, hash: u64, number: u64) -> Option<K> {
        let flight = self
            .valid
            .find_entry(hash, |(.., flight)| flight.number == number);
        let ((_, key, _), _) = flight.ok()?.remove();
        Some(key)
    }
}
