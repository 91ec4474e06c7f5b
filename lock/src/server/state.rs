//! The holders and the queue of one lock.

use alloc::vec::Vec;
use core::time::Duration;

use synod_core::Instant;

use super::lease::{Lease, Moment};
use crate::fence::Token;
use crate::protocol::{
    LeaseInfo, LeaseState, Notice, Operation, Outcome, Owner, Request, Terms, WAITER_TTL, Waiting,
};
use crate::request::{MAX_LEASES, Mode};

const FORMAT: u8 = 1;

/// The longest wait that ends with a hand-over. A waiter that has arrived earlier may have died, and
/// would block the lock for its whole time-to-live, so it must ask for its grant.
const MAX_HANDOVER_AGE: Duration = Duration::from_secs(2);

/// The state of one lock. Waiters are served in their order, so a stream of readers does not starve a writer.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct LockState {
    /// In the order of arrival.
    pub(crate) leases: Vec<Lease>,
}

/// The result of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Applied {
    /// The answer, to be sent once the state is stored.
    pub outcome: Outcome,
    /// The owners to wake: at most one waiter, and those whose leases were recalled or broken.
    pub wake: Vec<Owner>,
}

impl LockState {
    /// Applies a request at the server's time `now`. `version` exceeds all earlier ones, and is the token of a new grant.
    pub fn apply(&mut self, now: Instant, version: u64, request: &Request) -> Applied {
        self.remove_expired(now);
        let at = Moment { now, version };
        let own = self
            .leases
            .iter()
            .position(|lease| lease.owner == request.owner);
        let outcome = match (&request.operation, own) {
            (Operation::Inspect, _) => Outcome::Leases(self.inspect(now)),
            (Operation::Acquire(terms), None) => self.arrive(at, request.owner, terms),
            (Operation::Acquire(terms), Some(own)) if self.leases[own].waits() => {
                self.advance(at, own, terms)
            }
            (Operation::Acquire(terms), Some(own)) => self.renew(at, own, None, terms.ttl),
            (Operation::Renew { token, ttl }, Some(own)) => self.renew(at, own, Some(*token), *ttl),
            (Operation::Release(how), Some(own)) => self.release(at, own, how.linger),
            (Operation::Break(reason), Some(own)) => {
                let lease = &mut self.leases[own];
                (lease.state, lease.is_woken) = (LeaseState::Broken(reason.clone()), false);
                lease.extend(at, lease.length);
                Outcome::Ended
            }
            (Operation::Renew { .. } | Operation::Release(_) | Operation::Break(_), None) => {
                Outcome::NotHeld
            }
        };
        // Such a waiter is in no queue. Without a recall, readers would renew their leases forever.
        let is_awaited = matches!(
            (&request.operation, &outcome),
            (Operation::Acquire(terms), Outcome::Blocked { .. }) if terms.waiting == Waiting::Unordered
        );
        Applied {
            outcome,
            wake: self.wake(is_awaited),
        }
    }

    /// Works as [`apply`](Self::apply) does, and lets a release hand the lock to the next waiter,
    /// with `version` as the token. That saves the waiter a request.
    ///
    /// The results are a stored format: replicas of a log and clients of ZooKeeper decide the same
    /// request in different releases, and must agree.
    pub fn decide(
        &mut self,
        now: Instant,
        version: u64,
        request: &Request,
    ) -> (Outcome, Vec<Notice>) {
        let Applied { outcome, mut wake } = self.apply(now, version, request);
        let mut handover = None;
        if let Operation::Acquire(terms) = &request.operation {
            let own = |lease: &&mut Lease| lease.owner == request.owner && lease.waits();
            if let Some(waiter) = self.leases.iter_mut().find(own) {
                // `apply` cuts a longer time to `WAITER_TTL`, so that value means "unknown".
                let mark = Duration::from_nanos((terms.ttl == WAITER_TTL).into());
                waiter.length = terms.ttl + mark;
            }
        } else if matches!(request.operation, Operation::Release(_))
            && let Some(next) = self.next_holder()
            && let lease = &mut self.leases[next]
            && now.since(lease.since) <= MAX_HANDOVER_AGE
            && lease.length != WAITER_TTL
            // A writer in the queue would recall a read lease before its owner has seen it.
            && lease.mode != Mode::ReadLease
        {
            lease.become_holder(Moment { now, version }, lease.length);
            wake.retain(|owner| *owner != lease.owner);
            handover = Some(Notice {
                owner: lease.owner,
                granted: Some(Token(version)),
            });
            wake.extend(self.wake(false));
        }
        let wake = wake.into_iter().map(Notice::wake);
        (outcome, handover.into_iter().chain(wake).collect())
    }

    /// Removes the leases that have ended, and returns the owners to wake.
    pub fn expire(&mut self, now: Instant) -> Vec<Owner> {
        self.remove_expired(now);
        self.wake(false)
    }

    /// Returns the end of the next lease, or `None` if there is none.
    #[must_use]
    pub fn next_expiry(&self) -> Option<Instant> {
        self.leases.iter().map(|lease| lease.expires).min()
    }

    /// Returns the leases that last beyond `now`.
    #[must_use]
    pub fn inspect(&self, now: Instant) -> Vec<LeaseInfo> {
        let live = self.leases.iter().filter(|lease| lease.expires > now);
        live.map(|lease| lease.info(now)).collect()
    }

