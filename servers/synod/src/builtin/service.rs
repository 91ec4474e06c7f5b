//! What the state of each service provides.

use std::time::Duration;

use bytes::Bytes;
use synod_core::{LogIndex, StateMachine};

use super::past::{Precautions, Restore};
use crate::durable;

/// The state of a service.
///
/// Replicas of all releases must compute the same. So a changed rule applies only from a later
/// format on, as those do that read [`Moment::precautions`].
pub(super) trait Service: StateMachine + Send {
    /// Applies a command. It answers invalid bytes with an error, because no server has checked them.
    fn execute(&mut self, at: Moment<'_>, command: &Bytes) -> Bytes;

    /// Returns the bytes for `restore`. They are equal on all correct replicas.
    fn checkpoint(&self) -> durable::Result<Bytes>;

    /// Returns the number of leases or records.
    fn items(&self) -> usize;

    /// Makes sure that nothing repeats which lost entries may have granted.
    fn on_restore(&mut self, _: LogIndex, _: Restore, _: Option<&mut Precautions>) {}

    /// Returns whether the grant with this token holds a lock.
    fn holds(&self, _lock: &str, _token: u64) -> bool {
        false
    }
}

/// The circumstances of a command.
#[cfg_attr(
    not(feature = "lock"),
    allow(dead_code, reason = "only locks read all of it")
)]
pub(super) struct Moment<'a> {
    /// The index of its entry. It grows also across restores, so it serves as a token.
    pub(super) index: LogIndex,
    /// The time since the restore, if there was one. In format 1, wall clocks have measured it.
    pub(super) since_restore: Option<Duration>,
    pub(super) restore: Option<Restore>,
    /// The time in microseconds to which tokens have last risen, or 0. `index` includes that.
    pub(super) least_token: u64,
    /// `None` in format 1.
    pub(super) precautions: Option<&'a mut Precautions>,
}

/// Returns how long a new lease must still wait for the leases that a restore may have lost. These
/// are taken to be as long as the new lease, or as the `longest` one so far.
#[cfg(feature = "store")]
pub(super) fn admit_lease(
    length: Duration,
    since_restore: Option<Duration>,
    longest: &mut Duration,
    ordinary: Duration,
) -> Duration {
    let rest = since_restore.map_or(Duration::ZERO, |it| length.max(*longest).saturating_sub(it));
    if rest.is_zero() {
        note_lease(length, longest, ordinary);
    }
    rest
}

/// Lets a lease count towards `longest`, unless it exceeds `ordinary`. Otherwise one lock for a
/// daily job would stop all others for a day.
#[cfg(feature = "store")]
pub(super) fn note_lease(length: Duration, longest: &mut Duration, ordinary: Duration) {
    if length <= ordinary {
        *longest = length.max(*longest);
    }
}
