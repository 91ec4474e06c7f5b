//! The limiter over a store, and its behaviour during an outage.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString as _};
use core::fmt;
use core::time::Duration;
use std::sync::Mutex;

use synod_monitor::Task;
use synod_time::{Clock, Instant, timeout};

use super::request::{Error, Request, StoreError, Verdict};
use super::store::Store;
use crate::decision::{Allowance, Basis, Counts, Operation};
use crate::error::InvalidSetting;
use crate::keyed::{Keyed, Policy, Rule, Rules};
use crate::limiter::sleep_for_delay;
use crate::quota::{InvalidQuota, Quota};
use crate::sync::lock;

/// After this many requests in a row without an answer, the store is tried once in each `PROBE_INTERVAL`.
const MAX_FAILURES: u32 = 3;
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// The decision while the store fails. There is no default.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outage {
    /// Grants everything.
    Allow,
    /// Returns the error of the store.
    Refuse,
    /// Gives each key this quota in each process, also a key with a quota of its own. `max_keys` of the policy bounds them.
    Local(Quota),
}

/// The numbers of a [`Distributed`] limiter in this process.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct DistributedStats {
    /// The decisions, except for exempt keys and those that a [`Share`](super::Share) has made alone.
    pub decisions: Counts,
    /// The operations that the store has not answered. Alert if this grows.
    pub outages: u64,
    /// The latest error of the store.
    pub last_error: Option<StoreError>,
}

/// A limiter whose usage is in a [`Store`]. Put it in an `Arc`. [The module](super) has an example.
pub struct Distributed {
    name: String,
    store: Box<dyn Store>,
    rules: Rules<str>,
    timeout: Duration,
    pub(crate) clock: Box<dyn Clock>,
    state: Mutex<State>,
    task: Task,
}

struct State {
    quota: Quota,
    fallback: Fallback,
    /// The requests in a row without an answer.
    failures: u32,
    next_probe: Instant,
    stats: DistributedStats,
}

enum Fallback {
    Allow,
    Refuse,
    Local(Box<Keyed<str>>),
}

impl Distributed {
    /// Creates a limiter from a [`Policy`] or a [`Quota`]. Limiters with the same `name` and store share their usage. `clock`
    /// measures only time-outs, delays and the local quota.
    ///
    /// # Errors
    ///
    /// [`InvalidSetting`] for a quota, or unless `name` has 1 to 64 ASCII letters, digits, `-`, `_` and `.`.
    pub fn new(
        name: &str,
        store: impl Store,
        policy: impl Into<Policy<str>>,
        outage: Outage,
        clock: impl Clock + 'static,
    ) -> Result<Self, InvalidSetting> {
        if !(1..=64).contains(&name.len())
            || !name
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        {
            return Err(InvalidSetting(format!(
                "the name {name:?} must have 1 to 64 ASCII letters, digits, '-', '_' and '.'"
            )));
        }
        let Policy {
            quota,
            max_keys,
            rules,
        } = policy.into().validate()?;
        let fallback = match outage {
            Outage::Allow => Fallback::Allow,
            Outage::Refuse => Fallback::Refuse,
            Outage::Local(quota) => {
                Fallback::Local(Box::new(Keyed::new(Policy::new(quota).max_keys(max_keys))?))
            }
        };
        let state = State {
            quota,
            fallback,
            failures: 0,
            next_probe: Instant::START,
            stats: DistributedStats::default(),
        };
        Ok(Self {
            name: name.into(),
            store: Box::new(store),
            rules,
            timeout: Duration::from_millis(500),
            clock: Box::new(clock),
            state: Mutex::new(state),
            task: Task::start("limit_store", name),
        })
    }

    /// Sets how long a request waits for the store, with the time to connect. Default: 500 ms.
    ///
    /// # Errors
    ///
    /// [`InvalidSetting`] unless it is between 1 ms and a minute.
    pub fn timeout(mut self, timeout: Duration) -> Result<Self, InvalidSetting> {
        if !(Duration::from_millis(1)..=Duration::from_mins(1)).contains(&timeout) {
            return Err(InvalidSetting(format!(
                "the time-out ({timeout:?}) must be between 1 ms and a minute"
            )));
        }
        self.timeout = timeout;
        Ok(self)
    }

    /// Takes one unit for a key.
    pub async fn check(&self, key: &str) -> Result<Allowance, Error> {
        self.apply(key, Operation::Take(1)).await
    }

    /// Executes any operation for a key, in one request to the store. If the future is dropped, the units may be taken.
    pub async fn apply(&self, key: &str, operation: Operation) -> Result<Allowance, Error> {
        let Some(quota) = self.quota_of(key) else {
            return Ok(Allowance::uncounted(Basis::Exempt));
        };
        let answer = self.ask(key, quota, operation).await;
        self.conclude(key, quota, operation, answer)
    }

