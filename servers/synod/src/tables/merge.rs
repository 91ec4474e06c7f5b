//! The stored rows of a range, as the writes of a transaction have changed them.

use std::cmp::Ordering;
use std::collections::btree_map::Range;

use fjall::Slice;

/// A key and a value.
pub(super) type Row = (Slice, Slice);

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

/// The rows of both, in the order of their keys. A written row replaces or removes a stored one.
pub(super) struct Merged<'a, I> {
    stored: I,
    /// The stored row at each end that was read, and is not returned yet.
    ahead: [Option<Row>; 2],
    written: Range<'a, Vec<u8>, Option<Slice>>,
}

impl<'a, E, I: DoubleEndedIterator<Item = Result<Row, E>>> Merged<'a, I> {
    pub(super) const fn new(stored: I, written: Range<'a, Vec<u8>, Option<Slice>>) -> Self {
        Self {
            stored,
            ahead: [None, None],
            written,
        }
    }

    fn step(&mut self, end: End) -> Result<Option<Row>, E> {
        let (near, far) = (end as usize, 1 - end as usize);
        loop {
            if self.ahead[near].is_none() {
                let next = end.take(&mut self.stored).transpose()?;
                self.ahead[near] = next.or_else(|| self.ahead[far].take());
            }
            let Some((key, value)) = end.take(&mut self.written.clone()) else {
                return Ok(self.ahead[near].take());
            };
            let order = self.ahead[near].as_ref().map(|it| it.0[..].cmp(key));
            match (order, end) {
                (Some(Ordering::Less), End::Front) | (Some(Ordering::Greater), End::Back) => {
                    return Ok(self.ahead[near].take());
                }
                (Some(Ordering::Equal), _) => self.ahead[near] = None,
                (Some(_) | None, _) => {}
            }
            end.take(&mut self.written);
            if let Some(value) = value {
                return Ok(Some((key.into(), value.clone())));
            }
        }
    }
}

impl<E, I: DoubleEndedIterator<Item = Result<Row, E>>> Iterator for Merged<'_, I> {
    type Item = Result<Row, E>;

    fn next(&mut self) -> Option<Self::Item> {
        self.step(End::Front).transpose()
    }
}

impl<E, I: DoubleEndedIterator<Item = Result<Row, E>>> DoubleEndedIterator for Merged<'_, I> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.step(End::Back).transpose()
    }
}
