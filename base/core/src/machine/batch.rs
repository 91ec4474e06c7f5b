//! An ordered list that does not allocate while it holds one item.

use alloc::vec::Vec;
use core::iter;

/// An ordered list of records that are written together. The first item is stored inline, because
/// most writes of a lightly loaded machine have one record.
///
/// ```
/// use synod_core::machine::Batch;
///
/// let mut batch = Batch::from(1);
/// batch.push(2);
/// assert_eq!(batch.len(), 2);
/// assert_eq!(batch.into_iter().collect::<Vec<_>>(), [1, 2]);
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Batch<R> {
    head: Option<R>,
    rest: Vec<R>,
}

impl<R> Batch<R> {
    /// Creates an empty batch.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            head: None,
            rest: Vec::new(),
        }
    }

    /// Appends a record.
    pub fn push(&mut self, record: R) {
        self.push_with(|| record);
    }

    /// Appends the record that `make` returns, which is built in place if it is the first.
    #[inline(always)]
    pub(crate) fn push_with(&mut self, make: impl FnOnce() -> R) {
        if self.head.is_none() {
            self.head.get_or_insert_with(make);
        } else {
            self.rest.push(make());
        }
    }

    /// Returns the number of records.
    #[must_use]
    pub fn len(&self) -> usize {
        usize::from(self.head.is_some()) + self.rest.len()
    }

    /// Returns whether the batch has no records.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.head.is_none()
    }

    /// Returns the records in order.
    pub fn iter(&self) -> impl Iterator<Item = &R> {
        self.head.iter().chain(&self.rest)
    }

    /// Keeps the first `count` records, as a storage does that crashes during a write.
    pub fn truncate(&mut self, count: usize) {
        if count == 0 {
            *self = Self::new();
        } else {
            self.rest.truncate(count - 1);
        }
    }
}

impl<R> Default for Batch<R> {
    fn default() -> Self {
        Self::new()
    }
}

impl<R> From<R> for Batch<R> {
    fn from(record: R) -> Self {
        Self {
            head: Some(record),
            rest: Vec::new(),
        }
    }
}

impl<R> FromIterator<R> for Batch<R> {
    fn from_iter<I: IntoIterator<Item = R>>(records: I) -> Self {
        let mut records = records.into_iter();
        Self {
            head: records.next(),
            rest: records.collect(),
        }
    }
}

impl<R> Extend<R> for Batch<R> {
    fn extend<I: IntoIterator<Item = R>>(&mut self, records: I) {
        records.into_iter().for_each(|record| self.push(record));
    }
}

impl<R> IntoIterator for Batch<R> {
    type Item = R;
    type IntoIter = iter::Chain<core::option::IntoIter<R>, alloc::vec::IntoIter<R>>;

    fn into_iter(self) -> Self::IntoIter {
        self.head.into_iter().chain(self.rest)
    }
}
