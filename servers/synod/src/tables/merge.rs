//! The entries of a range, as later writes have changed them.

use std::cmp::Ordering;
use std::collections::{BTreeMap, btree_map};
use std::ops::{Bound, Range};

use lsm_tree::Slice;

use super::fault::Result;

/// A key and a value.
pub(super) type Row = (Slice, Slice);

/// A key and its value, or `None` if the key was removed.
pub(super) type Entry = (Slice, Option<Slice>);

/// Entries in memory, one for each key.
pub(super) type Writes = BTreeMap<Slice, Option<Slice>>;

/// The entries of a range, in the order of their keys.
pub(super) type Entries<'a> = Box<dyn DoubleEndedIterator<Item = Result<Entry>> + Send + 'a>;

/// The two ends of a range, as positions in an array.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum End {
    Front,
    Back,
}

impl End {
    pub(super) fn take<T>(self, from: &mut impl DoubleEndedIterator<Item = T>) -> Option<T> {
        match self {
            Self::Front => from.next(),
            Self::Back => from.next_back(),
        }
    }
}

/// Returns the `earlier` entries of a range of keys, after these writes.
pub(super) fn overlay<'a>(
    earlier: Entries<'a>,
    writes: &'a Writes,
    keys: &Range<impl AsRef<[u8]>>,
) -> Entries<'a> {
    let start = Bound::Included(keys.start.as_ref());
    let written = writes.range::<[u8], _>((start, Bound::Excluded(keys.end.as_ref())));
    if written.clone().next().is_none() {
        return earlier;
    }
    Box::new(Merged {
        earlier,
        ahead: [None, None],
        written,
    })
}

struct Merged<'a> {
    earlier: Entries<'a>,
    /// The earlier entry at each end that was read, and is not returned yet.
    ahead: [Option<Entry>; 2],
    written: btree_map::Range<'a, Slice, Option<Slice>>,
}

impl Merged<'_> {
    fn step(&mut self, end: End) -> Result<Option<Entry>> {
        let (near, far) = (end as usize, 1 - end as usize);
        if self.ahead[near].is_none() {
            let next = end.take(&mut self.earlier).transpose()?;
            self.ahead[near] = next.or_else(|| self.ahead[far].take());
        }
        let Some((key, value)) = end.take(&mut self.written.clone()) else {
            return Ok(self.ahead[near].take());
        };
        let order = self.ahead[near].as_ref().map(|it| it.0.cmp(key));
        match (order, end) {
            (Some(Ordering::Less), End::Front) | (Some(Ordering::Greater), End::Back) => {
                return Ok(self.ahead[near].take());
            }
            (Some(Ordering::Equal), _) => self.ahead[near] = None,
            (Some(_) | None, _) => {}
        }
        end.take(&mut self.written);
        Ok(Some((key.clone(), value.clone())))
    }
}

impl Iterator for Merged<'_> {
    type Item = Result<Entry>;

    fn next(&mut self) -> Option<Self::Item> {
        self.step(End::Front).transpose()
    }
}

impl DoubleEndedIterator for Merged<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.step(End::Back).transpose()
    }
}
