//! The entries, by key and by slot.

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::mem::replace;

use hashbrown::HashTable;

use super::dense::Dense;
use super::slot::{Entry, OCCUPIED, Renumbering, Slot};

/// The most entries. Slots have 32 bits, and the queues need two numbers for themselves.
const MAX_ENTRIES: usize = u32::MAX as usize - 2;

#[derive(Clone, Copy, Default)]
struct Header {
    /// Kept so that removals and the growth of the table run no code of the user, which could panic.
    hash: u64,
    /// The index of the entry in the table, so that an eviction need not search for it.
    bucket: usize,
}

/// Keys and values are in the table itself, which saves a hit one access to memory, or else in
/// `dense`, which saves memory.
pub(super) struct Slab<K, V> {
    table: HashTable<Entry<K, V>>,
    headers: Vec<Header>,
    /// If it is present, `table` and `headers` stay empty.
    dense: Option<Dense<K, V>>,
    len: usize,
    /// The weights, less 1. It ends after the last slot that has had a weight above 1.
    extra_weights: Vec<u64>,
    free: Vec<Slot>,
    total_weight: u64,
}

impl<K, V> Slab<K, V> {
    pub(super) fn new(is_dense: bool) -> Self {
        Self {
            table: HashTable::new(),
            headers: Vec::new(),
            dense: is_dense.then(Dense::new),
            len: 0,
            extra_weights: Vec::new(),
            free: Vec::new(),
            total_weight: 0,
        }
    }

    #[inline(always)]
    pub(super) fn find<Q: Eq + ?Sized>(&self, hash: u64, key: &Q) -> Option<(Slot, &V)>
    where
        K: Borrow<Q>,
    {
        match &self.dense {
            Some(dense) => dense.find(hash, key),
            None => self.find_in_table(hash, key),
        }
    }

    /// Returns what [`find`](Self::find) does, for a slab that is not dense.
    #[inline(always)]
    pub(super) fn find_in_table<Q: Eq + ?Sized>(&self, hash: u64, key: &Q) -> Option<(Slot, &V)>
    where
        K: Borrow<Q>,
    {
        let entry = self.table.find(hash, |entry| entry.key.borrow() == key)?;
        Some((entry.slot, &entry.value))
    }

    #[inline]
    pub(super) fn find_hash(&self, hash: u64) -> Option<Slot> {
        if let Some(dense) = &self.dense {
            return dense.find_hash(hash);
        }
        let has_hash = |entry: &Entry<K, V>| self.headers[entry.slot.index()].hash == hash;
        Some(self.table.find(hash, has_hash)?.slot)
    }

    /// Returns the key and the value in a slot, unless it is free.
    pub(super) fn get(&self, slot: Slot) -> Option<(&K, &V)> {
        if let Some(dense) = &self.dense {
            let (_, key, value) = dense.cells[slot.index()].as_ref()?;
            return Some((key, value));
        }
        let entry = self.table.get_bucket(self.headers[slot.index()].bucket)?;
        (entry.slot == slot).then_some((&entry.key, &entry.value))
    }

    #[inline]
    pub(super) fn get_mut(&mut self, slot: Slot) -> (&mut K, &mut V) {
        if let Some(dense) = &mut self.dense {
            let (_, key, value) = dense.cells[slot.index()].as_mut().expect(OCCUPIED);
            return (key, value);
        }
        let bucket = self.headers[slot.index()].bucket;
        let entry = self.table.get_bucket_mut(bucket).expect(OCCUPIED);
        (&mut entry.key, &mut entry.value)
    }

    /// Returns whether one more entry of this weight stays within `capacity`.
    #[inline]
    pub(super) fn has_room(&self, weight: u64, capacity: u64) -> bool {
        self.total_weight + weight <= capacity && self.len() < MAX_ENTRIES
    }

    /// Adds an entry whose key is not present.
    #[inline]
    pub(super) fn insert(&mut self, hash: u64, key: K, value: V, weight: u64) -> Slot {
        let unused = Slot(Slot::FIRST.0 + self.len as u32);
        let slot = self.free.pop().unwrap_or(unused);
        let entry = Entry { key, value, slot };
        if let Some(dense) = &mut self.dense {
            dense.insert(hash, entry);
        } else {
            let bucket = self.place(hash, entry);
            slot.set(&mut self.headers, Header { hash, bucket });
        }
        self.len += 1;
        self.add_weight(slot, weight);
        slot
    }

