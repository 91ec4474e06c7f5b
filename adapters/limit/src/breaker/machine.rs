//! The breaker as a plain value.

use core::time::Duration;

use super::config::{Config, Window};
use super::status::{Cause, Counts, State, Status};
use super::window::History;
use crate::Instant;
use crate::resilience::permits::{PermitId, Permits};

/// The most calls in flight that a breaker tracks. It refuses further calls.
pub const MAX_IN_FLIGHT: u32 = 100_000;

/// The default time-out of permits before the first success, and its multiple of the latency after.
const FIRST_TIMEOUT: Duration = Duration::from_mins(5);
const TIMEOUT_FACTOR: u32 = 4;

/// A circuit breaker with time as an argument.
///
/// It needs no timer: each method first applies the expiries and transitions that were due, at their own times. A `now` that is
/// earlier than a previous one counts as the previous one.
///
/// ```
/// use synod_limit::Instant;
/// use synod_limit::breaker::{BreakerMachine, Config, Outcome, Window};
///
/// let mut breaker = BreakerMachine::new(Config::builder().window(Window::Calls(1)).build()?, Instant::START);
/// let permit = breaker.acquire(Instant::from_millis(0))?;
/// breaker.finish(Instant::from_millis(5), permit, Outcome::Failure);
///
/// let status = breaker.status(Instant::from_millis(2_005));
/// assert_eq!(status.to_string(), "open for 2.0s: 1 of 1 calls failed");
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct BreakerMachine {
    config: Config,
    now: Instant,
    state: State,
    since: Instant,
    cause: Cause,
    history: History,
    permits: Permits,
    /// The time from which a half-open breaker issues no more probes. The first probe sets it.
    probing_ends: Option<Instant>,
    /// The moving average of the time that successes take.
    latency: Option<Duration>,
    /// The time at which the first call was cancelled after the latest success.
    silent_since: Option<Instant>,
    refused: u64,
    pub(super) transitions: u64,
}

impl BreakerMachine {
    /// Creates a closed breaker.
    #[must_use]
    pub fn new(config: Config, now: Instant) -> Self {
        Self {
            config,
            now,
            state: State::Closed,
            since: now,
            cause: Cause::Start,
            history: History::new(config.window),
            permits: Permits::new(permit_timeout(&config, None)),
            probing_ends: None,
            latency: None,
            silent_since: None,
            refused: 0,
            transitions: 0,
        }
    }

    /// Issues the permit for one call.
    ///
    /// # Errors
    ///
    /// The breaker is open, has issued all probes, or has [`MAX_IN_FLIGHT`] calls in flight.
    #[inline]
    pub fn acquire(&mut self, now: Instant) -> Result<Permit, Refused> {
        self.advance(now);
        if let Some(refused) = self.refusal() {
            self.refused += 1;
            return Err(refused);
        }
        if self.state == State::HalfOpen {
            self.probing_ends
                .get_or_insert(self.now + self.config.permit_timeout);
        }
        Ok(Permit(self.permits.issue(self.now), self.now))
    }

    /// Counts the outcome of a call, unless its permit has expired or the state has changed since it was issued.
    pub fn finish(&mut self, now: Instant, permit: Permit, outcome: Outcome) {
        self.advance(now);
        let Permit(id, issued) = permit;
        let took = self.now.since(issued);
        // A success that no longer counts still shows how slow the dependency is.
        if outcome == Outcome::Success {
            // The weight is that of a round trip in TCP (RFC 6298 §2).
            self.latency = Some((self.latency.unwrap_or(took) * 7 + took) / 8);
            self.silent_since = None;
            self.permits.timeout = permit_timeout(&self.config, self.latency);
        }
        if self.permits.remove(id).is_none() {
            return;
        }
        if outcome == Outcome::Cancelled {
            self.silent_since.get_or_insert(self.now);
        }
        match outcome {
            Outcome::Success => self.history.add(self.now, self.succeeded(took)),
            Outcome::Failure => self.history.add(self.now, self.failed(took)),
            Outcome::Cancelled if self.has_hung(took) => {
                self.history.add(self.now, self.failed(took));
            }
            // The end of the last probe completes probing even if that probe does not count.
            Outcome::Cancelled | Outcome::Ignored if self.state == State::HalfOpen => {}
            Outcome::Cancelled | Outcome::Ignored => return,
        }
        self.decide(self.now);
    }

