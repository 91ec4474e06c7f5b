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

pub(super) struct Entry<K, V> {
    pub(super) key: K,
    pub(super) value: V,
    pub(super) slot: Slot,
}
