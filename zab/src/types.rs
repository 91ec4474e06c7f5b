//! Terms of the ZAB papers that `synod-core` does not have.

use core::fmt;

use synod_core::LogIndex;
use synod_core::replicated_log::{LogPosition, Stamp};

/// An epoch: a period with at most one established leader (Junqueira, Reed, Serafini: *Zab*, 2011, §III). The first one
/// is 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Epoch(pub u64);

impl Epoch {
    /// The value before the first epoch.
    pub const START: Self = Self(0);
    /// The last epoch that fits into a [`Zxid`].
    pub const LAST: Self = Self(u32::MAX as u64);

    /// Returns the next epoch.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// Returns the stamp of the epoch's entries, if the first one follows index `base`. The stamp and the index of an
    /// entry give its [`Zxid`].
    #[must_use]
    pub const fn stamp(self, base: LogIndex) -> Stamp {
        Stamp {
            number: self.0,
            node: base.0,
        }
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "E{}", self.0)
    }
}

synod_core::debug_as_display!(Epoch);

synod_core::codec! {
    struct Epoch(number);
    struct Session(number);
}

/// The id of a transaction in ZooKeeper: its epoch, and a counter that starts at 1 in each epoch.
///
/// The indexes of the log continue from one epoch to the next. Entries have the same order by index and by zxid.
///
/// ```
/// use synod_core::LogIndex;
/// use synod_core::replicated_log::LogPosition;
/// use synod_zab::{Epoch, Zxid};
///
/// // The third entry of epoch 7, whose first entry follows index 40.
/// let position = LogPosition { stamp: Epoch(7).stamp(LogIndex(40)), index: LogIndex(43) };
/// let zxid = Zxid::of(position);
/// assert_eq!((zxid.epoch, zxid.counter), (Epoch(7), 3));
/// assert_eq!(zxid.as_u64(), 0x7_0000_0003);
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct Zxid {
    /// The epoch of the proposal.
    pub epoch: Epoch,
    /// The number of the proposal in its epoch.
    pub counter: u64,
}

impl Zxid {
    /// Returns the zxid of the entry at `position`.
    #[must_use]
    pub const fn of(position: LogPosition) -> Self {
        Self {
            epoch: Epoch(position.stamp.number),
            counter: position.index.0.saturating_sub(position.stamp.node),
        }
    }

    /// Returns the zxid in ZooKeeper's format: the epoch in the upper half, the counter in the lower.
    #[must_use]
    pub const fn as_u64(self) -> u64 {
        self.epoch.0 << 32 | self.counter
    }
}

/// The id of a session between a follower and a leader. The follower chooses it, and every message between the two
/// carries it, so that messages of earlier sessions are dropped. (ZooKeeper opens a connection for each session.)
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Session(pub u64);