    fn remove_expired(&mut self, now: Instant) {
        self.leases.retain_mut(|lease| {
            // After the clock has stepped back, a dead holder would keep the lock for the length of the step.
            lease.expires = lease.expires.min(now + lease.length);
            lease.expires > now
        });
    }

    /// Handles the first request of an owner.
    fn arrive(&mut self, at: Moment, owner: Owner, terms: &Terms) -> Outcome {
        let own = self.leases.len();
        if own >= MAX_LEASES {
            return self.blocked(at.now, own);
        }
        self.leases.push(Lease {
            owner,
            label: terms.label.clone(),
            mode: terms.mode,
            state: LeaseState::Waiting,
            since: at.now,
            expires: at.now,
            length: Duration::ZERO,
            version: at.version,
            is_woken: false,
        });
        let outcome = self.advance(at, own, terms);
        self.leases
            .pop_if(|lease| lease.waits() && terms.waiting != Waiting::InQueue);
        outcome
    }

    /// Grants the lock to a waiter, or keeps it in the queue.
    fn advance(&mut self, at: Moment, own: usize, terms: &Terms) -> Outcome {
        let is_next = self.next_holder() == Some(own);
        let lease = &mut self.leases[own];
        if is_next {
            lease.become_holder(at, terms.ttl);
            return Outcome::Granted(Token(at.version));
        }
        // Most polls change nothing, and cost no write.
        let length = terms.ttl.min(WAITER_TTL);
        if lease.expires.since(at.now) < length * 3 / 4 {
            lease.extend(at, length);
        }
        self.blocked(at.now, own)
    }

    /// Returns the first waiter, if the holders admit it.
    fn next_holder(&self) -> Option<usize> {
        let first = self.leases.iter().position(Lease::waits)?;
        let mut holders = self.leases.iter().filter(|lease| lease.occupies());
        let count = holders.clone().count();
        let admits = |holder: &Lease| match (holder.mode, self.leases[first].mode) {
            (Mode::Shared | Mode::ReadLease, Mode::Shared | Mode::ReadLease) => true,
            (Mode::Permit(one), Mode::Permit(other)) => count < one.min(other) as usize,
            (Mode::Exclusive | Mode::Shared | Mode::ReadLease | Mode::Permit(_), _) => false,
        };
        holders.all(admits).then_some(first)
    }

    /// Each waiter watches only its predecessor, so that an expiry causes one request.
    fn blocked(&self, now: Instant, own: usize) -> Outcome {
        let holders = self.leases.iter().filter(|lease| lease.occupies());
        let holder = holders.min_by_key(|lease| lease.expires);
        let mut ahead = self.leases[..own].iter().filter(|lease| lease.waits());
        let by = holder.or_else(|| ahead.clone().next());
        let watched = ahead.next_back().or(holder);
        Outcome::Blocked {
            by: by.map(|lease| lease.label.clone()).unwrap_or_default(),
            retry_after: watched.map_or(WAITER_TTL, |lease| lease.expires.since(now)),
        }
    }

    /// Extends a lease. The token matters: a late `Acquire` may have given this owner a second lease, after other holders.
    fn renew(&mut self, at: Moment, own: usize, expected: Option<Token>, ttl: Duration) -> Outcome {
        let lease = &mut self.leases[own];
        match lease.state {
            LeaseState::Holding(_) if lease.is_woken => Outcome::Recalled,
            LeaseState::Holding(token) if expected.is_none_or(|expected| expected == token) => {
                lease.extend(at, ttl);
                Outcome::Granted(token)
            }
            LeaseState::Broken(ref reason) => Outcome::Broken(reason.clone()),
            LeaseState::Holding(_) | LeaseState::Waiting | LeaseState::Lingering => {
                Outcome::NotHeld
            }
        }
    }

    fn release(&mut self, at: Moment, own: usize, linger: Duration) -> Outcome {
        let lease = &mut self.leases[own];
        match lease.state {
            LeaseState::Holding(_) if !linger.is_zero() => {
                lease.state = LeaseState::Lingering;
                lease.extend(at, linger);
            }
            LeaseState::Holding(_) | LeaseState::Waiting => drop(self.leases.remove(own)),
            LeaseState::Lingering | LeaseState::Broken(_) => return Outcome::NotHeld,
        }
        Outcome::Ended
    }

    /// Marks and returns the owners that have news: the next holder, recalled readers, and broken leases.
    fn wake(&mut self, is_awaited: bool) -> Vec<Owner> {
        let next = self.next_holder();
        let recalls = next.is_none() && (is_awaited || self.leases.iter().any(Lease::waits));
        let mut woken = Vec::new();
        for (position, lease) in self.leases.iter_mut().enumerate() {
            let has_news = match lease.state {
                LeaseState::Waiting => next == Some(position),
                LeaseState::Holding(_) => recalls && lease.mode == Mode::ReadLease,
                LeaseState::Broken(_) => true,
                LeaseState::Lingering => false,
            };
            if has_news && !core::mem::replace(&mut lease.is_woken, true) {
                woken.push(lease.owner);
            }
        }
        woken
    }
}

synod_core::codec! {
    struct LockState: "lock record", version FORMAT { leases };
}
