//! All locks of a server.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound;

use synod_core::Instant;

use super::state::{Applied, LockState};
use crate::protocol::{Owner, Request};

/// The locks that have a lease. A free lock takes no memory, and an idle one no time.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct LockTable {
    locks: BTreeMap<Arc<str>, LockState>,
    /// The next expiry of each lock.
    expiries: BTreeSet<(Instant, Arc<str>)>,
}

impl LockTable {
    /// Applies a request as [`LockState::apply`] does. `version` exceeds all earlier ones of the table.
    pub fn apply(&mut self, now: Instant, version: u64, request: &Request) -> Applied {
        self.change(&request.name, |lock| lock.apply(now, version, request))
    }

    /// Removes the leases that have ended, and returns the owners to wake.
    pub fn expire(&mut self, now: Instant) -> Vec<Owner> {
        let mut wake = Vec::new();
        while let Some((_, name)) = self.expiries.first().filter(|(at, _)| *at <= now).cloned() {
            wake.extend(self.change(&name, |lock| lock.expire(now)));
        }
        wake
    }

    /// Returns the locks whose names follow `after`, in ascending order.
    pub fn after<'a>(
        &'a self,
        after: &str,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a LockState)> + use<'a> {
        self.locks
            .range::<str, _>((Bound::Excluded(after), Bound::Unbounded))
    }

    fn change<T>(&mut self, name: &Arc<str>, change: impl FnOnce(&mut LockState) -> T) -> T {
        let lock = self.locks.entry(name.clone()).or_default();
        if let Some(at) = lock.next_expiry() {
            self.expiries.remove(&(at, name.clone()));
        }
        let result = change(lock);
        if let Some(at) = lock.next_expiry() {
            self.expiries.insert((at, name.clone()));
        } else {
            self.locks.remove(name);
        }
        result
    }
}
