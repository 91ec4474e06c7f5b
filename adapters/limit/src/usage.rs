//! The state of one client under a quota.

use alloc::boxed::Box;
use core::slice;
use core::time::Duration;

use crate::decision::{Allowance, Basis, Decision, Operation, Refused, Work, unless_dry_run};
use crate::meter::{Grant, Meter, Step};

use crate::quota::{Bandwidth, Quota};

/// A meter for each bandwidth of a quota. The owner keeps the quota, and passes times in nanoseconds that never go back.
#[derive(Clone, Debug)]
pub(crate) enum Usage {
    One(Meter),
    Several(Box<[Meter]>),
}

impl Usage {
    #[inline]
    pub(crate) fn new(quota: &Quota) -> Self {
        match quota.bandwidths() {
            [one] => Self::One(Meter::new(one)),
            several => Self::Several(several.iter().map(Meter::new).collect()),
        }
    }

    /// Most decisions are for one unit of a single token bucket. That case is inlined, so a caller that ignores the allowance
    /// does not pay for its divisions.
    #[inline(always)]
    pub(crate) fn apply(&mut self, quota: &Quota, now: u64, operation: Operation) -> Decision {
        if let Operation::Take(1) | Operation::Reserve { units: 1, .. } = operation
            && let (Self::One(Meter::Gcra(meter)), Some((pace, bandwidth))) =
                (&mut *self, quota.pace())
            && meter.adopts(pace)
            && let taken = meter.take_one(pace, now)
            && (taken.is_ok() || matches!(operation, Operation::Take(_)))
        {
            taken.map_err(wait)?;
            return Ok(allowance(Grant {
                delay: 0,
                remaining: meter.remaining(bandwidth, now),
                reset: meter.idle_at().saturating_sub(now),
            }));
        }
        unpack(self.apply_in_general(quota, now, operation))
    }

    #[inline(always)]
    pub(crate) fn execute(&mut self, quota: &Quota, now: u64, work: Work) -> Decision {
        match work {
            Work::Apply(operation) => self.apply(quota, now, operation),
            Work::Charge(units) => self.charge(quota, now, units),
        }
    }

    /// Returns the state after the charge.
    pub(crate) fn charge(&mut self, quota: &Quota, now: u64, units: u32) -> Decision {
        let meters = self.meters_mut().iter_mut().zip(quota.bandwidths());
        for (meter, one) in meters.filter(|_| units > 0 && quota.error().is_none()) {
            meter.charge(one, now, units);
        }
        self.apply_in_general(quota, now, Operation::GiveBack(0))
    }

    /// Keeps the meters that a valid new quota shares with the old one.
    pub(crate) fn change_quota(&mut self, old: &Quota, new: &Quota) {
        let mut usage = Self::new(new);
        for (meter, bandwidth) in usage.meters_mut().iter_mut().zip(new.bandwidths()) {
            let shares_usage = |one: &Bandwidth| one.shares_usage_with(bandwidth);
            if let Some(kept) = old.bandwidths().iter().position(shares_usage) {
                core::mem::swap(meter, &mut self.meters_mut()[kept]);
            }
        }
        *self = usage;
    }

    /// Returns the time after which this usage answers as a new one does.
    #[inline]
    pub(crate) fn idle_at(&mut self, quota: &Quota) -> u64 {
        let meters = self.meters_mut().iter().zip(quota.bandwidths());
        meters.fold(0, |latest, (meter, one)| meter.idle_at(one).max(latest))
    }

    #[inline(never)]
    fn apply_in_general(&mut self, quota: &Quota, now: u64, operation: Operation) -> Decision {
        let decision = Step::new(quota, operation).and_then(|step| {
            let grant = step.apply(quota.bandwidths(), self.meters_mut(), now);
            grant.map(allowance).map_err(wait)
        });
        unless_dry_run(quota, decision)
    }

    pub(crate) fn meters_mut(&mut self) -> &mut [Meter] {
        match self {
            Self::One(meter) => slice::from_mut(meter),
            Self::Several(meters) => meters,
        }
    }
}

#[inline]
pub(crate) fn allowance(grant: Grant) -> Allowance {
    Allowance {
        delay: Duration::from_nanos(grant.delay),
        remaining: grant.remaining,
        reset: Duration::from_nanos(grant.reset),
        basis: Basis::Quota,
    }
}

#[inline]
pub(crate) const fn wait(nanos: u64) -> Refused {
    Refused::Wait(Duration::from_nanos(nanos))
}

/// Copies the result of a call that is not inlined, field by field. If that call wrote to the caller's result, the compiler would
/// keep the result in memory on the inlined path too, and compute all its fields.
#[inline(always)]
pub(crate) const fn unpack(decision: Decision) -> Decision {
    match decision {
        Ok(allowance) => Ok(Allowance { ..allowance }),
        Err(refused) => Err(refused),
    }
}
