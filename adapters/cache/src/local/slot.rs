//! An entry, and the number by which the parts of a cache refer to it.

use alloc::vec::Vec;

pub(super) const OCCUPIED: &str =
    "slots come from the table, the queues or the timers, which have only occupied ones";

/// The number of an entry, until its removal. The policy and the timers keep their data in arrays of their own under this
/// number, so a hit reads only the arrays that the settings need.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Slot(pub(crate) u32);

impl Slot {
    /// The first slot for entries. The earlier ones are the sentinels of the queues.
    pub(crate) const FIRST: Self = Self(2);

    #[inline]
    pub(crate) const fn index(self) -> usize {
        self.0 as usize
    }

    /// Writes to this slot's element of `column`, which grows if necessary.
    #[inline]
    pub(crate) fn set<T: Default>(self, column: &mut Vec<T>, value: T) {
        if column.len() <= self.index() {
            self.extend(column);
        }
        column[self.index()] = value;
    }

    #[cold]
    fn extend<T: Default>(self, column: &mut Vec<T>) {
        // A full cache grows no more, so doubling would waste up to half of each column for good.
        if column.capacity() <= self.index() {
            column.reserve_exact(self.index() / 8 + self.index() + 1 - column.len());
        }
        column.resize_with(self.index() + 1, T::default);
    }
}

/// The occupied slots in ascending order. Their new numbers are in the same order, without gaps.
pub(super) struct Renumbering(pub(super) Vec<Slot>);

impl Renumbering {
    pub(super) fn slot(&self, old: Slot) -> Slot {
        Slot(Slot::FIRST.0 + self.0.binary_search(&old).expect(OCCUPIED) as u32)
    }

    /// Moves the elements of a column to their new slots, and frees the rest.
    pub(super) fn column<T: Copy + Default>(&self, column: &mut Vec<T>) {
        let earlier = core::mem::take(column);
        let values = self.0.iter().map_while(|old| earlier.get(old.index()));
        for (value, new) in values.zip(Slot::FIRST.0..) {
            Slot(new).set(column, *value);
        }
    }
}

pub(super) struct Entry<K, V> {
    pub(super) key: K,
    pub(super) value: V,
    pub(super) slot: Slot,
}
