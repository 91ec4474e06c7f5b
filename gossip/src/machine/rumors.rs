//! A queue of items that ride on packets (SWIM §4.1).

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::codec::encode_item;
use crate::message::Item;

/// The items that this node spreads, at most one for each subject `S`.
///
/// The item with the fewest transmissions goes first, and among those the newest. A refutation
/// therefore does not wait for the records of a thousand nodes that have joined before it.
#[derive(Clone, Debug)]
pub(super) struct Rumors<S> {
    queue: BTreeMap<Priority, Rumor<S>>,
    numbers: BTreeMap<S, u64>,
    last_number: u64,
    limit: usize,
    /// The rumors of the packet that is being filled. The list is kept for its capacity.
    taken: Vec<(Priority, Rumor<S>)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Priority {
    transmissions: u32,
    number: Reverse<u64>,
}

#[derive(Clone, Debug)]
struct Rumor<S> {
    subject: S,
    bytes: Box<[u8]>,
}

impl<S: Ord + Copy> Rumors<S> {
    pub(super) const fn new(limit: usize) -> Self {
        Self {
            queue: BTreeMap::new(),
            numbers: BTreeMap::new(),
            last_number: 0,
            limit,
            taken: Vec::new(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    /// Adds an item in place of the earlier one about `subject`. A full queue drops the item that
    /// it has sent most often.
    pub(super) fn push(&mut self, subject: S, item: &Item<'_>) {
        self.remove(subject);
        if self.len() == self.limit
            && let Some((_, evicted)) = self.queue.pop_last()
        {
            self.numbers.remove(&evicted.subject);
        }
        let mut bytes = Vec::with_capacity(64);
        encode_item(item, &mut bytes);
        self.last_number += 1;
        self.numbers.insert(subject, self.last_number);
        let priority = Priority {
            transmissions: 0,
            number: Reverse(self.last_number),
        };
        let bytes = bytes.into();
        self.queue.insert(priority, Rumor { subject, bytes });
    }

    pub(super) fn remove(&mut self, subject: S) {
        let Some(number) = self.numbers.remove(&subject).map(Reverse) else {
            return;
        };
        // A search for the count here is cheaper than an index that each transmission updates.
        let mut priorities = (0..).map(|transmissions| Priority {
            transmissions,
            number,
        });
        priorities.find_map(|priority| self.queue.remove(&priority));
    }

    /// Appends items while `packet` stays within `limit_bytes`, and retires each item after
    /// `transmissions` packets.
    pub(super) fn fill(&mut self, packet: &mut Vec<u8>, limit_bytes: usize, transmissions: u32) {
        while let Some(first) = self.queue.first_entry()
            && packet.len() + first.get().bytes.len() <= limit_bytes
        {
            packet.extend_from_slice(&first.get().bytes);
            self.taken.push(first.remove_entry());
        }
        for (mut priority, rumor) in self.taken.drain(..) {
            priority.transmissions += 1;
            if priority.transmissions < transmissions {
                self.queue.insert(priority, rumor);
            } else {
                self.numbers.remove(&rumor.subject);
            }
        }
    }
}
