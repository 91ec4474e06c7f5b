//! The driver of instances: it claims due sagas, writes their state and calls their steps.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::panic::AssertUnwindSafe;
use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use std::sync::LazyLock;

use bytes::Bytes;
use futures::future::{self, BoxFuture, FutureExt as _, join_all};
use futures::stream::{FuturesUnordered, StreamExt as _};
use synod_core::Encode as _;
use synod_monitor::Task;
use synod_time::timeout;

use super::definition::{Call, Saga};
use super::error::Error;
use super::instance::{Instance, Next};
use super::shared::Shared;
use super::step::StepError;
use super::store::{Change, Row, State};
use crate::InvalidSetting;

/// A repeated write saves the wait for a takeover after a broken connection.
const WRITE_ATTEMPTS: u32 = 3;

/// The worker of one process. It runs the sagas of all processes whose plans it has.
#[must_use = "sagas make progress only while a runner runs"]
pub struct Runner {
    shared: Arc<Shared>,
    sagas: Vec<Saga>,
    fingerprints: Vec<u64>,
    on_event: Box<dyn Fn(Event) + Send + Sync>,
    is_stopping: AtomicBool,
    /// The tasks start with the run, because a process that only starts sagas drops its runner.
    task: LazyLock<Task>,
    steps: LazyLock<Task>,
}

/// An incident for the log.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Event {
    /// A saga waits for an operator.
    Parked {
        /// The id of the saga.
        id: String,
        /// The calls and their failures.
        reason: String,
    },
    /// The runner has left the saga with this id, because its row has changed.
    Fenced(String),
    /// A request to the store has failed. The runner continues.
    Store(Error),
}

/// The end of one of the runner's futures.
enum Completion {
    Claim(Vec<Row>),
    /// The runner has left a saga, which may be due again after a backoff.
    Saga(Option<Duration>),
    Backoff,
    PollInterval,
    Signal,
    Stop,
}

impl Runner {
    pub(super) fn new(shared: Arc<Shared>, sagas: Vec<Saga>) -> Result<Self, InvalidSetting> {
        let mut fingerprints = Vec::new();
        for plan in sagas.iter().map(Saga::as_ref) {
            if fingerprints.contains(&plan.fingerprint()) {
                return Err(InvalidSetting(format!("{plan} must be defined only once")));
            }
            fingerprints.push(plan.fingerprint());
        }
        Ok(Self {
            shared,
            sagas,
            fingerprints,
            on_event: Box::new(drop),
            is_stopping: AtomicBool::new(false),
            task: LazyLock::new(|| Task::start("saga_runner", "").needed_while(|| true)),
            steps: LazyLock::new(|| Task::start("saga_steps", "")),
        })
    }

    /// Sets a function that gets the events. It must not block or panic. `tracing` is told in any
    /// case.
    pub fn on_event(mut self, log: impl Fn(Event) + Send + Sync + 'static) -> Self {
        self.on_event = Box::new(log);
        self
    }

    /// Runs forever. Dropping the future has the effect of a crash.
    pub async fn run(self) {
        self.run_until(future::pending()).await;
    }