    /// Returns the state with its age and cause.
    pub fn status(&mut self, now: Instant) -> Status {
        self.advance(now);
        Status {
            state: self.state,
            age: self.now.since(self.since),
            cause: self.cause,
            counts: self.history.counts(self.now),
            in_flight: self.permits.len(),
            refused: self.refused,
            transitions: self.transitions,
        }
    }

    /// Refuses all calls until [`reset`](Self::reset).
    pub fn force_open(&mut self, now: Instant) {
        self.advance(now);
        self.become_state(State::ForcedOpen, self.now, Cause::Operator);
    }

    /// Lets calls pass, whatever their outcomes, until [`reset`](Self::reset). The status still counts them, as a dry run.
    pub fn force_closed(&mut self, now: Instant) {
        self.advance(now);
        self.become_state(State::ForcedClosed, self.now, Cause::Operator);
    }

    /// Closes the breaker with an empty window, from any state. Later failures open it again.
    pub fn reset(&mut self, now: Instant) {
        self.advance(now);
        self.become_state(State::Closed, self.now, Cause::Operator);
    }

    fn refusal(&self) -> Option<Refused> {
        match self.state {
            State::Closed | State::ForcedClosed => {
                (self.permits.len() >= MAX_IN_FLIGHT).then_some(Refused::TooManyInFlight)
            }
            State::Open => Some(Refused::Open {
                wait: self.open_ends().since(self.now),
            }),
            State::HalfOpen => {
                let issued = self.history.counts(self.now).calls + u64::from(self.permits.len());
                let is_complete = issued >= self.config.probes.into();
                (is_complete || self.has_probing_ended(self.now)).then_some(Refused::Probing)
            }
            State::ForcedOpen => Some(Refused::ForcedOpen),
        }
    }

    /// Applies all events up to `now`, each at its own time. The result is therefore the same however often the breaker is asked.
    #[inline]
    fn advance(&mut self, now: Instant) {
        let previous = self.now;
        self.now = previous.max(now);
        let has_expiry = self.permits.next_expiry().is_some_and(|at| at <= self.now);
        if has_expiry || self.state != State::Closed {
            self.apply_events(previous);
        }
    }

    #[cold]
    fn apply_events(&mut self, previous: Instant) {
        while let Some(expiry) = self.permits.pop_expired(self.now) {
            // The previous success may have shortened the time-out.
            let expiry = expiry.max(previous);
            self.history.add(expiry, self.failed(self.permits.timeout));
            self.decide(expiry);
        }
        if let Some(end) = self.probing_ends.filter(|end| *end <= self.now) {
            self.decide(end);
        }
        if self.state == State::Open && self.open_ends() <= self.now {
            self.become_state(State::HalfOpen, self.open_ends(), Cause::OpenTimeEnded);
        }
    }

    /// Tells a dependency that hangs from an impatient caller, for a call that was cancelled.
    fn has_hung(&self, took: Duration) -> bool {
        let grace = self.config.cancellation_grace;
        let silence = self.now.since(self.silent_since.unwrap_or(self.now));
        took >= grace || (silence >= grace && took > self.latency.unwrap_or_default())
    }

    /// Changes the state if the calls that were counted up to `at` require it.
    fn decide(&mut self, at: Instant) {
        let counts = self.history.counts(at);
        match self.state {
            State::Closed => {
                if counts.calls >= self.config.min_calls().into()
                    && let Some(cause) = self.exceeded(counts, counts.calls)
                {
                    self.become_state(State::Open, at, cause);
                }
            }
            State::HalfOpen => {
                let is_over = self.has_probing_ended(at) && self.permits.len() == 0;
                // Until probing is over, assume that the remaining probes succeed.
                let probes = match is_over {
                    true => counts.calls,
                    false => self.config.probes.into(),
                };
                if probes == 0 {
                    self.become_state(State::Open, at, Cause::NoProbeCounted);
                } else if let Some(cause) = self.exceeded(counts, probes) {
                    self.become_state(State::Open, at, cause);
                } else if counts.calls == probes {
                    self.become_state(State::Closed, at, Cause::Recovered);
                }
            }
            State::Open | State::ForcedOpen | State::ForcedClosed => {}
        }
    }