    /// Puts `entry` in its slot, and returns the earlier one, whose key is equal.
    #[inline]
    pub(super) fn replace(&mut self, entry: Entry<K, V>, weight: u64) -> (K, V) {
        self.total_weight -= self.weight(entry.slot);
        self.add_weight(entry.slot, weight);
        let (key, value) = self.get_mut(entry.slot);
        (replace(key, entry.key), replace(value, entry.value))
    }

    #[inline]
    fn add_weight(&mut self, slot: Slot, weight: u64) {
        self.total_weight += weight;
        if weight != self.weight(slot) {
            slot.set(&mut self.extra_weights, weight - 1);
        }
    }

    /// Puts an entry whose key is not present in an occupied slot, and returns the earlier one. The
    /// weight stays. The slab must not be dense.
    #[inline(always)]
    pub(super) fn exchange(&mut self, hash: u64, entry: Entry<K, V>) -> (K, V) {
        let slot = entry.slot;
        let bucket = self.place(hash, entry);
        let header = &mut self.headers[slot.index()];
        header.hash = hash;
        let earlier = replace(&mut header.bucket, bucket);
        self.take(earlier)
    }

    #[inline(always)]
    pub(super) fn remove(&mut self, slot: Slot) -> (K, V) {
        self.len -= 1;
        self.free.push(slot);
        self.total_weight -= self.weight(slot);
        match &mut self.dense {
            Some(dense) => dense.remove(slot),
            None => self.take(self.headers[slot.index()].bucket),
        }
    }

    #[inline(always)]
    fn take(&mut self, bucket: usize) -> (K, V) {
        let entry = self.table.get_bucket_entry(bucket).ok();
        let (entry, _) = entry.expect(OCCUPIED).remove();
        (entry.key, entry.value)
    }

    /// Adds an entry to the table, and returns its bucket.
    #[inline(always)]
    fn place(&mut self, hash: u64, entry: Entry<K, V>) -> usize {
        if self.table.len() == self.table.capacity() {
            self.grow();
        }
        let no_move = |_: &_| unreachable!("the table has room");
        let placed = self.table.insert_unique(hash, entry, no_move);
        placed.bucket_index()
    }

    /// Makes room for one entry, which moves the others to new buckets.
    #[cold]
    fn grow(&mut self) {
        let stored_hash = |entry: &Entry<K, V>| self.headers[entry.slot.index()].hash;
        self.table.reserve(1, stored_hash);
        for bucket in self.table.iter_buckets() {
            let entry = self.table.get_bucket(bucket).expect(OCCUPIED);
            self.headers[entry.slot.index()].bucket = bucket;
        }
    }

    /// Moves the entries to tables of their own size, if most slots are free. The removals that
    /// have freed them pay for the pass.
    pub(super) fn shrink(&mut self) -> Option<Renumbering> {
        if self.free.len() <= self.len {
            return None;
        }
        let slots = Vec::from_iter(self.iter().map(|(slot, _)| slot));
        let mut earlier = replace(self, Self::new(self.dense.is_some()));
        for &slot in &slots {
            let (hash, weight) = (earlier.hash(slot), earlier.weight(slot));
            let (key, value) = earlier.remove(slot);
            self.insert(hash, key, value, weight);
        }
        Some(Renumbering(slots))
    }

    /// Returns a hash by which a slab of the same layout finds the key of a slot.
    #[inline]
    pub(super) fn hash(&self, slot: Slot) -> u64 {
        match &self.dense {
            Some(dense) => dense.get(slot).0.get(),
            None => self.headers[slot.index()].hash,
        }
    }

    #[inline]
    pub(super) fn weight(&self, slot: Slot) -> u64 {
        1 + self.extra_weights.get(slot.index()).unwrap_or(&0)
    }

    /// Returns the entries in the order of their slots. The order of the table would tell clients about the hash function.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Slot, (&K, &V))> {
        let slots = (Slot::FIRST.0..=u32::MAX)
            .map(Slot)
            .take(self.len + self.free.len());
        slots.filter_map(|slot| Some((slot, self.get(slot)?)))
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) const fn total_weight(&self) -> u64 {
        self.total_weight
    }
}
