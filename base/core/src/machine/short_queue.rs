//! A queue that is cheapest while it holds one item.

use alloc::collections::VecDeque;

/// A queue whose last item is stored inline.
///
/// Most queues of a lightly loaded machine hold at most one item: one write, or one message in
/// flight. Such an item needs neither an allocation nor the index arithmetic of a ring buffer. The
/// methods mean the same as those of [`VecDeque`].
///
/// ```
/// use synod_core::machine::ShortQueue;
///
/// let mut queue = ShortQueue::new();
/// queue.push_back(1);
/// queue.push_back(2);
/// assert_eq!((queue.pop_front(), queue.front()), (Some(1), Some(&2)));
/// ```
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ShortQueue<T> {
    earlier: VecDeque<T>,
    /// `None` only if the queue is empty, so that queues with equal items have equal fields.
    last: Option<T>,
}

impl<T> ShortQueue<T> {
    /// Creates an empty queue.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            earlier: VecDeque::new(),
            last: None,
        }
    }

    /// Appends an item.
    #[inline(always)]
    pub fn push_back(&mut self, item: T) {
        if self.last.is_none() {
            self.last = Some(item);
        } else {
            self.push_another(item);
        }
    }

    #[inline(never)]
    fn push_another(&mut self, item: T) {
        if let Some(before) = self.last.replace(item) {
            self.earlier.push_back(before);
        }
    }

    /// Returns the number of items.
    #[must_use]
    pub fn len(&self) -> usize {
        self.earlier.len() + usize::from(self.last.is_some())
    }

    /// Returns whether the queue has no items.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.last.is_none()
    }

    /// Returns the first item.
    #[inline(always)]
    #[must_use]
    pub fn front(&self) -> Option<&T> {
        let last = self.last.as_ref()?;
        Some(self.earlier.front().unwrap_or(last))
    }

    /// Returns the last item.
    #[must_use]
    pub const fn back(&self) -> Option<&T> {
        self.last.as_ref()
    }

    /// Returns the items in order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.earlier.iter().chain(&self.last)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.earlier.iter_mut().chain(&mut self.last)
    }

    /// Removes the first item.
    #[inline(always)]
    pub fn pop_front(&mut self) -> Option<T> {
        if self.earlier.is_empty() {
            self.last.take()
        } else {
            self.earlier.pop_front()
        }
    }

    /// Removes the last item.
    pub fn pop_back(&mut self) -> Option<T> {
        core::mem::replace(&mut self.last, self.earlier.pop_back())
    }

    /// Visits the items in order, and removes those for which `stays` returns `false`.
    #[inline(never)]
    pub fn retain(&mut self, mut stays: impl FnMut(&T) -> bool) {
        self.earlier.retain(&mut stays);
        if !self.last.as_ref().is_none_or(stays) {
            self.pop_back();
        }
    }

    /// Removes all items.
    pub fn clear(&mut self) {
        self.earlier.clear();
        self.last = None;
    }
}

impl<T> Default for ShortQueue<T> {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Rng;

    #[test]
    fn a_short_queue_behaves_like_a_ring_buffer() {
        let mut rng = Rng::new(1);
        let (mut queue, mut ring) = (ShortQueue::new(), VecDeque::new());
        for item in 0..5_000 {
            match rng.below(12) {
                0 => {
                    queue.clear();
                    ring.clear();
                }
                1 => {
                    queue.retain(|kept| kept % 3 > 0);
                    ring.retain(|kept| kept % 3 > 0);
                }
                2 | 3 => assert_eq!(queue.pop_front(), ring.pop_front()),
                4 => assert_eq!(queue.pop_back(), ring.pop_back()),
                _ => {
                    queue.push_back(item);
                    ring.push_back(item);
                }
            }
            assert!(queue.iter().eq(&ring), "{queue:?} is not {ring:?}");
            assert_eq!((queue.front(), queue.back()), (ring.front(), ring.back()));
            assert_eq!(
                (queue.len(), queue.is_empty()),
                (ring.len(), ring.is_empty())
            );
        }
    }
}
