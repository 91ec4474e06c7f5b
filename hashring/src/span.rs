//! [`Span`]: ranges of keys or hashes.

use core::cmp::Ordering;
use core::fmt;

use crate::error::PlacementError;
use crate::hash::KeyHash;

/// A range of neighbouring keys, which is never empty. [`HashRange`] is a range of hashes, and
/// [`KeyRange`](crate::partition::KeyRange) a range of keys in the order of their bytes.
pub trait Span: Clone + Eq + fmt::Debug {
    /// The type of the elements: a hash or a key.
    type Key: ?Sized;

    /// Returns the range of all keys.
    fn all() -> Self;

    /// Returns the first key.
    fn first(&self) -> &Self::Key;

    /// Compares the range with `key`: `Less` if the range ends before the key, `Equal` if it
    /// contains the key, and `Greater` if it starts after the key.
    fn seek(&self, key: &Self::Key) -> Ordering;

    /// Returns the parts of this range that are before, inside and after `other`.
    fn cut(&self, other: &Self) -> [Option<Self>; 3];

    /// Returns the union with `next`, if `next` starts where this range ends.
    fn join(&self, next: &Self) -> Option<Self>;

    /// Compares the range with `other`. The result is [`Equal`](Ordering::Equal) if they have a key
    /// in common.
    fn order(&self, other: &Self) -> Ordering {
        match self.cut(other) {
            [_, Some(_), _] => Ordering::Equal,
            [Some(_), None, _] => Ordering::Less,
            [None, None, _] => Ordering::Greater,
        }
    }
}

/// A range of hashes that includes both ends.
///
/// ```
/// use synod_hashring::{HashRange, KeyHash};
///
/// let half = HashRange::new(KeyHash(0), KeyHash(u64::MAX / 2))?;
/// assert!(half.contains(KeyHash(7)));
/// assert_eq!(half.share(), 0.5);
/// # Ok::<(), synod_hashring::PlacementError>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(try_from = "(u64, u64)", into = "(u64, u64)"))]
pub struct HashRange {
    pub(crate) first: KeyHash,
    pub(crate) last: KeyHash,
}

impl HashRange {
    /// All hashes.
    pub const ALL: Self = Self {
        first: KeyHash(0),
        last: KeyHash(u64::MAX),
    };

    /// Creates the range from `first` to `last`.
    ///
    /// # Errors
    ///
    /// [`PlacementError::Backwards`] if `last` is less than `first`.
    pub fn new(first: KeyHash, last: KeyHash) -> Result<Self, PlacementError> {
        if last < first {
            return Err(PlacementError::Backwards { first, last });
        }
        Ok(Self { first, last })
    }

    /// Returns the range from `first` to `last`, or `None` if it would be empty.
    fn within(first: KeyHash, last: KeyHash) -> Option<Self> {
        Self::new(first, last).ok()
    }

    /// Returns the first hash.
    pub const fn first(self) -> KeyHash {
        self.first
    }

    /// Returns the last hash.
    pub const fn last(self) -> KeyHash {
        self.last
    }

    /// Returns whether the range contains the hash.
    pub fn contains(self, key: KeyHash) -> bool {
        (self.first..=self.last).contains(&key)
    }

    /// Returns the approximate fraction of all hashes that the range contains, for reports.
    pub fn share(self) -> f64 {
        // As a float, the greatest hash rounds up to the number of hashes.
        ((self.last.0 - self.first.0) as f64 + 1.0) / u64::MAX as f64
    }
}

impl Span for HashRange {
    type Key = KeyHash;

    fn all() -> Self {
        Self::ALL
    }

    fn first(&self) -> &KeyHash {
        &self.first
    }

    fn seek(&self, key: &KeyHash) -> Ordering {
        match (self.last < *key, self.first > *key) {
            (true, _) => Ordering::Less,
            (_, true) => Ordering::Greater,
            (false, false) => Ordering::Equal,
        }
    }

    fn cut(&self, other: &Self) -> [Option<Self>; 3] {
        let before = other.first.0.checked_sub(1).map(KeyHash);
        let after = other.last.0.checked_add(1).map(KeyHash);
        [
            before.and_then(|last| Self::within(self.first, self.last.min(last))),
            Self::within(self.first.max(other.first), self.last.min(other.last)),
            after.and_then(|first| Self::within(self.first.max(first), self.last)),
        ]
    }

    fn join(&self, next: &Self) -> Option<Self> {
        let is_adjacent = self.last.0.checked_add(1) == Some(next.first.0);
        is_adjacent.then_some(Self {
            last: next.last,
            ..*self
        })
    }
}

impl fmt::Display for HashRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}..={:?}", self.first, self.last)
    }
}

impl fmt::Debug for HashRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(feature = "serde")]
impl TryFrom<(u64, u64)> for HashRange {
    type Error = PlacementError;

    fn try_from((first, last): (u64, u64)) -> Result<Self, PlacementError> {
        Self::new(KeyHash(first), KeyHash(last))
    }
}

#[cfg(feature = "serde")]
impl From<HashRange> for (u64, u64) {
    fn from(range: HashRange) -> Self {
        (range.first.0, range.last.0)
    }
}
