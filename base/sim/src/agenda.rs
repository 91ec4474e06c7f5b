//! The queue of scheduled events.

use alloc::collections::BinaryHeap;
use core::cmp::Reverse;

/// A queue of events in the order of virtual time. Events at the same time keep the order in which
/// they were added. The heap moves small keys only.
#[derive(Debug)]
pub struct Agenda<T> {
    heap: BinaryHeap<Reverse<(u64, u64, usize)>>,
    slots: Vec<Option<T>>,
    free: Vec<usize>,
    added: u64,
}

impl<T> Agenda<T> {
    /// Creates an empty queue.
    #[allow(clippy::new_without_default, reason = "no caller needs it")]
    pub const fn new() -> Self {
        Self {
            heap: BinaryHeap::new(),
            slots: Vec::new(),
            free: Vec::new(),
            added: 0,
        }
    }

    /// Adds an event at the virtual time `at`, in nanoseconds.
    pub fn push(&mut self, at: u64, what: T) {
        let slot = if let Some(slot) = self.free.pop() {
            self.slots[slot] = Some(what);
            slot
        } else {
            self.slots.push(Some(what));
            self.slots.len() - 1
        };
        self.added += 1;
        self.heap.push(Reverse((at, self.added, slot)));
    }

    /// Removes and returns the next event and its time.
    pub fn pop(&mut self) -> Option<(u64, T)> {
        let Reverse((at, _, slot)) = self.heap.pop()?;
        self.free.push(slot);
        Some((at, self.slots[slot].take()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_then_order_of_adding() {
        let mut agenda = Agenda::new();
        for (at, what) in [(5, 'c'), (1, 'a'), (5, 'd'), (2, 'b')] {
            agenda.push(at, what);
        }
        let all: Vec<_> = core::iter::from_fn(|| agenda.pop()).collect();
        assert_eq!(all, [(1, 'a'), (2, 'b'), (5, 'c'), (5, 'd')]);
    }
}
