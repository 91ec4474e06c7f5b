//! Slots in the order of their instants.

use alloc::vec::Vec;

use synod_time::Instant;

use super::queues::{MAIN, Queue, Queues};
use super::slot::{Renumbering, Slot};

/// The children of a node of the heap.
const ARITY: usize = 4;

#[derive(Clone, Copy)]
struct Timer {
    end: Instant,
    /// Whether the slot is in `in_order`.
    is_in_order: bool,
    /// Otherwise, its index in `out_of_order`.
    position: u32,
}

/// At most one timer for each slot. If all timers have one length, each new one ends last, and a
/// queue keeps their order in constant time.
pub(crate) struct Schedule {
    /// Empty until the first timer starts.
    timers: Vec<Option<Timer>>,
    in_order: Queues,
    /// A min-heap of the timers that began with an earlier end than the last one in the queue.
    out_of_order: Vec<(Instant, Slot)>,
}

impl Schedule {
    pub(crate) fn new() -> Self {
        Self {
            timers: Vec::new(),
            in_order: Queues::new(),
            out_of_order: Vec::new(),
        }
    }

    /// Starts the timer of a slot that has none.
    #[inline(always)]
    pub(crate) fn start(&mut self, slot: Slot, end: Instant) {
        let last = self.in_order.previous(MAIN);
        let is_in_order = last.and_then(|last| self.end(last)) <= Some(end);
        slot.set(
            &mut self.timers,
            Some(Timer {
                end,
                is_in_order,
                position: 0,
            }),
        );
        if is_in_order {
            self.in_order.push_back(Queue::Main, slot);
        } else {
            self.out_of_order.push((end, slot));
            self.sift(self.out_of_order.len() - 1);
        }
    }

    #[inline]
    pub(crate) fn stop(&mut self, slot: Slot) {
        match self.timers.get_mut(slot.index()).and_then(Option::take) {
            Some(timer) if timer.is_in_order => self.in_order.remove(slot),
            Some(timer) => {
                self.out_of_order.swap_remove(timer.position as usize);
                self.sift(timer.position as usize);
            }
            None => {}
        }
    }

    /// Moves a timer to `end`, unless it ends later already.
    pub(crate) fn postpone(&mut self, slot: Slot, end: Instant) {
        if self.end(slot) < Some(end) {
            self.stop(slot);
            self.start(slot, end);
        }
    }

    #[inline]
    pub(super) fn has_ended(&self, now: Instant, slot: Slot) -> bool {
        self.end(slot).is_some_and(|end| now >= end)
    }

    /// Returns the timer that ends first.
    #[inline]
    pub(crate) fn first(&self) -> Option<(Instant, Slot)> {
        if self.timers.is_empty() {
            return None;
        }
        let queued = self.in_order.front(Queue::Main);
        let queued = queued.and_then(|slot| Some((self.end(slot)?, slot)));
        earlier(queued, self.out_of_order.first().copied())
    }

    pub(super) fn renumber(&mut self, new: &Renumbering) {
        new.column(&mut self.timers);
        self.in_order.renumber(new);
        self.out_of_order.shrink_to_fit();
        for (_, slot) in &mut self.out_of_order {
            *slot = new.slot(*slot);
        }
    }

    /// Moves the timer at an index of the heap, if there is any, up or down to its place.
    fn sift(&mut self, mut at: usize) {
        let Some(&moving) = self.out_of_order.get(at) else {
            return;
        };
        loop {
            let heap = &self.out_of_order;
            let parent = at.saturating_sub(1) / ARITY;
            let next = if at > 0 && moving.0 < heap[parent].0 {
                Some(parent)
            } else {
                let children = at * ARITY + 1..heap.len().min((at + 1) * ARITY + 1);
                let first = children.min_by_key(|child| heap[*child].0);
                first.filter(|child| heap[*child].0 < moving.0)
            };
            let placed = next.map_or(moving, |next| heap[next]);
            self.out_of_order[at] = placed;
            if let Some(timer) = &mut self.timers[placed.1.index()] {
                timer.position = at as u32;
            }
            let Some(next) = next else { return };
            at = next;
        }
    }

    #[inline]
    fn end(&self, slot: Slot) -> Option<Instant> {
        Some(self.timers.get(slot.index())?.as_ref()?.end)
    }
}

#[inline]
pub(super) fn earlier<T: Ord>(one: Option<T>, other: Option<T>) -> Option<T> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        (one, other) => one.or(other),
    }
}
