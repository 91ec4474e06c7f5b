//! The operations of rate limiters, and their results.

use alloc::string::String;
use core::fmt::NumBuffer;
use core::time::Duration;

use crate::quota::{Algorithm, Bandwidth, InvalidQuota, Quota};

/// A request to a rate limiter.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Operation {
    /// Takes this many units now, or none. A leaky queue takes them if it has room, with a [`delay`](Allowance::delay).
    Take(u32),
    /// Tells whether `Take` would succeed, and takes nothing.
    Peek(u32),
    /// Takes units at the earliest time that the quota allows. The caller must wait for the [`delay`](Allowance::delay).
    Reserve {
        /// The number of units.
        units: u32,
        /// The longest acceptable delay. It is cut to 10 years, and to a million entries of a sliding log.
        within: Duration,
    },
    /// Undoes the latest units that were taken, for work that has not happened. Call it soon: if other units were taken in
    /// between, the work that does happen can exceed the worst case by this many. After a reservation on a window or
    /// on several bandwidths, later requests may still have to wait until its time.
    GiveBack(u32),
}

/// An operation, or a [charge](crate::Bucket::charge), which no store receives as such.
#[derive(Clone, Copy)]
pub(crate) enum Work {
    Apply(Operation),
    Charge(u32),
}

impl Work {
    /// Returns whether a grant changes the usage.
    pub(crate) const fn has_effect(self) -> bool {
        match self {
            Self::Apply(Operation::Peek(_)) => false,
            Self::Apply(
                Operation::Take(units)
                | Operation::Reserve { units, .. }
                | Operation::GiveBack(units),
            )
            | Self::Charge(units) => units > 0,
        }
    }
}

/// The result of an [`Operation`].
pub type Decision = Result<Allowance, Refused>;

/// A grant, and the state of the bandwidth that has the fewest units left after it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub struct Allowance {
    /// The time to wait before the work. It is zero except for a reservation or a leaky queue.
    pub delay: Duration,
    /// The units that can still be taken now.
    pub remaining: u32,
    /// The time until that bandwidth is unused again.
    pub reset: Duration,
    /// The reason for the grant. `remaining` and `reset` are zero unless a quota has granted.
    pub basis: Basis,
}

/// The reason for a grant.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Basis {
    /// The quota had room.
    Quota,
    /// The key is exempt.
    Exempt,
    /// The quota would have refused, but is a [dry run](Quota::dry_run).
    DryRun,
    /// The store has failed, and the policy for outages has granted.
    Outage,
}

/// A refusal. It has taken nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Refused {
    /// The same operation succeeds after this time, unless other units are taken first.
    #[error("the rate limit is exceeded: retry in {0:.1?}")]
    Wait(Duration),
    /// The operation can never succeed.
    #[error("the units of one request ({units}) must not exceed the burst of its quota ({burst})")]
    TooLarge {
        /// The requested units.
        units: u32,
        /// The smallest burst of the quota.
        burst: u32,
    },
    /// The quota breaks a rule.
    #[error(transparent)]
    InvalidQuota(#[from] InvalidQuota),
    /// The [`Rule`](crate::Rule) of the key has a quota of zero.
    #[error("the quota of this client is zero")]
    Blocked,
}

impl Allowance {
    /// Returns the value of the HTTP field `RateLimit`, such as `"default";r=19;t=1`, or `None`
    /// unless a quota has granted. Call it on the result of `Take` or `Reserve`, with that quota.
    ///
    /// `t` is the time until `r` grows (draft-ietf-httpapi-ratelimit-headers-10 §4.1.2). For a
    /// queue, a sliding window, a log or several bandwidths it is an upper bound.
    /// [`Quota::policy_header`] describes the name.
    #[must_use]
    pub fn header_for(&self, quota: &Quota) -> Option<String> {
        let refills = quota.bandwidths().iter().map(|one| self.next_refill(one));
        // The allowance does not name its bandwidth, and `r` grows only when all that have so few
        // units have gained one.
        let reset = refills.flatten().max().unwrap_or(self.reset);
        Self { reset, ..*self }.header()
    }

