//! The [`Slot`]s of a keyed limiter whose keys are told apart by their hashes.

use alloc::boxed::Box;
use core::sync::atomic::AtomicU8;
use core::sync::atomic::Ordering::{Acquire, Release};
use std::sync::OnceLock;

use super::lock_free::{SharedPace, Slot};
use crate::keyed::Entry;

pub(super) const MAX_SHARDS: usize = 64;

/// A set-associative cache of the arrival times in the tables of a limiter. A set has two cache
/// lines, and most decisions touch only the one that their key prefers. A key that finds no free
/// slot in its set is decided by its table.
///
/// Level `n` has `2^n` sets, except that level 0 has none. A level is never freed, since a thread
/// may be reading it. When the cache grows, each key misses once and moves to the new level.
#[derive(Default)]
pub(super) struct Slots {
    level: AtomicU8,
    levels: [OnceLock<Box<[Set]>>; 32],
    pub(super) pace: SharedPace,
}

#[derive(Default)]
#[repr(align(128))]
struct Set([Slot; 8]);

impl Slots {
    /// Returns the slot of a key if the current level has one.
    #[inline(always)]
    pub(super) fn find(&self, fingerprint: u64) -> Option<&Slot> {
        let Set(slots) = self.set(self.level.load(Acquire), fingerprint)?;
        let search = |line: usize| {
            // A search that stops at the match would mispredict a branch in every second call.
            let position = |n: usize| n * usize::from(slots[line | n].owner() == fingerprint);
            let slot = &slots[line | position(1) | position(2) | position(3)];
            (slot.owner() == fingerprint).then_some(slot)
        };
        let line = preferred_line(fingerprint);
        search(line).or_else(|| search(line ^ 4))
    }

    /// Brings an entry up to date, and leaves its further decisions to the table.
    #[inline]
    pub(super) fn close<O>(&self, entry: &mut Entry<O>) {
        if let Some((level, position)) = entry.slot.take()
            && let Some(Set(slots)) = self.set(level, entry.fingerprint)
        {
            slots[usize::from(position)].close(&mut entry.usage, &self.pace);
        }
    }

    /// Takes over the decisions for a closed entry with the default quota, in a level with at least
    /// `sets`.
    pub(super) fn open<O>(&self, entry: &mut Entry<O>, sets: usize) {
        let Some(arrival) = self.pace.arrival(&entry.usage, &entry.quota) else {
            return;
        };
        // Level 0 has no set.
        let needed = sets.max(2).next_power_of_two().ilog2() as u8;
        if needed > self.level.load(Acquire) {
            self.levels[usize::from(needed)]
                .get_or_init(|| (0..1_usize << needed).map(|_| Set::default()).collect());
            self.level.fetch_max(needed, Release);
        }
        let level = self.level.load(Acquire);
        if let Some(Set(slots)) = self.set(level, entry.fingerprint)
            && let mut positions = (0..slots.len()).map(|n| n ^ preferred_line(entry.fingerprint))
            && let Some(position) = positions.find(|n| slots[*n].is_closed())
        {
            slots[position].open(entry.fingerprint, arrival, &self.pace);
            entry.slot = Some((level, position as u8));
        }
    }

    #[inline(always)]
    fn set(&self, level: u8, fingerprint: u64) -> Option<&Set> {
        let sets = self.levels[usize::from(level)].get()?;
        sets.get(index(fingerprint, sets.len()))
    }
}

/// Returns the position of the first slot in the line that a key tries first.
#[inline(always)]
const fn preferred_line(fingerprint: u64) -> usize {
    fingerprint as usize & 4
}

/// Chooses among a power of two of shards or sets. There are no fewer sets than shards, so each
/// set belongs to one shard, whose mutex orders the opening and closing of its slots.
#[inline(always)]
pub(super) const fn index(fingerprint: u64, len: usize) -> usize {
    // The hash table of a shard uses the lowest and the highest bits.
    let shard = (fingerprint >> 32) as usize % MAX_SHARDS;
    // Neighbours in that table share a set, so a new key has just read the slot of the key that
    // it evicts.
    let neighbours = fingerprint as u32 as usize / 8;
    (neighbours.wrapping_mul(MAX_SHARDS) | shard) & (len - 1)
}
