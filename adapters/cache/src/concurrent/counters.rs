//! Counters that threads increase without sharing a cache line.

use alloc::boxed::Box;
use core::cell::Cell;
use core::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};
use core::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize};

use crate::stats::Stats;

/// The number of rows that belong to one thread each, and of the rows that all other threads share.
const OWN_ROWS: usize = u32::BITS as usize;

/// A bit for each of the own rows that a thread has.
static TAKEN: AtomicU32 = AtomicU32::new(0);

std::thread_local! {
    static OWNER: RowNumber = RowNumber::take();
    /// A copy of the number in `OWNER` while that exists. A read of it needs no test of its state.
    static ROW: Cell<usize> = const { Cell::new(OWN_ROWS) };
}

#[derive(Clone, Copy)]
pub(super) enum Counter {
    Hits,
    StaleHits,
    Misses,
    Evictions,
    Expirations,
    Rejections,
    Loads,
    FailedLoads,
    DiscardedLoads,
}

#[derive(Default)]
#[repr(align(128))]
struct Row([AtomicU64; Counter::DiscardedLoads as usize + 1]);

#[derive(Default)]
pub(super) struct Counters {
    own: Box<[Row; OWN_ROWS]>,
    shared: Box<[Row; OWN_ROWS]>,
}

impl Counters {
    #[inline]
    pub(super) fn add(&self, counter: Counter) {
        let number = ROW.get();
        if let Some(row) = self.own.get(number) {
            // With one writer, the addition need not be atomic, which would slow each hit down.
            let count = &row.0[counter as usize];
            count.store(count.load(Relaxed) + 1, Relaxed);
        } else {
            self.add_shared(counter);
        }
    }

    #[cold]
    fn add_shared(&self, counter: Counter) {
        // The destructor of another thread-local value may use the cache after `OWNER` has ended.
        let number = OWNER.try_with(|owner| owner.0).unwrap_or(OWN_ROWS);
        ROW.set(number);
        self.shared[number % OWN_ROWS].0[counter as usize].fetch_add(1, Relaxed);
    }

    pub(super) fn stats(&self) -> Stats {
        let sum = |counter: Counter| {
            let rows = self.own.iter().chain(&*self.shared);
            rows.map(|row| row.0[counter as usize].load(Relaxed)).sum()
        };
        Stats {
            hits: sum(Counter::Hits),
            stale_hits: sum(Counter::StaleHits),
            misses: sum(Counter::Misses),
            evictions: sum(Counter::Evictions),
            expirations: sum(Counter::Expirations),
            rejections: sum(Counter::Rejections),
            loads: sum(Counter::Loads),
            failed_loads: sum(Counter::FailedLoads),
            discarded_loads: sum(Counter::DiscardedLoads),
        }
    }
}

/// The row of one thread in all caches. A later thread may get it after this one has ended.
struct RowNumber(usize);

impl RowNumber {
    fn take() -> Self {
        static FURTHER: AtomicUsize = AtomicUsize::new(0);
        let set_lowest_free = |taken: u32| Some(taken | taken.checked_add(1)?);
        Self(match TAKEN.try_update(AcqRel, Acquire, set_lowest_free) {
            Ok(taken) => taken.trailing_ones() as usize,
            Err(_) => OWN_ROWS + FURTHER.fetch_add(1, Relaxed) % OWN_ROWS,
        })
    }
}

impl Drop for RowNumber {
    fn drop(&mut self) {
        ROW.set(OWN_ROWS);
        if self.0 < OWN_ROWS {
            TAKEN.fetch_and(!(1 << self.0), Release);
        }
    }
}
