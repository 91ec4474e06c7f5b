//! [`KeyRange`]: a range of keys in the order of their bytes.

use core::cmp::Ordering;
use core::fmt;
use core::ops::{Bound, RangeBounds};

use bytes::Bytes;

use crate::span::Span;

/// A range of keys in the order of their bytes. It includes its start and excludes its end. A range
/// without an end contains all keys from the start on. It is never empty.
///
/// ```
/// use synod_hashring::partition::KeyRange;
///
/// let range = KeyRange::new("b", Some("d".into()))?;
/// assert!(range.contains(b"b") && range.contains(b"czzz") && !range.contains(b"d"));
/// assert!(range.overlaps(&KeyRange::prefix("cat")));
/// # Ok::<(), synod_hashring::partition::PartitionError>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(try_from = "(Bytes, Option<Bytes>)"))]
#[cfg_attr(feature = "serde", serde(into = "(Bytes, Option<Bytes>)"))]
pub struct KeyRange {
    pub(crate) start: Bytes,
    pub(crate) end: Option<Bytes>,
}

impl KeyRange {
    /// Creates the range from `start` up to `end`. Returns both bounds as the error if the range
    /// would be empty.
    pub(super) fn between(start: Bytes, end: Option<Bytes>) -> Result<Self, (Bytes, Bytes)> {
        match end {
            Some(end) if end <= start => Err((start, end)),
            end => Ok(Self { start, end }),
        }
    }

    /// Creates the range of all keys.
    pub fn all() -> Self {
        Self::default()
    }

    /// Creates the range of the keys with this prefix.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let start = prefix.into();
        // The end is the shortest key that is greater than all keys with the prefix. If all bytes
        // are 255, there is none.
        let last = start.iter().rposition(|byte| *byte != u8::MAX);
        let end = last.map(|last| {
            let mut end = start[..=last].to_vec();
            end[last] += 1;
            end.into()
        });
        Self { start, end }
    }

    /// Creates the range that contains only this key.
    pub fn one(key: impl Into<Bytes>) -> Self {
        let start = key.into();
        let end = Some([&start, &[0][..]].concat().into());
        Self { start, end }
    }

    /// Returns the first key.
    pub fn start(&self) -> &Bytes {
        &self.start
    }

    /// Returns the first key after the range, or `None` if the range has no end.
    pub fn end(&self) -> Option<&Bytes> {
        self.end.as_ref()
    }

    /// Returns whether the range contains the key.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.start <= key && self.ends_after(key)
    }

    /// Returns whether the two ranges have a key in common.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.ends_after(&other.start) && other.ends_after(&self.start)
    }

    /// Returns the key if the range contains only one.
    pub fn single(&self) -> Option<&Bytes> {
        let (last, rest) = self.end.as_ref()?.split_last()?;
        (*last == 0 && rest == self.start).then_some(&self.start)
    }

    /// Returns whether the end is after `key`.
    pub(crate) fn ends_after(&self, key: &[u8]) -> bool {
        self.end.as_ref().is_none_or(|end| end > key)
    }

    /// Returns a range with the same start and another end, which must be after the start.
    pub(crate) fn up_to(&self, end: Option<Bytes>) -> Self {
        debug_assert!(
            end.as_ref().is_none_or(|end| *end > self.start),
            "no range is empty"
        );
        Self {
            start: self.start.clone(),
            end,
        }
    }
}

impl Span for KeyRange {
    type Key = [u8];

    fn all() -> Self {
        Self::all()
    }

    fn first(&self) -> &[u8] {
        self.start()
    }

    fn seek(&self, key: &[u8]) -> Ordering {
        match (self.start() > key, self.contains(key)) {
            (true, _) => Ordering::Greater,
            (_, true) => Ordering::Equal,
            (false, false) => Ordering::Less,
        }
    }

    fn cut(&self, other: &Self) -> [Option<Self>; 3] {
        let between =
            |start: &Bytes, end: Option<&Bytes>| Self::between(start.clone(), end.cloned()).ok();
        // A missing end is greater than any key.
        let end_by = |limit| self.end().into_iter().chain(limit).min();
        [
            between(self.start(), end_by(Some(other.start()))),
            between(self.start().max(other.start()), end_by(other.end())),
            (other.end()).and_then(|end| between(self.start().max(end), self.end())),
        ]
    }

    fn join(&self, next: &Self) -> Option<Self> {
        let is_adjacent = self.end() == Some(next.start());
        let whole = is_adjacent.then(|| Self::between(self.start().clone(), next.end().cloned()));
        whole?.ok()
    }
}

/// Allows `map.range::<[u8], _>(range)` for maps with keys of bytes.
impl RangeBounds<[u8]> for KeyRange {
    fn start_bound(&self) -> Bound<&[u8]> {
        Bound::Included(&self.start)
    }

    fn end_bound(&self) -> Bound<&[u8]> {
        self.end
            .as_deref()
            .map_or(Bound::Unbounded, Bound::Excluded)
    }
}

#[cfg(feature = "serde")]
impl From<KeyRange> for (Bytes, Option<Bytes>) {
    fn from(range: KeyRange) -> Self {
        (range.start, range.end)
    }
}

impl fmt::Display for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"..", self.start.escape_ascii())?;
        match &self.end {
            Some(end) => write!(f, "\"{}\"", end.escape_ascii()),
            None => Ok(()),
        }
    }
}

impl fmt::Debug for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
