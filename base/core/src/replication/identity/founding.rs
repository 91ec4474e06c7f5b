//! The rule for an empty founder: it takes part only after all other founders have recorded its storage.
//!
//! So every founder knows each storage that has ever voted, and refuses its successor. A quorum of records would not be
//! enough: a founder that has never met the first storage would form a quorum with the second, and miss the writes of the
//! first (`a_late_founder_and_a_lost_disk_lose_no_write`).

use alloc::vec::Vec;
use core::time::Duration;

use crate::machine::{Instant, NodeId};

/// The time after which a founder asks again. A message may be lost, or the peer may have added this node meanwhile.
const REPEAT: Duration = Duration::from_millis(500);

/// The repetition at which a founder tells its application. A usual founding is over by then.
const REPORTED: u32 = 5;

/// The wait of an empty founder in this start.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Founding {
    /// The founders that are not known to have recorded this storage.
    pub(super) missing: Vec<NodeId>,
    repetitions: u32,
    repeated: Instant,
}

impl Founding {
    /// Returns the time of the next repetition.
    #[inline]
    pub(super) fn due(&self) -> Option<Instant> {
        (!self.missing.is_empty()).then(|| self.repeated + REPEAT)
    }

    /// Counts a repetition. Returns whether to tell the application.
    pub(super) const fn repeat(&mut self, now: Instant) -> bool {
        (self.repetitions, self.repeated) = (self.repetitions.saturating_add(1), now);
        self.repetitions == REPORTED
    }
}
