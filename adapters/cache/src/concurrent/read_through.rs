//! A read that missed or found a stale entry: it joins the load of its key, or runs its own loader.

use alloc::sync::Arc;
use core::hash::Hash;
use core::sync::atomic::Ordering::{Relaxed, SeqCst};

use futures::FutureExt as _;
use futures::channel::oneshot;
use synod_time::{Clock, Instant, TimeSource, timeout_at};

use super::counters::Counter;
use super::error::LoadError;
use super::flights::{Flight, Outcome};
use super::state::State;
use super::store::Found;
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

/// One call.
pub(super) struct Read<'a, K, V, C> {
    state: &'a State<K, V, C>,
    accept: Accept,
    hash: u64,
    began: Instant,
    deadline: Instant,
    /// The number of the first load that begins after this call.
    first_later_load: u64,
}

enum Step<'a, K, V, C> {
    Return(Found<V>),
    Wait(Flight<V>),
    Load(Load<'a, K, V, C>),
    Busy,
    TimedOut,
}

/// The owner of a flight. Dropping it before the outcome hands the key over to the waiters.
struct Load<'a, K, V, C> {
    state: &'a State<K, V, C>,
    hash: u64,
    number: u64,
    began: Instant,
    deadline: Instant,
    waiters: Option<oneshot::Sender<Arc<Outcome<V>>>>,
}

impl<'a, K: Hash + Eq + Clone, V: Clone, C: TimeSource> Read<'a, K, V, C> {
    pub(super) fn new(state: &'a State<K, V, C>, key: &K, accept: Accept) -> Self {
        let (began, timeout) = (state.clock.read(), state.settings.load_timeout);
        Self {
            state,
            accept,
            hash: state.hasher.even_hash(key),
            began,
            deadline: if planted!(WaiterHasNoDeadline) {
                Instant::NEVER
            } else {
                began + timeout + timeout
            },
            first_later_load: state.loads.begun.load(SeqCst),
        }
    }

    /// Returns the value. `clock` tells the time of the cache, and can also wait.
    pub(super) async fn run<E, F>(
        self,
        key: K,
        loader: impl FnOnce(K) -> F,
        clock: &impl Clock,
    ) -> Result<Found<V>, LoadError<E>>
    where
        E: Send + Sync + 'static,
        F: Future<Output = Result<V, E>>,
    {
        let timed_out = LoadError::TimedOut(self.state.settings.load_timeout);
        let mut earlier_hit = None;
        if planted!(FailedRefreshReturnsEarlierHit) {
            earlier_hit = self.cached(&key);
        }
        let result = loop {
            match self.step(&key) {
                Step::Return(found) => return Ok(found),
                Step::Busy => break Err(LoadError::Busy(self.state.settings.max_loads)),
                Step::TimedOut => break Err(timed_out),
                Step::Wait(flight) => {
                    // The waiter has its own timer: the caller that loads may be blocked, or no longer polled.
                    let end = flight.deadline.min(self.deadline);
                    let outcome = timeout_at(clock, end, flight.outcome).await;
                    if let Some(Ok(outcome)) = outcome
                        && let Some(result) = self.share(flight.number, &outcome)
                    {
                        break result;
                    }
                }
                Step::Load(load) => {
                    break match timeout_at(clock, load.deadline, loader(key.clone())).await {
                        Some(Ok(value)) => Ok(load.succeed(&key, value)),
                        Some(Err(error)) => Err(load.fail(error)),
                        None => Err(timed_out),
                    };
                }
            }
        };
        let is_stale = false;
        // A stale entry is read again after a failed refresh, since it may have expired or been invalidated meanwhile.
        result
            .map(|value| Found { value, is_stale })
            .or_else(|error| earlier_hit.or_else(|| self.cached(&key)).ok_or(error))
    }

