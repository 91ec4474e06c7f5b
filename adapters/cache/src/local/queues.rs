//! Two doubly linked queues of slots in one array.

use alloc::vec::Vec;
use core::iter::successors;

use super::slot::{Renumbering, Slot};

/// A queue, and the slot of its sentinel. Only S3-FIFO uses the small one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Queue {
    #[default]
    Main,
    Small,
}

/// The sentinel of the main queue.
pub(super) const MAIN: Slot = Slot(Queue::Main as u32);

#[derive(Clone, Copy, Default)]
struct Link {
    previous: Slot,
    next: Slot,
}

/// Each queue is a ring through its sentinel, so no operation has a case for the ends. A slot is in
/// at most one queue.
pub(crate) struct Queues(Vec<Link>);

impl Queues {
    pub(crate) fn new() -> Self {
        let empty = |at| Link {
            previous: at,
            next: at,
        };
        Self((0..Slot::FIRST.0).map(Slot).map(empty).collect())
    }

    #[inline]
    pub(crate) fn front(&self, queue: Queue) -> Option<Slot> {
        self.next(Slot(queue as u32))
    }

    #[inline]
    pub(super) fn next(&self, slot: Slot) -> Option<Slot> {
        Some(self.0[slot.index()].next).filter(|next| *next >= Slot::FIRST)
    }

    #[inline]
    pub(super) fn previous(&self, slot: Slot) -> Option<Slot> {
        Some(self.0[slot.index()].previous).filter(|previous| *previous >= Slot::FIRST)
    }

    #[inline]
    pub(crate) fn push_back(&mut self, queue: Queue, slot: Slot) {
        self.insert_after(self.0[queue as usize].previous, slot);
    }

    #[inline]
    pub(super) fn insert_after(&mut self, previous: Slot, slot: Slot) {
        let next = self.0[previous.index()].next;
        slot.set(&mut self.0, Link { previous, next });
        self.0[previous.index()].next = slot;
        self.0[next.index()].previous = slot;
    }

    #[inline]
    pub(crate) fn remove(&mut self, slot: Slot) {
        unlink(&mut self.0, slot);
    }

    pub(super) fn renumber(&mut self, new: &Renumbering) {
        let earlier = core::mem::replace(self, Self::new());
        for queue in [Queue::Main, Queue::Small] {
            for slot in successors(earlier.front(queue), |slot| earlier.next(*slot)) {
                self.push_back(queue, new.slot(slot));
            }
        }
    }

    /// Moves slots to the back of the main queue, one after another.
    pub(crate) fn move_to_back(&mut self, slots: &[Slot]) {
        let links = self.0.as_mut_slice();
        // The ring is open at the back until the end of the loop.
        let mut last = links[MAIN.index()].previous;
        for &slot in slots {
            if slot != last {
                unlink(links, slot);
                links[slot.index()].previous = last;
                links[last.index()].next = slot;
                last = slot;
            }
        }
        links[last.index()].next = MAIN;
        links[MAIN.index()].previous = last;
    }
}

#[inline]
fn unlink(links: &mut [Link], slot: Slot) {
    let Link { previous, next } = links[slot.index()];
    links[previous.index()].next = next;
    links[next.index()].previous = previous;
}