    /// Returns the threshold that `counts` reach as a share of `total` calls.
    fn exceeded(&self, counts: Counts, total: u64) -> Option<Cause> {
        let reaches = |part: u64, percent: u32| part * 100 >= total * u64::from(percent);
        if reaches(counts.failed, self.config.failure_percent) {
            return Some(Cause::Failures(counts));
        }
        let slow = self.config.slow_calls?;
        reaches(counts.slow, slow.percent).then_some(Cause::SlowCalls(counts))
    }

    fn become_state(&mut self, state: State, at: Instant, cause: Cause) {
        self.state = state;
        self.since = at;
        self.cause = cause;
        self.history = History::new(match state {
            State::HalfOpen => Window::Calls(self.config.probes),
            State::Closed | State::Open | State::ForcedOpen | State::ForcedClosed => {
                self.config.window
            }
        });
        // A call that began before the breaker opened must not count as a probe (`late_answers_change_nothing`).
        self.permits.clear();
        self.probing_ends = None;
        self.transitions += 1;
    }

    fn succeeded(&self, took: Duration) -> Counts {
        let slow = self.config.slow_calls;
        Counts {
            calls: 1,
            failed: 0,
            slow: slow.is_some_and(|slow| took >= slow.threshold).into(),
        }
    }

    fn failed(&self, took: Duration) -> Counts {
        Counts {
            failed: 1,
            ..self.succeeded(took)
        }
    }

    fn open_ends(&self) -> Instant {
        self.since + self.config.open_for
    }

    fn has_probing_ended(&self, at: Instant) -> bool {
        self.probing_ends.is_some_and(|end| end <= at)
    }
}

fn permit_timeout(config: &Config, latency: Option<Duration>) -> Duration {
    match latency {
        _ if config.is_timeout_fixed => config.permit_timeout,
        Some(latency) => config.permit_timeout.max(latency * TIMEOUT_FACTOR),
        None => FIRST_TIMEOUT,
    }
}

/// The right to one call. Return it to the [`BreakerMachine`] that issued it.
#[derive(Debug)]
#[must_use = "a permit that is not finished counts as a failure when it expires"]
pub struct Permit(PermitId, Instant);

/// The meaning of a call for the health of the dependency.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The dependency worked. That includes answers such as "not found".
    Success,
    /// The dependency failed.
    Failure,
    /// The call says nothing about the dependency, for example because a local limit refused it.
    Ignored,
    /// The caller stopped waiting. That [can count](super#cancelled-calls) as a failure.
    Cancelled,
}

impl Outcome {
    /// Returns success for `Ok`, and failure for `Err`.
    pub const fn of<T, E>(result: &Result<T, E>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(_) => Self::Failure,
        }
    }
}

/// The refusal of a breaker. The call had no effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Refused {
    /// The breaker is open.
    #[error("the circuit breaker is open for another {wait:.1?}")]
    Open {
        /// The time until the breaker issues probes.
        wait: Duration,
    },
    /// The breaker is half open, and waits for its probes.
    #[error("the circuit breaker is half open and waits for its probes")]
    Probing,
    /// An operator has forced the breaker open.
    #[error("an operator has forced the circuit breaker open; reset it to let calls pass")]
    ForcedOpen,
    /// [`MAX_IN_FLIGHT`] calls have no outcome yet.
    #[error("the circuit breaker has reached its limit of {MAX_IN_FLIGHT} calls in flight")]
    TooManyInFlight,
}

impl Refused {
    /// Returns the time before which another call is certain to be refused, if it is known, for `Retry-After`.
    #[must_use]
    pub const fn retry_after(self) -> Option<Duration> {
        match self {
            Self::Open { wait } => Some(wait),
            Self::Probing | Self::ForcedOpen | Self::TooManyInFlight => None,
        }
    }
}
