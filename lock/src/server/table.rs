//! All locks of a server.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound;

use bytes::{Bytes, BytesMut};
use synod_core::{Decode, DecodeError, Encode, Instant};

use super::lease::Moment;
use super::state::{Applied, LockState};
use crate::protocol::codec::text;
use crate::protocol::{LeaseState, Notice, Outcome, Owner, Request};

/// The locks that have a lease. A free lock takes no memory, and an idle one no time.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct LockTable {
    locks: BTreeMap<Arc<str>, LockState>,
    /// The next expiry of each lock.
    expiries: BTreeSet<(Instant, Arc<str>)>,
    leases: usize,
}

impl LockTable {
    /// Applies a request as [`LockState::apply`] does. `version` exceeds all earlier ones of the table.
    pub fn apply(&mut self, now: Instant, version: u64, request: &Request) -> Applied {
        self.change(&request.name, |lock| lock.apply(now, version, request))
    }

    /// Applies a request as [`LockState::decide`] does.
    pub fn decide(
        &mut self,
        now: Instant,
        version: u64,
        request: &Request,
    ) -> (Outcome, Vec<Notice>) {
        self.change(&request.name, |lock| lock.decide(now, version, request))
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

    pub(crate) fn lock(&self, name: &str) -> Option<&LockState> {
        self.locks.get(name)
    }

    /// Returns the number of leases of all locks.
    pub(crate) const fn leases(&self) -> usize {
        self.leases
    }

    pub(crate) fn has_lease(&self, name: &str, owner: Owner) -> bool {
        self.lock(name)
            .is_some_and(|lock| lock.leases.of(owner, |_| true).is_some())
    }

    /// Calls [`LockState::restart`].
    pub(crate) fn restart_leases(
        &mut self,
        name: &Arc<str>,
        after: u64,
        now: Instant,
    ) -> Option<u64> {
        self.change(name, |lock| lock.restart(after, now))
    }

    /// Removes the waiters, and lets each holder linger for one more time-to-live.
    pub(crate) fn revoke_all(&mut self, now: Instant, version: u64) {
        for name in Vec::from_iter(self.locks.keys().cloned()) {
            self.change(&name, |lock| {
                lock.leases.rebuild(|lease| {
                    if lease.token().is_some() {
                        lease.state = LeaseState::Lingering;
                        lease.extend(Moment { now, version }, lease.length);
                    }
                    !lease.waits()
                });
            });
        }
    }

    fn change<T>(&mut self, name: &Arc<str>, change: impl FnOnce(&mut LockState) -> T) -> T {
        let lock = self.locks.entry(name.clone()).or_default();
        let before = lock.next_expiry();
        self.leases -= lock.leases.len();
        let result = change(lock);
        self.leases += lock.leases.len();
        let after = lock.next_expiry();
        if before != after {
            if let Some(at) = before {
                self.expiries.remove(&(at, name.clone()));
            }
            self.expiries.extend(after.map(|at| (at, name.clone())));
        }
        if after.is_none() {
            self.locks.remove(name);
        }
        result
    }
}

impl Encode for LockTable {
    fn encode(&self, out: &mut BytesMut) {
        (self.locks.len() as u64).encode(out);
        for (name, lock) in &self.locks {
            name.encode(out);
            lock.encode(out);
        }
    }
}

impl Decode for LockTable {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let mut table = Self::default();
        for _ in 0..u64::decode(input)? {
            let (name, state) = (text(input)?, LockState::decode(input)?);
            table.change(&name, |lock| *lock = state);
        }
        Ok(table)
    }
}
