//! The times in which the engine freezes its state, and so applies no command.
//!
//! Such a node still stores and replicates entries. If its freezes are long, it redirects its
//! clients to the other nodes meanwhile, and the nodes freeze one after another.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use synod_time::lockstep;

use super::shared::{Freezes, Shared};

/// The length of a freeze from which clients gain more by another node than their retries cost.
const LONG: Duration = Duration::from_millis(50);

/// The distance between the snapshots of two nodes, in freezes. The state may have grown since the
/// last one.
const DISTANCE: u32 = 3;

/// The time by which a freeze may exceed the last one before the clients return. One that ends in a
/// panic must not redirect them forever.
const OVERRUN: Duration = Duration::from_secs(10);

/// The purpose of a freeze.
#[derive(Clone, Copy)]
pub(super) enum Freeze {
    Snapshot,
    Digest,
}

impl Freezes {
    /// Returns the probable length of a freeze, if that is long. A snapshot takes at least as long
    /// as a digest, which is known earlier.
    fn expected(&self, purpose: Freeze) -> Option<Duration> {
        let length = match purpose {
            Freeze::Snapshot => self.snapshot.max(self.digest),
            Freeze::Digest => self.digest,
        };
        (length >= LONG).then_some(length)
    }

    fn note_snapshot(&mut self, took: Duration) {
        // A state may grow far between two comparisons, and the time of its digest grows with it.
        if !self.snapshot.is_zero() {
            let share = self.digest.div_duration_f64(self.snapshot);
            self.digest = took.mul_f64(share.min(1.0));
        }
        (self.snapshot, self.due) = (took, None);
    }

    pub(crate) fn has_long_digests(&self) -> bool {
        self.expected(Freeze::Digest).is_some()
    }

    /// Returns whether the node is in a long freeze, or applies the entries that have waited.
    pub(crate) fn redirects(&self) -> bool {
        self.redirects_until
            .is_some_and(|end| lockstep::now() < end)
    }
}

impl Shared {
    /// Runs and measures `freeze`, and redirects the clients meanwhile if it will be long.
    pub(super) fn freezing<T>(&self, purpose: Freeze, freeze: impl FnOnce() -> T) -> T {
        let began = lockstep::now();
        let expected = self.lock().freezes.expected(purpose);
        if let Some(expected) = expected {
            self.change(|state| state.freezes.redirects_until = Some(began + expected + OVERRUN));
        }

        let frozen = freeze();

        let took = lockstep::since(began);
        let freezes = &mut self.lock().freezes;
        // Waiting entries are applied several times as fast as they were committed.
        freezes.redirects_until = expected.map(|_| began + took + took / 4);
        match purpose {
            Freeze::Snapshot => freezes.note_snapshot(took),
            Freeze::Digest => freezes.digest = took,
        }
        let are_long = freezes.expected(Freeze::Snapshot).is_some();
        self.has_long_freezes.store(are_long, Relaxed);
        frozen
    }

    pub(crate) fn has_long_freezes(&self) -> bool {
        self.has_long_freezes.load(Relaxed)
    }

    /// Returns whether clients are served sooner by another node, because of a freeze.
    pub(crate) fn redirects(&self) -> bool {
        self.has_long_freezes() && self.lock().freezes.redirects()
    }

    /// Returns whether a regular snapshot, which is due, waits for those of other nodes. All nodes
    /// count the same entries, and would otherwise freeze at the same time. `rank` returns the
    /// number of nodes before this one.
    pub(crate) fn awaits_other_snapshots(&self, rank: impl FnOnce() -> usize) -> bool {
        if !self.has_long_freezes() {
            return false;
        }
        let rank = u32::try_from(rank()).unwrap_or(0);
        let freezes = &mut self.lock().freezes;
        let distance = freezes.expected(Freeze::Snapshot).unwrap_or_default() * DISTANCE;
        lockstep::since(*freezes.due.get_or_insert_with(lockstep::now)) < distance * rank
    }
}
