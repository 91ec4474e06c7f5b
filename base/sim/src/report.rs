//! The results of a run.

use alloc::collections::BTreeMap;
use core::time::Duration;

use crate::check::InvariantViolation;
use crate::plan::Plan;
use crate::schedule::Incident;
use crate::trace::Trace;

/// Counters of rare events. A branch that no seed reaches is a failure of the simulator.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CoverageCounters(BTreeMap<&'static str, u64>);

impl CoverageCounters {
    /// Increments a counter.
    pub fn add(&mut self, mark: &'static str) {
        *self.0.entry(mark).or_default() += 1;
    }

    /// Returns the value of a counter.
    #[must_use]
    pub fn get(&self, mark: &str) -> u64 {
        self.0.get(mark).copied().unwrap_or(0)
    }

    /// Adds the counters of another run.
    pub fn merge(&mut self, other: &Self) {
        for (mark, count) in &other.0 {
            *self.0.entry(mark).or_default() += count;
        }
    }

    /// Returns all counters that are not zero.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.0.iter().map(|(mark, count)| (*mark, *count))
    }
}

/// The result of a run without a violation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// A hash of all events. A seed always leads to the same hash.
    pub hash: u64,
    /// The number of events.
    pub events: u64,
    /// The duration in virtual time.
    pub time: Duration,
    /// The number of operations that clients received an answer to.
    pub operations: u64,
    /// The number of operations that clients abandoned.
    pub unknown: u64,
    /// The number of faults, without lost messages.
    pub faults: u64,
    /// The number of committed entries, or of other final decisions.
    pub committed: u64,
    /// Counters of the rare events in the run.
    pub marks: CoverageCounters,
}

/// The result of a run that violates an invariant.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{trace}{plan:#?}\nseed {seed} at {at:?}: {breach}", seed = .plan.seed)]
pub struct Failure {
    /// The violated invariant and the evidence.
    pub breach: InvariantViolation,
    /// The virtual time of the violation.
    pub at: Duration,
    /// The parameters of the run, which include its seed.
    pub plan: Plan,
    /// The incidents that occurred, if the run was recorded.
    pub incidents: Vec<Incident>,
    /// The steps up to the violation, if the run was recorded.
    pub trace: Trace,
}

impl Failure {
    /// A failure at the start of a run.
    pub(crate) fn at_start(plan: Plan, breach: InvariantViolation) -> Self {
        let trace = Trace {
            nodes: plan.nodes.clone(),
            seed: plan.seed,
            ..Trace::default()
        };
        Self {
            breach,
            at: Duration::ZERO,
            plan,
            incidents: Vec::new(),
            trace,
        }
    }
}
