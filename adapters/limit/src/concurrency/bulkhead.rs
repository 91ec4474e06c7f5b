//! The concurrency limiter with a clock and a queue.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;
use std::sync::Mutex;

use futures::channel::oneshot;
use synod_time::timeout_at;

use super::error::{CallError, Refused};
use super::limiter::{ConcurrencyLimiter, Permit, PermitExpired, Status};
use crate::deadline::{self, DeadlineExceeded, Scope};
use crate::resilience::check;
use crate::sync::lock;
use crate::{Clock, DefaultClock, Instant, InvalidSetting};

/// A [`ConcurrencyLimiter`] that tasks share, with a bounded first-in, first-out queue. Clones are the same bulkhead.
#[derive(Clone)]
pub struct Bulkhead(Arc<Shared>);

struct Shared {
    settings: BulkheadBuilder,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

struct State {
    limiter: ConcurrencyLimiter,
    queue: BTreeMap<Ticket, Waiter>,
    next_ticket: Ticket,
    refused: u64,
}

/// A position in the queue.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Ticket(u64);

struct Waiter {
    until: Instant,
    /// The channel carries the guard itself, so a caller that is dropped after the grant frees the permit.
    grant: oneshot::Sender<Guard>,
}

impl Bulkhead {
    /// Creates a bulkhead for `limit` calls at once, without a queue and with the [`DefaultClock`].
    ///
    /// # Errors
    ///
    /// `limit` is zero.
    pub fn new(limit: u32) -> Result<Self, InvalidSetting> {
        Self::builder(limit).build(DefaultClock::new())
    }

    /// Returns the settings of a bulkhead for `limit` calls at once.
    pub const fn builder(limit: u32) -> BulkheadBuilder {
        BulkheadBuilder {
            limit,
            max_waiting: 0,
            max_wait: Duration::ZERO,
            permit_timeout: Duration::from_secs(30),
        }
    }

