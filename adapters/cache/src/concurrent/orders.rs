//! The orders of the entries of a shard that `quick_cache` does not know: by expiry, and by use.

use alloc::vec::Vec;
use std::sync::{Mutex, PoisonError};

use super::entry::Entry;
use crate::local::{Queue, Queues, Schedule, Slot};
use crate::planted::planted;

/// Each entry that is in one of the orders has a slot.
pub(super) struct Orders {
    /// A timer for each entry that can expire. A hit takes only the lock for readers and does not
    /// move the timer, so an entry with a time-to-idle may still be live when its timer is due.
    pub(super) timers: Schedule,
    /// All entries of an LRU cache, in the order of their last use.
    uses: Option<Mutex<Queues>>,
    /// The hash of the key in each slot.
    hashes: Vec<u64>,
    free: Vec<Slot>,
}

impl Orders {
    pub(super) fn new(is_lru: bool) -> Self {
        Self {
            timers: Schedule::new(),
            uses: is_lru.then(|| Mutex::new(Queues::new())),
            hashes: Vec::new(),
            free: Vec::new(),
        }
    }

    #[inline]
    pub(super) const fn is_lru(&self) -> bool {
        self.uses.is_some()
    }

    /// Returns whether no entry has ever had a slot.
    #[inline]
    pub(super) fn are_unused(&self) -> bool {
        self.hashes.is_empty()
    }

    /// Returns whether an entry belongs in any order.
    #[inline]
    pub(super) fn apply_to<V>(&self, entry: &Entry<V>) -> bool {
        entry.ages() || self.is_lru()
    }

    /// Puts a new entry into the orders that apply to it.
    #[inline]
    pub(super) fn add<V>(&mut self, hash: u64, entry: &mut Entry<V>) {
        if self.apply_to(entry)
            && let Ok(unused) = u32::try_from(self.hashes.len())
        {
            let unused = Slot(unused).max(Slot::FIRST);
            let slot = self.free.pop().unwrap_or(unused);
            slot.set(&mut self.hashes, hash);
            entry.set_slot(slot);
            if entry.ages() {
                self.timers.start(slot, entry.end());
            }
            if let Some(uses) = self.uses() {
                uses.push_back(Queue::Main, slot);
            }
        }
    }

    #[inline]
    pub(super) fn hit<V>(&self, entry: &Entry<V>) {
        if let Some(uses) = &self.uses
            && let Some(slot) = entry.slot()
            && !planted!(LruIgnoresHits)
        {
            let mut uses = uses.lock().unwrap_or_else(PoisonError::into_inner);
            uses.move_to_back(&[slot]);
        }
    }

    /// Frees the slot of an entry that has left the shard, unless it is free already.
    #[inline]
    pub(super) fn remove<V>(&mut self, entry: &mut Entry<V>) {
        if let Some(slot) = entry.slot() {
            entry.set_slot(Slot::default());
            self.timers.stop(slot);
            if let Some(uses) = self.uses() {
                uses.remove(slot);
            }
            self.free.push(slot);
        }
    }

    /// Returns the least recently used entry of an LRU cache.
    #[inline]
    pub(super) fn oldest(&mut self) -> Option<Slot> {
        self.uses()?.front(Queue::Main)
    }

    #[inline]
    pub(super) fn hash(&self, slot: Slot) -> u64 {
        self.hashes[slot.index()]
    }

    #[inline]
    fn uses(&mut self) -> Option<&mut Queues> {
        let uses = self.uses.as_mut()?.get_mut();
        Some(uses.unwrap_or_else(PoisonError::into_inner))
    }
}