    fn step(&self, key: &K) -> Step<'a, K, V, C> {
        let Self { state, hash, .. } = *self;
        let (own_key, mut stripe) = (key.clone(), state.flights.lock(hash));
        // Read again under the lock: a load may have stored its value and left since the miss.
        let (found, now) = (self.cached(key), state.clock.read());
        let flight = stripe.find(hash, key);
        let flight = flight.filter(|flight| now < flight.deadline && !planted!(EveryCallerLoads));
        match (found, flight) {
            (Some(found), _) if !found.is_stale || flight.is_some() => return Step::Return(found),
            _ if now >= self.deadline => return Step::TimedOut,
            (_, Some(flight)) => {
                let outcome = flight.outcome.clone();
                return Step::Wait(Flight { outcome, ..*flight });
            }
            (_, None) => {}
        }
        let one_more = |running| (running < state.settings.max_loads).then_some(running + 1);
        if state
            .loads
            .running
            .fetch_update(Relaxed, Relaxed, one_more)
            .is_err()
        {
            return Step::Busy;
        }
        state.counters.add(Counter::Loads);
        // The flight exists before the loader is called, so each later invalidation finds and revokes it.
        let number = state.loads.begun.fetch_add(1, SeqCst);
        let deadline = now + state.settings.load_timeout;
        let (sender, receiver) = oneshot::channel();
        let outcome = receiver.shared();
        stripe.revoke(hash, key);
        stripe.insert(
            hash,
            own_key,
            Flight {
                number,
                deadline,
                outcome,
            },
        );
        Step::Load(Load {
            state,
            hash,
            number,
            began: now,
            deadline: deadline.min(self.deadline),
            waiters: Some(sender),
        })
    }

    fn cached(&self, key: &K) -> Option<Found<V>> {
        match self.accept {
            Accept::Cached => self.state.peek(self.hash, key),
            Accept::LaterLoad => None,
        }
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

impl<K: Hash + Eq + Clone, V: Clone, C: TimeSource> Load<'_, K, V, C> {
    fn succeed(mut self, key: &K, value: V) -> V {
        let Self { state, hash, .. } = self;
        if planted!(AgeCountsFromEndOfLoad) {
            self.began = state.clock.read();
        }
        let lifetime = state.rules.lifetime(hash, key, &value);
        let born = lifetime.map(|lifetime| (self.began, lifetime));
        let mut entry = state.prepare(hash, key, value.clone(), born).ok().flatten();
        let outcome = Outcome::Loaded {
            value: value.clone(),
            expires: lifetime.map(|lifetime| self.began + lifetime),
        };
        let mut stripe = state.flights.lock(hash);
        let valid = stripe.finish(hash, self.number);
        let valid = valid.or_else(|| planted!(LoadAlwaysStores).then(|| key.clone()));
        let removed = valid.map(|key| state.put(hash, key, entry.take()));
        drop(stripe);
        // The waiters come first, since the listener may panic or read this key.
        self.publish(outcome);
        match removed {
            Some(removed) => state.notify(removed),
            None => state.counters.add(Counter::DiscardedLoads),
        }
        value
    }

    fn fail<E: Send + Sync + 'static>(self, error: E) -> LoadError<E> {
        let error = Arc::new(error);
        self.abandon();
        self.publish(Outcome::Failed(error.clone()));
        LoadError::Failed(error)
    }
}

impl<K, V, C> Load<'_, K, V, C> {
    fn abandon(&self) {
        self.state.counters.add(Counter::FailedLoads);
        let _key = self
            .state
            .flights
            .lock(self.hash)
            .finish(self.hash, self.number);
    }

    fn publish(mut self, outcome: Outcome<V>) {
        let waiters = self.waiters.take();
        // A waiter that tries again must not find this load counted against `max_loads`.
        drop(self);
        drop(waiters.map(|waiters| waiters.send(Arc::new(outcome))));
    }
}

impl<K, V, C> Drop for Load<'_, K, V, C> {
    fn drop(&mut self) {
        if planted!(CancelledLoadStays) {
            core::mem::forget(self.waiters.take());
        }
        self.state.loads.running.fetch_sub(1, Relaxed);
        // The sender is dropped after this, and wakes the waiters. The first of them finds no flight, and loads.
        if self.waiters.is_some() {
            self.abandon();
        }
    }
}
