//! The holders and the queue of one lock.

use alloc::vec::Vec;
use core::time::Duration;

use synod_core::Instant;

use super::index::{Index, Place};
use super::lease::{Lease, Moment};
use super::leases::Leases;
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
    pub(crate) leases: Leases,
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
        let own = self.leases.of(request.owner, |_| true);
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
                self.leases.update(own, |lease| {
                    (lease.state, lease.is_woken) = (LeaseState::Broken(reason.clone()), false);
                    lease.extend(at, lease.length);
                });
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
            if let Some(own) = self.leases.of(request.owner, Lease::waits) {
                // `apply` cuts a longer time to `WAITER_TTL`, so that value means "unknown".
                let mark = Duration::from_nanos((terms.ttl == WAITER_TTL).into());
                self.leases
                    .update(own, |waiter| waiter.length = terms.ttl + mark);
            }
        } else if matches!(request.operation, Operation::Release(_))
            && let Some(next) = self.next_holder()
            && let lease = &self.leases[next]
            && now.since(lease.since) <= MAX_HANDOVER_AGE
            && lease.length != WAITER_TTL
            // A writer in the queue would recall a read lease before its owner has seen it.
            && lease.mode != Mode::ReadLease
        {
            let (owner, ttl) = (lease.owner, lease.length);
            self.leases.update(next, |lease| {
                lease.become_holder(Moment { now, version }, ttl)
            });
            wake.retain(|other| *other != owner);
            handover = Some(Notice {
                owner,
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
        self.leases.next_to_end().map(|(at, _)| at)
    }

    /// Returns the leases that last beyond `now`.
    #[must_use]
    pub fn inspect(&self, now: Instant) -> Vec<LeaseInfo> {
        let live = self.leases.iter().filter(|lease| lease.expires > now);
        live.map(|lease| lease.info(now)).collect()
    }

    /// Lets the leases that were extended after the version `after` count from `now`. Returns the latest of their versions.
    pub(super) fn restart(&mut self, after: u64, now: Instant) -> Option<u64> {
        let versions = after.checked_add(1)?..=u64::MAX;
        let mut later = Vec::new();
        self.leases
            .visit(Index::Version, versions, |place| later.push(place));
        let mut latest = None;
        for place in later {
            self.leases.update(place, |lease| {
                let limit = if lease.waits() {
                    WAITER_TTL
                } else {
                    Duration::MAX
                };
                lease.expires = now + lease.length.min(limit);
                latest = latest.max(Some(lease.version));
            });
        }
        latest
    }

    fn remove_expired(&mut self, now: Instant) {
        // After the clock has stepped back, a dead holder would keep the lock for the length of the step.
        if self.leases.may_begin_after(now) {
            self.leases.rebuild(|lease| {
                lease.expires = lease.expires.min(now + lease.length);
                true
            });
        }
        while let Some((_, place)) = self.leases.next_to_end().filter(|(at, _)| *at <= now) {
            self.leases.remove(place);
        }
    }

    /// Handles the first request of an owner.
    fn arrive(&mut self, at: Moment, owner: Owner, terms: &Terms) -> Outcome {
        if self.leases.len() >= MAX_LEASES {
            return self.blocked(at.now, Place::MAX);
        }
        let mut lease = Lease {
            owner,
            label: terms.label.clone(),
            mode: terms.mode,
            state: LeaseState::Waiting,
            since: at.now,
            expires: at.now,
            length: Duration::ZERO,
            version: at.version,
            is_woken: false,
        };
        if self.leases.count(Index::Waiter) == 0 && self.admits(terms.mode) {
            lease.become_holder(at, terms.ttl);
            self.leases.push(lease);
            return Outcome::Granted(Token(at.version));
        }
        let outcome = self.blocked(at.now, Place::MAX);
        if terms.waiting == Waiting::InQueue {
            lease.keep_waiting(at, terms.ttl);
            self.leases.push(lease);
        }
        outcome
    }

    /// Grants the lock to a waiter, or keeps it in the queue.
    fn advance(&mut self, at: Moment, own: Place, terms: &Terms) -> Outcome {
        if self.next_holder() == Some(own) {
            self.leases
                .update(own, |lease| lease.become_holder(at, terms.ttl));
            return Outcome::Granted(Token(at.version));
        }
        self.leases
            .update(own, |lease| lease.keep_waiting(at, terms.ttl));
        self.blocked(at.now, own)
    }

    /// Returns the first waiter, if the holders admit it.
    fn next_holder(&self) -> Option<Place> {
        let (_, first) = self.leases.first(Index::Waiter)?;
        self.admits(self.leases[first].mode).then_some(first)
    }

    fn admits(&self, mode: Mode) -> bool {
        let holders = self.leases.count(Index::HolderEnd);
        match mode {
            Mode::Exclusive => holders == 0,
            Mode::Shared | Mode::ReadLease => holders == self.leases.count(Index::Reader),
            Mode::Permit(limit) => {
                let has_room = |(least, _): (u64, _)| (holders as u64) < least.min(limit.into());
                holders == self.leases.count(Index::Permit)
                    && self.leases.first(Index::Permit).is_none_or(has_room)
            }
        }
    }

    /// Each waiter watches only its predecessor, so that an expiry causes one request.
    fn blocked(&self, now: Instant, own: Place) -> Outcome {
        let first = |index| self.leases.first(index).map(|(_, place)| place);
        let holder = first(Index::HolderEnd);
        let by = holder.or_else(|| first(Index::Waiter).filter(|first| *first < own));
        let watched = self.leases.waiter_before(own).or(holder);
        Outcome::Blocked {
            by: by
                .map(|by| self.leases[by].label.clone())
                .unwrap_or_default(),
            retry_after: watched.map_or(WAITER_TTL, |it| self.leases[it].expires.since(now)),
        }
    }

    /// Extends a lease. The token matters: a late `Acquire` may have given this owner a second lease, after other holders.
    fn renew(&mut self, at: Moment, own: Place, expected: Option<Token>, ttl: Duration) -> Outcome {
        let lease = &self.leases[own];
        match lease.state {
            LeaseState::Holding(_) if lease.is_woken => Outcome::Recalled,
            LeaseState::Holding(token) if expected.is_none_or(|expected| expected == token) => {
                self.leases.update(own, |lease| lease.extend(at, ttl));
                Outcome::Granted(token)
            }
            LeaseState::Broken(ref reason) => Outcome::Broken(reason.clone()),
            LeaseState::Holding(_) | LeaseState::Waiting | LeaseState::Lingering => {
                Outcome::NotHeld
            }
        }
    }

    fn release(&mut self, at: Moment, own: Place, linger: Duration) -> Outcome {
        match self.leases[own].state {
            LeaseState::Holding(_) if !linger.is_zero() => self.leases.update(own, |lease| {
                lease.state = LeaseState::Lingering;
                lease.extend(at, linger);
            }),
            LeaseState::Holding(_) | LeaseState::Waiting => self.leases.remove(own),
            LeaseState::Lingering | LeaseState::Broken(_) => return Outcome::NotHeld,
        }
        Outcome::Ended
    }

    /// Marks and returns the owners that have news: the next holder, recalled readers, and broken leases.
    fn wake(&mut self, is_awaited: bool) -> Vec<Owner> {
        let next = self.next_holder();
        let mut news = Vec::from_iter(next.filter(|next| !self.leases[*next].is_woken));
        if next.is_none() && (is_awaited || self.leases.count(Index::Waiter) > 0) {
            let recallable = Index::RECALLABLE..=Index::RECALLABLE;
            self.leases
                .visit(Index::Reader, recallable, |place| news.push(place));
        }
        self.leases
            .visit(Index::Broken, 0..=0, |place| news.push(place));
        news.sort_unstable();
        let mark = |place| {
            self.leases.update(place, |lease| lease.is_woken = true);
            self.leases[place].owner
        };
        news.into_iter().map(mark).collect()
    }
}

synod_core::codec! {
    struct LockState: "lock record", version FORMAT { leases };
}
