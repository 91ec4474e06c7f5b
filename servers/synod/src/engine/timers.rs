//! The timers and the leases among the [records](super::records).
//!
//! A timer is due at a time of the cluster. A lease is due at a *served* time, which no wall clock
//! affects. As for locks, the leader measures it by its monotonic clock, and writes one tick at a
//! time. So an outage is a gap between two ticks, and it counts as [`LONGEST_TICK`].

use std::time::Duration;

use bytes::Bytes;
use synod_core::Encode as _;

use super::records::{Records, key};
use crate::api::{Timer, millis};
use crate::planted::planted;

/// The most served time that one tick adds. It is a rule of the log, and cannot change.
pub(crate) const LONGEST_TICK: Duration = Duration::from_millis(500);

/// The kinds of the records by name and by time.
type Kinds = (u8, u8);
const TIMERS: Kinds = (b't', b'd');
const LEASES: Kinds = (b'T', b'D');

const SERVED: &[u8] = b"K";

impl Records {
    /// Replaces or removes the timer or lease of this name, at the time `now` of the cluster.
    pub(super) fn set_timer(&mut self, name: &[u8], timer: Option<&Timer>, now: u64) {
        let of_kind = |is_lease| timer.filter(|it| it.is_lease == is_lease);
        // The next tick may have been measured before this command.
        let measured = if planted!(ShortLeases) {
            0
        } else {
            millis(LONGEST_TICK)
        };
        let start = || self.served().saturating_add(measured);
        let lease = of_kind(true).map(|it| (start().saturating_add(it.due - now), it));
        replace(self, LEASES, name, lease);
        replace(self, TIMERS, name, of_kind(false).map(|it| (it.due, it)));
    }

    /// Returns the time, the name and the command of each timer, the earliest first.
    pub(crate) fn timers(&self) -> impl Iterator<Item = (u64, &[u8], &Bytes)> {
        self.numbered(TIMERS.1, 0)
    }

    /// Does the same for the leases, with their served time.
    pub(crate) fn leases(&self) -> impl Iterator<Item = (u64, &[u8], &Bytes)> {
        self.numbered(LEASES.1, 0)
    }

    /// Returns those that are due at `now`. Leases come first, because a timer that sets itself again
    /// can always be due.
    pub(crate) fn due(&self, now: u64) -> impl Iterator<Item = (u64, &[u8], &Bytes)> {
        let leases = self.leases().take_while(|(due, ..)| *due <= self.served());
        leases.chain(self.timers().take_while(move |(due, ..)| *due <= now))
    }

    /// Applies an entry for timers. Removes the first one that is due, and returns its command.
    pub(super) fn take_timer(&mut self, now: u64) -> Option<Bytes> {
        let (_, name, command) = self.due(now).next()?;
        let (name, command) = (name.to_vec(), command.clone());
        self.set_timer(&name, None, now);
        Some(command)
    }

    /// Applies a tick. It states a lower bound, so two leaders count no interval twice.
    pub(super) fn tick(&mut self, served: u64) {
        self.set(SERVED.into(), Some(served.max(self.served()).to_bytes()));
    }

    /// Returns the served time, in ms.
    pub(crate) fn served(&self) -> u64 {
        self.get(SERVED).unwrap_or(0)
    }
}

fn replace(
    records: &mut Records,
    (by_name, by_time): Kinds,
    name: &[u8],
    new: Option<(u64, &Timer)>,
) {
    let by_name = [&[by_name], name].concat();
    if let Some(due) = records.get(&by_name) {
        records.set(key(by_time, due, name), None);
    }
    records.set(by_name, new.map(|(due, _)| due.to_bytes()));
    if let Some((due, timer)) = new {
        records.set(key(by_time, due, name), Some(timer.command.clone()));
    }
}