    /// Returns the field as [`header_for`](Self::header_for) does, for a caller that does not know
    /// the quota. `t` is then only an upper bound: the time until all units are back.
    #[must_use]
    pub fn header(&self) -> Option<String> {
        (self.basis == Basis::Quota).then(|| header(self.remaining, whole_seconds(self.reset)))
    }

    /// Returns the longest time until a bandwidth gains a unit, if it can have `remaining` units
    /// and be unused by `reset`.
    fn next_refill(&self, one: &Bandwidth) -> Option<Duration> {
        let later_units = one.burst.checked_sub(self.remaining)?.checked_sub(1)?;
        if one.algorithm != Algorithm::TokenBucket {
            return Some(self.reset);
        }
        let refill = |units: u32| (one.period() * units).checked_div(one.count);
        // The bucket is full by `reset`, and the units after the next one refill evenly until then.
        let next = self.reset.checked_sub(refill(later_units)?)?;
        (!next.is_zero()).then_some(next.min(self.delay.saturating_add(refill(1)?)))
    }

    /// Returns this grant as of the end of its delay.
    #[cfg(feature = "std")]
    pub(crate) const fn after_delay(self) -> Self {
        Self {
            delay: Duration::ZERO,
            reset: self.reset.saturating_sub(self.delay),
            ..self
        }
    }

    #[inline]
    pub(crate) const fn uncounted(basis: Basis) -> Self {
        Self {
            delay: Duration::ZERO,
            remaining: 0,
            reset: Duration::ZERO,
            basis,
        }
    }
}

impl Refused {
    /// Returns the seconds for the HTTP field `Retry-After`, rounded up, or `None` if waiting does not help.
    #[must_use]
    pub fn retry_after(&self) -> Option<u64> {
        match self {
            Self::Wait(wait) => Some(whole_seconds(*wait)),
            Self::TooLarge { .. } | Self::InvalidQuota(_) | Self::Blocked => None,
        }
    }

    /// Returns the value of the HTTP field `RateLimit`, or `None` unless the quota is used up or
    /// zero. A refusal does not know how many units are left, so `r` is 0.
    #[must_use]
    pub fn header(&self) -> Option<String> {
        self.header_with(0)
    }

    pub(crate) fn header_with(&self, remaining: u32) -> Option<String> {
        if *self == Self::Blocked {
            return Some("\"default\";r=0".into());
        }
        self.retry_after().map(|seconds| header(remaining, seconds))
    }
}

/// The numbers of decisions since the creation of a limiter. `Peek`, `GiveBack` and charges are
/// not counted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Counts {
    /// The grants by a quota, or by the policy for outages.
    pub granted: u64,
    /// The refusals.
    pub refused: u64,
    /// The grants that only a dry run has made.
    pub would_refuse: u64,
}

impl Counts {
    #[inline]
    pub(crate) fn record(&mut self, work: Work, basis: Option<Basis>) {
        if let Work::Apply(Operation::Peek(_) | Operation::GiveBack(_)) | Work::Charge(_) = work {
            return;
        }
        match basis {
            Some(Basis::Quota | Basis::Outage) => self.granted += 1,
            Some(Basis::DryRun) => self.would_refuse += 1,
            Some(Basis::Exempt) => {}
            None => self.refused += 1,
        }
    }
}

/// Returns the decision of `quota`, given the one that it would make if it were not a dry run.
#[inline]
pub(crate) fn unless_dry_run(quota: &Quota, decision: Decision) -> Decision {
    match decision {
        _ if !quota.is_dry_run() => decision,
        Ok(allowance) => Ok(Allowance {
            delay: Duration::ZERO,
            ..allowance
        }),
        Err(Refused::Wait(_) | Refused::TooLarge { .. } | Refused::Blocked) => {
            Ok(Allowance::uncounted(Basis::DryRun))
        }
        Err(Refused::InvalidQuota(_)) => decision,
    }
}

fn header(remaining: u32, seconds: u64) -> String {
    // A `HeaderValue` takes a string without spare capacity as it is.
    let (one, other) = (&mut NumBuffer::new(), &mut NumBuffer::new());
    [
        "\"default\";r=",
        remaining.format_into(one),
        ";t=",
        seconds.format_into(other),
    ]
    .concat()
}

fn whole_seconds(time: Duration) -> u64 {
    time.as_secs()
        .saturating_add(u64::from(time.subsec_nanos() > 0))
}
