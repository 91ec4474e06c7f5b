//! S3-FIFO (Yang, Zhang, Qiu, Yue and Vinayak, SOSP 2023), with weights in place of counts.

use alloc::vec::Vec;

use super::queues::{Queue, Queues};
use super::slab::Slab;
use super::slot::{Renumbering, Slot};
use crate::planted::planted;

const MAX_HITS: u8 = 3;

#[derive(Clone, Copy, Default)]
struct Mark {
    queue: Queue,
    hits: u8,
}

pub(super) struct S3Fifo {
    marks: Vec<Mark>,
    main_weight: u64,
    /// Nine tenths of the capacity: the share of the main queue, and the limit for the ghosts.
    main_share: u64,
    /// The hashes and weights of the entries that the small queue has evicted last.
    ghosts: Slab<(), ()>,
    ghost_queue: Queues,
}

impl S3Fifo {
    pub(super) fn new(capacity: u64, is_dense: bool) -> Self {
        Self {
            marks: Vec::new(),
            main_weight: 0,
            main_share: main_share(capacity),
            ghosts: Slab::new(is_dense),
            ghost_queue: Queues::new(),
        }
    }

    pub(super) fn set_capacity(&mut self, capacity: u64) {
        self.main_share = main_share(capacity);
        self.make_room_for_ghost(0);
        if let Some(new) = self.ghosts.shrink() {
            self.ghost_queue.renumber(&new);
        }
    }

    pub(super) fn renumber(&mut self, new: &Renumbering) {
        new.column(&mut self.marks);
    }

    /// Returns the queue for a new key, and forgets its ghost.
    #[inline]
    pub(super) fn queue_for(&mut self, hash: u64) -> Queue {
        match self.ghosts.find_hash(hash) {
            Some(ghost) if !planted!(S3FifoIgnoresGhosts) => {
                self.remove_ghost(ghost);
                Queue::Main
            }
            Some(_) | None => Queue::Small,
        }
    }

    #[inline]
    pub(super) fn admit(&mut self, queues: &mut Queues, queue: Queue, slot: Slot, weight: u64) {
        slot.set(&mut self.marks, Mark { queue, hits: 0 });
        self.push(queues, slot, weight);
    }

    #[inline]
    pub(super) fn hit(&mut self, slot: Slot) {
        let mark = &mut self.marks[slot.index()];
        mark.hits += u8::from(mark.hits < MAX_HITS);
    }

    /// Appends a slot to the queue that its mark names.
    #[inline]
    pub(super) fn push(&mut self, queues: &mut Queues, slot: Slot, weight: u64) {
        let queue = self.marks[slot.index()].queue;
        queues.push_back(queue, slot);
        if queue == Queue::Main {
            self.main_weight += weight;
        }
    }

    #[inline]
    pub(super) fn remove(&mut self, queues: &mut Queues, slot: Slot, weight: u64) {
        queues.remove(slot);
        if self.marks[slot.index()].queue == Queue::Main {
            self.main_weight -= weight;
        }
    }

    /// Returns the entry to evict, after it has moved the entries that get another round.
    #[inline]
    pub(super) fn victim<K, V>(&mut self, queues: &mut Queues, slab: &Slab<K, V>) -> Option<Slot> {
        if self.main_weight <= self.main_share {
            while let Some(slot) = queues.front(Queue::Small) {
                let weight = slab.weight(slot);
                if self.marks[slot.index()].hits <= u8::from(!planted!(S3FifoPromotesAfterOneHit)) {
                    self.add_ghost(slab.hash(slot), weight);
                    return Some(slot);
                }
                queues.remove(slot);
                self.admit(queues, Queue::Main, slot, weight);
            }
        }
        loop {
            let slot = queues.front(Queue::Main)?;
            let hits = &mut self.marks[slot.index()].hits;
            if *hits == 0 {
                return Some(slot);
            }
            *hits -= 1;
            queues.move_to_back(&[slot]);
        }
    }

    #[inline]
    fn add_ghost(&mut self, hash: u64, weight: u64) {
        if weight > self.main_share {
            return;
        }
        self.make_room_for_ghost(weight);
        let ghost = self.ghosts.insert(hash, (), (), weight);
        self.ghost_queue.push_back(Queue::Main, ghost);
    }

    #[inline]
    fn make_room_for_ghost(&mut self, weight: u64) {
        while !self.ghosts.has_room(weight, self.main_share)
            && let Some(oldest) = self.ghost_queue.front(Queue::Main)
        {
            self.remove_ghost(oldest);
        }
    }

    #[inline(always)]
    fn remove_ghost(&mut self, ghost: Slot) {
        self.ghost_queue.remove(ghost);
        self.ghosts.remove(ghost);
    }
}

const fn main_share(capacity: u64) -> u64 {
    capacity - capacity / 10
}
