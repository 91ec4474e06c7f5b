//! LFU: one queue, sorted by the number of uses and then by the last use.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::queues::{MAIN, Queues};
use super::slot::{Renumbering, Slot};
use crate::planted::planted;

#[derive(Default)]
pub(super) struct Lfu {
    hits: Vec<u64>,
    /// The last slot in the queue for each number of hits that occurs.
    last: BTreeMap<u64, Slot>,
}

impl Lfu {
    pub(super) fn admit(&mut self, queues: &mut Queues, slot: Slot) {
        self.insert(queues, slot, 0);
    }

    #[inline(never)]
    pub(super) fn hit(&mut self, queues: &mut Queues, slot: Slot) {
        self.remove(queues, slot);
        self.restore(queues, slot);
    }

    /// Inserts a removed slot again, with one more hit.
    pub(super) fn restore(&mut self, queues: &mut Queues, slot: Slot) {
        let earlier = self.hits[slot.index()] * u64::from(!planted!(LfuForgetsCounts));
        self.insert(queues, slot, earlier + 1);
    }

    pub(super) fn remove(&mut self, queues: &mut Queues, slot: Slot) {
        let hits = self.hits[slot.index()];
        if self.last.get(&hits) == Some(&slot) {
            match queues.previous(slot) {
                Some(peer) if self.hits[peer.index()] == hits => self.last.insert(hits, peer),
                Some(_) | None => self.last.remove(&hits),
            };
        }
        queues.remove(slot);
    }

    pub(super) fn renumber(&mut self, new: &Renumbering) {
        new.column(&mut self.hits);
        for slot in self.last.values_mut() {
            *slot = new.slot(*slot);
        }
    }

    fn insert(&mut self, queues: &mut Queues, slot: Slot, hits: u64) {
        let previous = self.last.range(..=hits).next_back();
        queues.insert_after(previous.map_or(MAIN, |(_, slot)| *slot), slot);
        self.last.insert(hits, slot);
        slot.set(&mut self.hits, hits);
    }
}