    /// Runs until `stop` completes, then waits for the open calls, and leaves its sagas to other runners without a delay.
    pub async fn run_until(self, stop: impl Future<Output = ()> + Send) {
        let task = &*self.task;
        let (shared, config) = (&*self.shared, &self.shared.config);
        let timer = |time, end| shared.sleep(time).map(|()| end).boxed();
        let signal = || shared.signal.raised().map(|()| Completion::Signal).boxed();
        let mut futures = FuturesUnordered::<BoxFuture<'_, Completion>>::from_iter([
            stop.map(|()| Completion::Stop).boxed(),
            future::ready(Completion::PollInterval).boxed(),
            signal(),
        ]);
        // `requested` is the limit of the open claim.
        let (mut running, mut requested, mut may_be_due) = (0, None, false);
        while let Some(completion) = futures.next().await {
            match completion {
                Completion::Claim(rows) => {
                    may_be_due |= requested.take() == Some(rows.len());
                    running += rows.len();
                    for row in rows {
                        futures.push(self.drive(row).map(Completion::Saga).boxed());
                    }
                }
                Completion::Saga(backoff) => {
                    running -= 1;
                    // Polls find the sagas with longer backoffs, so the number of timers is limited.
                    if let Some(backoff) = backoff.filter(|&time| time < config.poll_interval) {
                        futures.push(timer(backoff, Completion::Backoff));
                    }
                }
                Completion::Backoff => may_be_due = true,
                Completion::PollInterval => {
                    may_be_due = true;
                    futures.push(timer(config.poll_interval, Completion::PollInterval));
                }
                Completion::Signal => {
                    may_be_due = true;
                    futures.push(signal());
                }
                Completion::Stop => self.is_stopping.store(true, Ordering::Relaxed),
            }
            if self.is_stopping.load(Ordering::Relaxed) {
                if running == 0 && requested.is_none() {
                    return task.finished();
                }
            } else if may_be_due && requested.is_none() && running < config.concurrency {
                let limit = config.concurrency - running;
                (may_be_due, requested) = (false, Some(limit));
                futures.push(self.claim(limit).map(Completion::Claim).boxed());
            }
        }
    }

    /// Returns a lease for calls of this duration, and for one request to the store before and after them.
    fn lease(&self, calls: Duration) -> Duration {
        calls + 2 * self.shared.config.store_timeout
    }

    async fn claim(&self, limit: usize) -> Vec<Row> {
        let lease = self.lease(Duration::ZERO);
        let request = self.shared.store.claim(&self.fingerprints, limit, lease);
        let rows = self.shared.write(request).await;
        rows.inspect(|_| self.task.succeeded())
            .unwrap_or_else(|error| {
                self.report(Event::Store(error));
                Vec::new()
            })
    }

    /// Works on a saga until it waits, is parked, ends or is lost. Returns its backoff.
    async fn drive(&self, row: Row) -> Option<Duration> {
        let (id, mut version, claimed) = (&*row.id, row.version, self.shared.clock.now());
        let (saga, mut instance) = match self.load(&row) {
            Ok((saga, instance)) => (saga, Arc::new(instance)),
            Err(error) => return self.park(id, version, row.value, error.to_string()).await,
        };
        while !self.is_stopping.load(Ordering::Relaxed) {
            let age = row.age + self.shared.clock.now().since(claimed);
            let next = Arc::make_mut(&mut instance).advance(age, &saga.policy);
            let value = instance.to_bytes();
            let (state, due_in) = match &next {
                Next::Call(_, steps) => {
                    let longest = steps.iter().map(|&step| saga.timeouts[step]).max();
                    (State::Active, self.lease(longest.unwrap_or_default()))
                }
                Next::Wait(backoff) => (State::Active, *backoff),
                Next::Park => return self.park(id, version, value, instance.reason()).await,
                Next::End => (State::Ended, Duration::ZERO),
            };
            let change = Change {
                state,
                due_in,
                value,
            };
            // This write records the earlier answers, and that the next steps may have begun.
            version = self.write(id, version, change).await?;
            let Next::Call(phase, steps) = next else {
                return (state == State::Active).then_some(due_in);
            };
            let calls = steps.iter().map(|&step| Call {
                instance: Arc::clone(&instance),
                step,
                phase,
            });
            let answers = join_all(calls.map(|call| self.call(saga, call))).await;
            for (step, answer) in steps.into_iter().zip(answers) {
                if let Err(StepError::Unknown(why)) = &answer {
                    let cause = format_args!("a step of the saga {id:?} has failed: {why}");
                    self.steps.failed(self.shared.clock.now(), cause);
                } else {
                    self.steps.succeeded();
                }
                Arc::make_mut(&mut instance).answer(step, answer);
            }
        }
        self.write(id, version, Change::release(&instance)).await;
        None
    }

    fn load(&self, row: &Row) -> Result<(&Saga, Instance), Error> {
        let instance = row.instance()?;
        let plan = instance.plan();
        match self.sagas.iter().find(|saga| saga.as_ref() == plan) {
            Some(saga) => Ok((saga, instance)),
            None => Err(Error::Unusable(format!(
                "the row has the fingerprint of another plan than {plan}: restore the row"
            ))),
        }
    }

    async fn call(&self, saga: &Saga, call: Call) -> Result<Bytes, StepError> {
        let limit = saga.timeouts[call.step];
        let work = timeout(&*self.shared.clock, limit, async {
            (saga.handler)(call).await
        });
        let failure = match AssertUnwindSafe(work).catch_unwind().await {
            Ok(Ok(answer)) => return answer,
            Ok(Err(late)) => late.to_string(),
            Err(panic) => {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                let text = text.or_else(|| panic.downcast_ref().copied());
                format!("the step has panicked: {}", text.unwrap_or("no message"))
            }
        };
        Err(StepError::Unknown(failure))
    }

    async fn park(&self, id: &str, version: u64, value: Bytes, reason: String) -> Option<Duration> {
        let change = Change {
            state: State::Parked,
            due_in: Duration::ZERO,
            value,
        };
        self.write(id, version, change).await?;
        let id = id.into();
        self.report(Event::Parked { id, reason });
        None
    }

    /// Returns the new version, or `None` if the runner must leave the saga.
    async fn write(&self, id: &str, version: u64, change: Change) -> Option<u64> {
        for attempt in 0..WRITE_ATTEMPTS {
            if attempt > 0 {
                self.shared.sleep(self.shared.config.poll_interval).await;
            }
            // The version lets at most one attempt take effect.
            let request = self.shared.store.update(id, version, &change);
            match self.shared.write(request).await {
                Ok(Some(version)) => {
                    self.task.succeeded();
                    return Some(version);
                }
                Ok(None) => {
                    self.report(Event::Fenced(id.into()));
                    break;
                }
                Err(error) => self.report(Event::Store(error)),
            }
        }
        None
    }

    fn report(&self, event: Event) {
        let now = self.shared.clock.now();
        match &event {
            Event::Parked { .. } => self.task.incident(now, "parked", &event),
            Event::Fenced(_) | Event::Store(_) => self.task.failed(now, &event),
        }
        (self.on_event)(event);
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Parked { id, reason } => write!(f, "the saga {id:?} is parked: {reason}"),
            Self::Fenced(id) => write!(
                f,
                "the runner has left the saga {id:?}: another runner, an operator or an unanswered write has changed it"
            ),
            Self::Store(error) => error.fmt(f),
        }
    }
}

impl fmt::Debug for Runner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Runner").field(&self.sagas).finish()
    }
}