    /// Waits for `units` of a key as [`Limiter::acquire`](crate::Limiter::acquire) does.
    pub async fn acquire(
        &self,
        key: &str,
        units: u32,
        within: Duration,
    ) -> Result<Allowance, Error> {
        Ok(sleep_for_delay(
            &*self.clock,
            self.apply(key, Operation::Reserve { units, within })
                .await?,
        )
        .await)
    }

    /// Replaces the default quota in this process, and [keeps the usage](Quota#changes) of each key.
    pub fn set_quota(&self, quota: Quota) -> Result<(), InvalidQuota> {
        lock(&self.state).quota = quota.validate()?;
        Ok(())
    }

    /// Returns the numbers of decisions and outages.
    pub fn stats(&self) -> DistributedStats {
        lock(&self.state).stats.clone()
    }

    /// Returns `None` for an exempt key.
    pub(super) fn quota_of(&self, key: &str) -> Option<Quota> {
        match self.rules.of(key) {
            Rule::Default => Some(lock(&self.state).quota),
            Rule::Quota(quota) => Some(quota),
            Rule::Exempt => None,
        }
    }

    /// Returns the answer of the store alone.
    pub(super) async fn ask(
        &self,
        key: &str,
        quota: Quota,
        operation: Operation,
    ) -> Result<Allowance, Error> {
        let request = Request::new(format!("{}:{key}", self.name), quota, operation)?;
        lock(&self.state).admit(self.clock.now())?;
        let verdict = timeout(&*self.clock, self.timeout, self.store.decide(&request)).await;
        let verdict = verdict.unwrap_or_else(|late| Err(StoreError::Unknown(late.to_string())));
        let now = self.clock.now();
        lock(&self.state).observe(now, &verdict);
        self.task.attempted(now, &verdict);
        Ok(Result::from(verdict?)?)
    }

    /// Applies the policy for outages and the dry run to the answer of the store, and counts the decision.
    pub(super) fn conclude(
        &self,
        key: &str,
        quota: Quota,
        operation: Operation,
        answer: Result<Allowance, Error>,
    ) -> Result<Allowance, Error> {
        let state = &mut *lock(&self.state);
        let answer = match answer {
            Err(Error::Store(error)) => {
                state.stats.outages += 1;
                state
                    .fallback
                    .decide(self.clock.now(), key, operation, error)
            }
            answer => answer,
        };
        let decision = match answer {
            Ok(allowance) if quota.is_dry_run() => Ok(Allowance {
                delay: Duration::ZERO,
                ..allowance
            }),
            Err(_) if quota.is_dry_run() && quota.error().is_none() => {
                Ok(Allowance::uncounted(Basis::DryRun))
            }
            answer => answer,
        };
        state.stats.decisions.record(
            operation,
            decision.as_ref().ok().map(|allowance| allowance.basis),
        );
        decision
    }
}

impl State {
    /// Fails without waiting while the store is down, except for one probe in each interval.
    fn admit(&mut self, now: Instant) -> Result<(), StoreError> {
        if self.failures < MAX_FAILURES {
            return Ok(());
        }
        if let Some(error) = self
            .stats
            .last_error
            .as_ref()
            .filter(|_| now < self.next_probe)
        {
            return Err(StoreError::Unreachable(format!(
                "it was not asked, after {} failures in a row; the last: {error}",
                self.failures
            )));
        }
        self.next_probe = now + PROBE_INTERVAL;
        Ok(())
    }

    fn observe(&mut self, now: Instant, verdict: &Result<Verdict, StoreError>) {
        match verdict {
            // A full store still serves the keys that it has.
            Ok(_) | Err(StoreError::Unusable(_)) => self.failures = 0,
            Err(StoreError::Unreachable(_) | StoreError::Unknown(_)) => {
                self.failures = self.failures.saturating_add(1);
                self.next_probe = now + PROBE_INTERVAL;
            }
        }
        if let Err(error) = verdict {
            self.stats.last_error = Some(error.clone());
        }
    }
}

impl Fallback {
    fn decide(
        &mut self,
        now: Instant,
        key: &str,
        operation: Operation,
        error: StoreError,
    ) -> Result<Allowance, Error> {
        match self {
            Self::Allow => Ok(Allowance::uncounted(Basis::Outage)),
            Self::Refuse => Err(error.into()),
            Self::Local(keyed) => Ok(Allowance {
                basis: Basis::Outage,
                ..keyed.apply(now, key, operation)?
            }),
        }
    }
}

impl fmt::Debug for Distributed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Distributed")
            .field("name", &self.name)
            .field("stats", &self.stats())
            .finish_non_exhaustive()
    }
}