    /// Waits for a permit, and runs `work` in a [`Scope`] that ends when the permit expires.
    ///
    /// # Errors
    ///
    /// The call was refused, was interrupted, or failed.
    pub async fn call<T, E>(
        &self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, CallError<E>> {
        let _guard = self.acquire().await?;
        let timeout = self.0.settings.permit_timeout;
        let scope = Scope::on_shared_clock(Arc::clone(&self.0.clock), timeout);
        match scope.run(work).await {
            Ok(result) => result.map_err(CallError::Failed),
            Err(DeadlineExceeded::NotStarted) => Err(self.refuse(Refused::DeadlinePassed).into()),
            Err(DeadlineExceeded::Interrupted) => Err(CallError::Interrupted),
        }
    }

    /// Waits for a permit, for work that is not one future. The caller joins the queue at the first poll.
    ///
    /// # Errors
    ///
    /// The queue is full, or `max_wait` or the deadline of the current [`Scope`] has passed.
    pub async fn acquire(&self) -> Result<Guard, Refused> {
        let max_wait = self.0.settings.max_wait;
        let (wait, ended) = match deadline::remaining() {
            Some(Duration::ZERO) => return Err(self.refuse(Refused::DeadlinePassed)),
            Some(left) if left < max_wait => (left, Refused::DeadlinePassed),
            Some(_) | None => (max_wait, Refused::WaitEnded { max_wait }),
        };
        match self.update(|state, now| self.admit(state, now, wait))? {
            Admission::Permitted(guard) => Ok(guard),
            Admission::Queued(queued) => queued.wait().await.ok_or_else(|| self.refuse(ended)),
        }
    }

    /// Changes the limit. Calls in flight continue, and waiting callers get new permits at once.
    ///
    /// # Errors
    ///
    /// `limit` is zero. The previous limit stays.
    pub fn set_limit(&self, limit: u32) -> Result<(), InvalidSetting> {
        self.update(|state, _| state.limiter.set_limit(limit))
    }

    /// Returns the use of the permits and of the queue.
    #[must_use]
    pub fn status(&self) -> BulkheadStatus {
        self.update(|state, now| BulkheadStatus {
            permits: state.limiter.status(now),
            waiting: state.queue.len(),
            refused: state.refused,
        })
    }

    fn admit(&self, state: &mut State, now: Instant, wait: Duration) -> Result<Admission, Refused> {
        let limit = match state.limiter.acquire(now) {
            Ok(permit) => return Ok(Admission::Permitted(self.guard(permit))),
            Err(reached) => reached.limit,
        };
        let max_waiting = self.0.settings.max_waiting;
        if state.queue.len() >= max_waiting as usize {
            state.refused += 1;
            return Err(Refused::Full { limit, max_waiting });
        }
        let (ticket, until) = (state.next_ticket, now + wait);
        state.next_ticket.0 += 1;
        let (grant, granted) = oneshot::channel();
        state.queue.insert(ticket, Waiter { until, grant });
        Ok(Admission::Queued(Queued {
            bulkhead: self.clone(),
            ticket,
            until,
            granted,
        }))
    }

    /// Applies `change`. The queue gets the free permits before it, so that no new caller overtakes, and again after it.
    fn update<T>(&self, change: impl FnOnce(&mut State, Instant) -> T) -> T {
        let mut state = lock(&self.0.state);
        let now = self.0.clock.now();
        // `change` queues a caller only if no permit is free.
        if state.queue.is_empty() {
            return change(&mut state, now);
        }
        let mut served = Vec::new();
        state.serve(now, &mut served);
        let result = change(&mut state, now);
        state.serve(now, &mut served);
        drop(state);
        // Wake outside of the lock: a guard whose receiver is gone is dropped here, and takes the lock.
        for (waiter, permit) in served {
            if let Some(permit) = permit {
                _ = waiter.grant.send(self.guard(permit));
            }
        }
        result
    }

    fn guard(&self, permit: Permit) -> Guard {
        Guard {
            bulkhead: self.clone(),
            permit: Some(permit),
        }
    }

    fn refuse(&self, refused: Refused) -> Refused {
        lock(&self.0.state).refused += 1;
        refused
    }
}

impl State {
    /// Moves waiters from the front of the queue to `served`: with a permit, or without one if their wait has ended.
    fn serve(&mut self, now: Instant, served: &mut Vec<(Waiter, Option<Permit>)>) {
        while let Some(first) = self.queue.first_entry() {
            if first.get().until <= now {
                served.push((first.remove(), None));
            } else if let Ok(permit) = self.limiter.acquire(now) {
                served.push((first.remove(), Some(permit)));
            } else {
                break;
            }
        }
    }
}

enum Admission {
    Permitted(Guard),
    Queued(Queued),
}

/// The caller's side of a position in the queue.
struct Queued {
    bulkhead: Bulkhead,
    ticket: Ticket,
    until: Instant,
    granted: oneshot::Receiver<Guard>,
}

impl Queued {
    async fn wait(mut self) -> Option<Guard> {
        let clock = &self.bulkhead.0.clock;
        loop {
            // The bulkhead has no task of its own, so waiters wake up to collect expired permits.
            let (now, expiry) = self
                .bulkhead
                .update(|state, now| (now, state.limiter.next_expiry()));
            let wake = expiry.map_or(self.until, |expiry| expiry.min(self.until));
            match timeout_at(&**clock, wake, &mut self.granted).await {
                Some(granted) => {
                    // The time-out starts when the caller runs. After a pause, the permit may belong to another caller.
                    let mut guard = granted.ok()?;
                    return guard.renew().is_ok().then_some(guard);
                }
                None if now >= self.until => return None,
                None => {}
            }
        }
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        let _waiter = lock(&self.bulkhead.0.state).queue.remove(&self.ticket);
    }
}

/// A permit of a [`Bulkhead`], which is freed when the guard is dropped.
#[derive(Debug)]
#[must_use = "dropping the guard frees the permit"]
pub struct Guard {
    bulkhead: Bulkhead,
    permit: Option<Permit>,
}

impl Guard {
    /// Starts the time-out of the permit again.
    ///
    /// # Errors
    ///
    /// The permit has expired. Stop the work, or it exceeds the limit.
    pub fn renew(&mut self) -> Result<(), PermitExpired> {
        let permit = self.permit.as_mut().expect("only drop takes the permit");
        self.bulkhead
            .update(|state, now| state.limiter.renew(now, permit))
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if let Some(permit) = self.permit.take() {
            // An expired permit is already free.
            _ = self
                .bulkhead
                .update(|state, now| state.limiter.release(now, permit));
        }
    }
}

/// The settings of a [`Bulkhead`].
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct BulkheadBuilder {
    limit: u32,
    max_waiting: u32,
    max_wait: Duration,
    permit_timeout: Duration,
}

impl BulkheadBuilder {
    /// Lets up to `max_waiting` callers wait, each for up to `max_wait`. By default, callers beyond the limit are refused at once.
    pub const fn queue(mut self, max_waiting: u32, max_wait: Duration) -> Self {
        self.max_waiting = max_waiting;
        self.max_wait = max_wait;
        self
    }

    /// Sets the time after which a permit expires, and [`Bulkhead::call`] drops its work. The default is 30 s.
    pub const fn permit_timeout(mut self, timeout: Duration) -> Self {
        self.permit_timeout = timeout;
        self
    }

    /// Creates the bulkhead.
    ///
    /// # Errors
    ///
    /// The limit is zero, or a time is not from one millisecond to one year.
    pub fn build(self, clock: impl Clock + 'static) -> Result<Bulkhead, InvalidSetting> {
        if self.max_waiting > 0 {
            check::period("max_wait", self.max_wait)?;
        }
        let state = State {
            limiter: ConcurrencyLimiter::new(self.limit, self.permit_timeout)?,
            queue: BTreeMap::new(),
            next_ticket: Ticket(0),
            refused: 0,
        };
        Ok(Bulkhead(Arc::new(Shared {
            settings: self,
            clock: Arc::new(clock),
            state: Mutex::new(state),
        })))
    }
}

/// The use of a [`Bulkhead`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct BulkheadStatus {
    /// The use of the permits.
    pub permits: Status,
    /// The number of callers in the queue.
    pub waiting: usize,
    /// The number of calls that were refused since the start.
    pub refused: u64,
}

impl fmt::Debug for Bulkhead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Bulkhead").field(&self.status()).finish()
    }
}
