//! Entries in an array, and only their slots in the hash table.

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::num::NonZeroU64;

use hashbrown::HashTable;

use super::slot::{Entry, OCCUPIED, Slot};

/// Each stored hash has this bit, so that an empty cell needs no tag. The bit chooses no bucket.
const MARK: NonZeroU64 = NonZeroU64::new(1 << 56).unwrap();

/// A layout in which an empty bucket costs five bytes, whatever the size of an entry.
pub(super) struct Dense<K, V> {
    table: HashTable<Slot>,
    pub(super) cells: Vec<Option<(NonZeroU64, K, V)>>,
}

impl<K, V> Dense<K, V> {
    pub(super) const fn new() -> Self {
        Self {
            table: HashTable::new(),
            cells: Vec::new(),
        }
    }

    #[inline(always)]
    pub(super) fn find<Q: Eq + ?Sized>(&self, hash: u64, key: &Q) -> Option<(Slot, &V)>
    where
        K: Borrow<Q>,
    {
        let has_key = |slot: &Slot| self.get(*slot).1.borrow() == key;
        let slot = *self.table.find(hash | MARK.get(), has_key)?;
        Some((slot, &self.get(slot).2))
    }

    #[inline]
    pub(super) fn find_hash(&self, hash: u64) -> Option<Slot> {
        let hash = MARK | hash;
        let slot = self
            .table
            .find(hash.get(), |slot| self.get(*slot).0 == hash);
        slot.copied()
    }

    #[inline]
    pub(super) fn get(&self, slot: Slot) -> &(NonZeroU64, K, V) {
        self.cells[slot.index()].as_ref().expect(OCCUPIED)
    }

    #[inline]
    pub(super) fn insert(&mut self, hash: u64, Entry { key, value, slot }: Entry<K, V>) {
        let hash = MARK | hash;
        slot.set(&mut self.cells, Some((hash, key, value)));
        let stored_hash = |slot: &Slot| self.cells[slot.index()].as_ref().expect(OCCUPIED).0.get();
        self.table.insert_unique(hash.get(), slot, stored_hash);
    }

    #[inline(always)]
    pub(super) fn remove(&mut self, slot: Slot) -> (K, V) {
        let (hash, key, value) = self.cells[slot.index()].take().expect(OCCUPIED);
        let bucket = self.table.find_entry(hash.get(), |of| *of == slot);
        bucket.expect(OCCUPIED).remove();
        (key, value)
    }
}
