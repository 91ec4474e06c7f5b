//! The order of eviction, as one type for all policies.

use super::lfu::Lfu;
use super::queues::{MAIN, Queue, Queues};
use super::s3fifo::S3Fifo;
use super::slab::Slab;
use super::slot::{Renumbering, Slot};
use crate::planted::planted;

/// The most hits whose moves LRU delays.
///
/// A move touches three links that are far apart in memory. In one loop over many known slots, the
/// processor fetches them in parallel (`bench/adapters`). The order is still exact, since each other
/// use of the queue applies the batch first.
const BATCH: usize = 64;

/// The rule that chooses the entry to evict. A new value for a present key counts as a hit, and if its weight differs, the
/// entry also moves to the back of its queue.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[non_exhaustive]
pub enum Policy {
    /// Evicts the entry that was inserted first.
    Fifo,
    /// Evicts the entry whose last use is the earliest. One scan of many keys evicts all others.
    Lru,
    /// Evicts the entry with the fewest hits since its insertion, and among equals as LRU does. Counts do not age, so this
    /// suits only keys whose popularity is stable.
    Lfu,
    /// Keeps new keys in a tenth of the cache until they have two hits or return soon after their eviction. It resists scans.
    #[default]
    S3Fifo,
}

pub(super) struct Order {
    queues: Queues,
    state: State,
    /// It spares a hit of LRU the jump table into which the compiler turns any test of `state`.
    is_lru: bool,
    /// The hits of LRU that are not yet in the queue.
    batch: [Slot; BATCH],
    batch_len: usize,
    /// The slot after which the main queue really begins. `recycle` advances it, and `settle` moves
    /// the sentinel there.
    back: Slot,
}

#[repr(u8)]
enum State {
    Fifo,
    Lru,
    Lfu(Lfu),
    S3Fifo(S3Fifo),
}

impl Order {
    pub(super) fn new(policy: Policy, capacity: u64, is_dense: bool) -> Self {
        let state = match policy {
            Policy::Fifo => State::Fifo,
            Policy::Lru => State::Lru,
            Policy::Lfu => State::Lfu(Lfu::default()),
            Policy::S3Fifo => State::S3Fifo(S3Fifo::new(capacity, is_dense)),
        };
        Self {
            queues: Queues::new(),
            state,
            is_lru: policy == Policy::Lru,
            batch: [Slot(0); BATCH],
            batch_len: 0,
            back: MAIN,
        }
    }

    pub(super) fn set_capacity(&mut self, capacity: u64) {
        if let State::S3Fifo(s3) = &mut self.state {
            s3.set_capacity(capacity);
        }
    }

    pub(super) fn renumber(&mut self, new: &Renumbering) {
        self.settle();
        self.queues.renumber(new);
        match &mut self.state {
            State::Fifo | State::Lru => {}
            State::Lfu(lfu) => lfu.renumber(new),
            State::S3Fifo(s3) => s3.renumber(new),
        }
    }

    /// Returns the queue for a new key. Call it before making room, which could push out the ghost of this key.
    #[inline]
    pub(super) fn queue_for(&mut self, hash: u64) -> Queue {
        match &mut self.state {
            State::Fifo | State::Lru | State::Lfu(_) => Queue::Main,
            State::S3Fifo(s3) => s3.queue_for(hash),
        }
    }

    #[inline(always)]
    pub(super) fn admit(&mut self, queue: Queue, slot: Slot, weight: u64) {
        self.settle();
        match &mut self.state {
            State::Fifo | State::Lru => self.queues.push_back(queue, slot),
            State::Lfu(lfu) => lfu.admit(&mut self.queues, slot),
            State::S3Fifo(s3) => s3.admit(&mut self.queues, queue, slot, weight),
        }
    }

    #[inline(always)]
    pub(super) fn hit(&mut self, slot: Slot) {
        if self.is_lru && !planted!(LruIgnoresHits) {
            self.batch[self.batch_len % BATCH] = slot;
            self.batch_len += 1;
            if self.batch_len == BATCH {
                self.apply_moves();
            }
            return;
        }
        match &mut self.state {
            State::Fifo | State::Lru => {}
            State::Lfu(lfu) => lfu.hit(&mut self.queues, slot),
            State::S3Fifo(s3) => s3.hit(slot),
        }
    }

    /// Takes a slot out of the order. Its hits stay until the slot is used for another key.
    #[inline(always)]
    pub(super) fn remove(&mut self, slot: Slot, weight: u64) {
        self.settle();
        match &mut self.state {
            State::Fifo | State::Lru => self.queues.remove(slot),
            State::Lfu(lfu) => lfu.remove(&mut self.queues, slot),
            State::S3Fifo(s3) => s3.remove(&mut self.queues, slot, weight),
        }
    }

    /// Inserts a removed slot again, with a new weight and one more hit.
    pub(super) fn restore(&mut self, slot: Slot, weight: u64) {
        self.settle();
        match &mut self.state {
            State::Fifo | State::Lru => self.queues.push_back(Queue::Main, slot),
            State::Lfu(lfu) => lfu.restore(&mut self.queues, slot),
            State::S3Fifo(s3) => {
                s3.hit(slot);
                s3.push(&mut self.queues, slot, weight);
            }
        }
    }

    pub(super) fn oldest(&mut self) -> Option<Slot> {
        self.settle();
        let small = self.queues.front(Queue::Small);
        small.or_else(|| self.queues.front(Queue::Main))
    }

    /// Returns the entry that the caller must evict.
    #[inline]
    pub(super) fn victim<K, V>(&mut self, slab: &Slab<K, V>) -> Option<Slot> {
        self.settle();
        match &mut self.state {
            State::Fifo | State::Lru | State::Lfu(_) => self.queues.front(Queue::Main),
            State::S3Fifo(s3) => s3.victim(&mut self.queues, slab),
        }
    }

    /// Returns the victim of FIFO or LRU, and admits its slot again for a new key.
    #[inline(always)]
    pub(super) fn recycle(&mut self) -> Slot {
        if self.batch_len > 0 {
            self.apply_moves();
        }
        let next = self.queues.next(self.back);
        let victim = next.or_else(|| self.queues.front(Queue::Main));
        self.back = victim.expect("a full cache has an entry");
        self.back
    }

    #[inline]
    fn settle(&mut self) {
        if self.back != MAIN || self.batch_len > 0 {
            self.apply_moves();
        }
    }

    #[inline(never)]
    fn apply_moves(&mut self) {
        if self.back != MAIN {
            self.queues.remove(MAIN);
            self.queues.insert_after(self.back, MAIN);
            self.back = MAIN;
        }
        if self.batch_len > 0 {
            self.queues.move_to_back(&self.batch[..self.batch_len]);
            self.batch_len = 0;
        }
    }
}
