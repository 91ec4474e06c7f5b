//! What the services know of earlier clusters, whose last entries may be lost.
//!
//! Those entries may have handed out numbers and leases. Numbers therefore skip ahead to a point
//! that is derived from the time, and new leases wait until the lost ones have ended.

use std::time::Duration;

use synod_core::LogIndex;
use synod_core::codec::formats::nanos;

/// The start of 2026, in ms since the Unix epoch. A clock that shows an earlier time was not set.
const EARLIEST_MS: u64 = 1_767_225_600_000;

/// The number below which a double holds each integer. As microseconds, it is in the year 2255.
const EXACT: u64 = 1 << 53;

/// The beginning of a cluster that was restored or recovered, and so may have lost entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Restore {
    /// The key of that cluster.
    pub(crate) key: u64,
    /// A time at which the former cluster had ended, in ms since the Unix epoch.
    pub(crate) unix_ms: u64,
}

impl Restore {
    /// Returns a number beyond `number` that lost entries have not reached: the time of the restore
    /// in microseconds. A fixed distance would repeat numbers if one backup is restored twice.
    pub(super) const fn skip(self, number: u64) -> u64 {
        skip(self.unix_ms, number)
    }
}

pub(super) const fn skip(unix_ms: u64, number: u64) -> u64 {
    let micros = unix_ms.saturating_mul(1000);
    if number < micros {
        micros
    } else {
        number.saturating_add(micros)
    }
}

/// Returns the time to which a cluster lets its numbers skip, given that of a majority of its
/// clocks. Clocks that were not set show about the same time after each boot, so they are replaced
/// by a random time, which is earlier than that of any correct clock.
pub(crate) const fn starting_time(agreed_ms: u64, random: u64) -> u64 {
    if agreed_ms < EARLIEST_MS {
        EARLIEST_MS / 2 + random % (EARLIEST_MS / 2)
    } else {
        agreed_ms
    }
}

/// Returns the least token after an entry that raises tokens to this time. Tokens never fall, so a
/// time that is certainly wrong must not use up their range.
pub(super) const fn least_token(unix_ms: u64) -> Option<u64> {
    match unix_ms.checked_mul(1000) {
        Some(micros @ ..EXACT) => Some(micros),
        Some(_) | None => None,
    }
}

/// Returns whether a token must rise to `least`. One that no [`starting_time`] has set goes back to
/// format 1, and stays small because its users may rely on that.
pub(super) const fn must_rise(token: u64, least: u64) -> bool {
    EARLIEST_MS / 2 * 1000 <= token && token < least
}

/// The past in format 1.
#[derive(Clone, Copy, Default)]
pub(super) struct Past {
    pub(super) restore: Option<Restore>,
    /// The distance from an index of the log to the index that the services get, modulo 2⁶⁴. Two
    /// clusters that are restored from one backup have their indexes in either order.
    offset: u64,
    /// The last index that a service has got.
    last: u64,
}

impl Past {
    /// Returns the index that the services get for an entry.
    pub(super) const fn advance(&mut self, index: LogIndex) -> LogIndex {
        self.last = index.0.wrapping_add(self.offset);
        LogIndex(self.last)
    }

    /// Lets the indexes skip ahead at an entry, and returns the index that the services get for it.
    pub(super) const fn skip_indexes(&mut self, index: LogIndex, unix_ms: u64) -> LogIndex {
        self.last = skip(unix_ms, self.last);
        self.offset = self.last.wrapping_sub(index.0);
        LogIndex(self.last)
    }

    /// Lets the indexes continue from `least` at an entry, if they [must](must_rise).
    pub(super) const fn raise_indexes(&mut self, index: LogIndex, least: u64) {
        if must_rise(index.0.wrapping_add(self.offset), least) {
            self.last = least;
            self.offset = least.wrapping_sub(index.0);
        }
    }
}

/// What format 2 adds to the past. No wall clock affects a wait.
#[derive(Clone, Copy, Default)]
pub(super) struct Precautions {
    /// The version after which the leases on a new record begin.
    pub(super) first_version: u64,
    /// A lower bound of the time since the restore.
    pub(super) since_restore: Duration,
    /// The longest ordinary lease of the locks so far, and that of the store.
    pub(super) longest_lock: Duration,
    pub(super) longest_in_store: Duration,
}

synod_core::codec! {
    struct Restore { key, unix_ms };
    struct Past { restore, offset, last };
    struct Precautions {
        first_version, since_restore as nanos, longest_lock as nanos, longest_in_store as nanos,
    };
}
