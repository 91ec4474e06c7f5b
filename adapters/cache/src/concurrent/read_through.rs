//! A read that missed or found a stale entry: it joins the load of its key, or runs its own loader.

use alloc::borrow::Cow;
use alloc::sync::Arc;
use core::hash::Hash;
use core::sync::atomic::Ordering::Relaxed;

use synod_time::{Clock, Instant, TimeSource, timeout_at};

use super::counters::Counter;
use super::entry::{Entry, Found};
use super::error::LoadError::{self, Busy, TimedOut};
use super::flights::{Awaited, Flight, Outcome};
use super::load::Load;
use super::shard::Shard;
use super::state::State;
use crate::planted::planted;

/// The values that a read may return.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Accept {
    /// Live entries, and the loads that no invalidation has revoked.
    Cached,
    /// Only loads that begin after the call, because the cache may have missed invalidations.
    LaterLoad,
}

impl Accept {
    pub(crate) const fn cached_if(is_covered: bool) -> Self {
        if is_covered {
            Self::Cached
        } else {
            Self::LaterLoad
        }
    }
}

/// One call that has found no fresh entry.
pub(super) struct Read<'a, K, V, C> {
    state: &'a Arc<State<K, V, C>>,
    accept: Accept,
    hash: u64,
    key: &'a K,
    began: Instant,
    deadline: Instant,
    /// The number of the first load that begins after the first step of this call.
    first_later_load: u64,
}

enum Step<'a, K: Hash + Eq + Clone, V: Clone, C: TimeSource, E> {
    Return(Found<V>),
    Fail(LoadError<E>),
    Wait(Flight, Awaited<V>),
    Load(Load<'a, K, V, C>),
}

impl<'a, K: Hash + Eq + Clone, V: Clone, C: TimeSource> Read<'a, K, V, C> {
    #[inline]
    pub(super) fn new(
        state: &'a Arc<State<K, V, C>>,
        hash: u64,
        key: &'a K,
        accept: Accept,
    ) -> Self {
        let (began, timeout) = (state.clock.read(), state.settings.load_timeout);
        Self {
            state,
            accept,
            hash,
            key,
            began,
            deadline: if planted!(WaiterHasNoDeadline) {
                Instant::NEVER
            } else {
                began + timeout + timeout
            },
            first_later_load: u64::MAX,
        }
    }

    /// Returns the value. If this call must load, `start` runs the load. `clock` tells the time of
    /// the cache, and can also wait.
    pub(super) async fn run<
        E: Send + Sync + 'static,
        F: Future<Output = Result<V, LoadError<E>>>,
    >(
        mut self,
        start: impl FnOnce(Load<'a, K, V, C>) -> F,
        clock: &impl Clock,
    ) -> Result<Found<V>, LoadError<E>> {
        let earlier_hit = planted!(FailedRefreshReturnsEarlierHit).then(|| self.found(self.began));
        let mut now = self.began;
        let result = loop {
            match self.step(now) {
                Step::Return(found) => return Ok(found),
                Step::Fail(error) => break Err(error),
                Step::Wait(flight, outcome) => {
                    // The waiter has its own timer: the caller that loads may be blocked, or no
                    // longer polled.
                    let end = flight.deadline.min(self.deadline);
                    if let Some(Ok(outcome)) = timeout_at(clock, end, outcome).await
                        && let Some(result) = self.share(flight.number, &outcome)
                    {
                        break result;
                    }
                    now = clock.now();
                }
                Step::Load(load) => break start(load).await,
            }
        };
        // A stale entry is read again after a failed refresh, since it may have expired or been
        // invalidated meanwhile.
        let stale = || earlier_hit.unwrap_or_else(|| self.found(clock.now()));
        let is_stale = false;
        let fresh = result.map(|value| Found { value, is_stale });
        fresh.or_else(|error| stale().ok_or(error))
    }

    fn step<E>(&mut self, now: Instant) -> Step<'a, K, V, C, E> {
        let Self { state, hash, .. } = *self;
        let settings = &state.settings;
        let mut shard = state.write(state.shard(hash));
        self.first_later_load = self.first_later_load.min(shard.flights.begun);
        let earlier = shard.flights.find(hash, self.key);
        let is_overdue = earlier.is_some_and(|flight| now >= flight.deadline);
        let flight = earlier.filter(|_| !is_overdue && !planted!(EveryCallerLoads));
        // Read again under the lock: a load may have stored its value and left since the miss.
        let stale = match (self.cached(&shard, now), flight) {
            (Some(entry), None) if !entry.is_due(now) => return Step::Return(entry.found(now)),
            (Some(entry), Some(_)) => return Step::Return(entry.found(now)),
            // The readers of a hot key see the time-out of a refresh before its own timer does.
            (Some(entry), None) if is_overdue => {
                let found = entry.found(now);
                shard.flights.revoke(hash, self.key);
                state.back_off(&mut shard, hash, self.key);
                return Step::Return(found);
            }
            _ if now >= self.deadline => return Step::Fail(TimedOut(settings.load_timeout)),
            (_, Some(flight)) => return Step::Wait(flight, shard.flights.join(flight)),
            (entry, None) => entry.map(|entry| entry.value.clone()),
        };
        let running = &state.loads.running;
        let one_more = |running| (running < settings.max_loads).then_some(running + 1);
        if running.try_update(Relaxed, Relaxed, one_more).is_err() {
            return Step::Fail(Busy(settings.max_loads));
        }
        state.counters.add(Counter::Loads);
        if earlier.is_some() {
            shard.flights.revoke(hash, self.key);
        }
        let deadline = now + settings.load_timeout;
        Step::Load(Load {
            state: Cow::Borrowed(state),
            hash,
            key: Cow::Borrowed(self.key),
            // The flight exists before the loader is called, so each later invalidation revokes it.
            number: shard.flights.begin(hash, self.key.clone(), deadline),
            began: now,
            deadline: deadline.min(self.deadline),
            stale,
            has_ended: false,
        })
    }

    fn found(&self, now: Instant) -> Option<Found<V>> {
        let shard = self.state.read(self.state.shard(self.hash))?;
        Some(self.cached(&shard, now)?.found(now))
    }

    /// Returns the live entry, if this call accepts it, with no effect on the entry.
    fn cached<'s>(&self, shard: &'s Shard<K, V>, now: Instant) -> Option<&'s Entry<V>> {
        let entry = shard.peek(self.hash, self.key)?;
        (self.accept == Accept::Cached && !entry.is_expired(now)).then_some(entry)
    }

    /// Returns the outcome of another caller's load, or `None` if this call must try again.
    fn share<E: Send + Sync + 'static>(
        &self,
        number: u64,
        outcome: &Outcome<V>,
    ) -> Option<Result<V, LoadError<E>>> {
        let is_later = number >= self.first_later_load;
        // This holds for errors too: "no such row" is as old as the load that has found it.
        if !is_later && self.accept == Accept::LaterLoad && !planted!(UncoveredReadJoinsEarlierLoad)
        {
            return None;
        }
        match outcome {
            Outcome::Loaded { value, expires } => {
                // An earlier load is as good as the entry that it would have been at the beginning of this call.
                let is_live = expires.is_none_or(|expires| self.began < expires);
                (is_later || is_live).then(|| Ok(value.clone()))
            }
            Outcome::Failed(error) => {
                let error = Arc::clone(error).downcast().ok()?;
                Some(Err(LoadError::Failed(error)))
            }
        }
    }
}
