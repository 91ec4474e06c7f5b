//! Simulations: a system under test, the scenario that uses it, and runs of both from seeds.

use alloc::boxed::Box;

use crate::check::InvariantViolation;
use crate::plan::Plan;
use crate::report::{Failure, Report};
use crate::run::{Outcome, Run};
use crate::schedule::Schedule;
use crate::subject::SystemUnderTest;
use crate::trace::Trace;
use crate::world::ScenarioFactory;

/// A system under test and its scenario, which run from seeds: a replicated log with an
/// [`Application`](crate::Application), or any machine with a [`ScenarioFactory`].
#[derive(Clone, Debug)]
pub struct Simulation<S, A> {
    subject: S,
    app: A,
}

/// A simulation without its types. Campaigns and the shrinker use it, so that their code is compiled once.
pub(crate) trait Player: Sync {
    /// Executes one run.
    fn play(&self, run: Run<'_>) -> Outcome;

    /// Returns the plan that `seed` draws.
    fn plan(&self, seed: u64) -> Plan;
}

impl<S: SystemUnderTest, A: ScenarioFactory<S>> Player for Simulation<S, A> {
    fn play(&self, run: Run<'_>) -> Outcome {
        self.app.play(&self.subject, run)
    }

    fn plan(&self, seed: u64) -> Plan {
        Plan::draw(seed, &self.subject, |fault| self.app.plays(fault))
    }
}

impl<S: SystemUnderTest, A: ScenarioFactory<S>> Simulation<S, A> {
    /// Runs `app` on `subject`.
    pub const fn new(subject: S, app: A) -> Self {
        Self { subject, app }
    }

    /// Runs one seed: 25 virtual seconds with faults, then the time in which the cluster completes
    /// its work. A seed leads to the same run in every process.
    ///
    /// # Errors
    ///
    /// [`Failure`] for the first violated invariant. A panic counts as a violation.
    pub fn run(&self, seed: u64) -> Result<Report, Box<Failure>> {
        self.traced(seed, 0)
    }

    /// Runs a seed as [`run`](Self::run) does. A failure contains the last `steps` steps of the
    /// run.
    ///
    /// # Errors
    ///
    /// As [`run`](Self::run).
    pub fn traced(&self, seed: u64, steps: usize) -> Result<Report, Box<Failure>> {
        self.replay(seed, &Schedule::all(), steps)
    }

    /// Runs a seed as [`traced`](Self::traced) does, with only those of its incidents that are in
    /// `schedule`.
    ///
    /// # Errors
    ///
    /// As [`run`](Self::run).
    pub fn replay(
        &self,
        seed: u64,
        schedule: &Schedule,
        steps: usize,
    ) -> Result<Report, Box<Failure>> {
        replay(self, seed, schedule, steps)
    }

    /// Returns the last `steps` steps of a run, whether it fails or not.
    #[must_use]
    pub fn watch(&self, seed: u64, schedule: &Schedule, steps: usize) -> Trace {
        watch(self, seed, schedule, steps)
    }

    /// Runs `seed` twice. The result is also an error if the runs differ.
    ///
    /// # Errors
    ///
    /// As [`run`](Self::run).
    pub fn twice(&self, seed: u64) -> Result<Report, Box<Failure>> {
        twice(self, seed)
    }
}

/// See [`Simulation::replay`].
pub(crate) fn replay(
    player: &dyn Player,
    seed: u64,
    schedule: &Schedule,
    steps: usize,
) -> Result<Report, Box<Failure>> {
    let run = Run {
        seed,
        schedule,
        steps,
    };
    player.play(run).result
}

/// See [`Simulation::watch`].
pub(crate) fn watch(player: &dyn Player, seed: u64, schedule: &Schedule, steps: usize) -> Trace {
    let run = Run {
        seed,
        schedule,
        steps: steps.max(1),
    };
    player.play(run).trace
}

/// See [`Simulation::twice`].
pub(crate) fn twice(player: &dyn Player, seed: u64) -> Result<Report, Box<Failure>> {
    let all = Schedule::all();
    let one = replay(player, seed, &all, 0)?;
    let other = replay(player, seed, &all, 0)?;
    if one == other {
        return Ok(one);
    }
    let evidence = format!("{:x} and {:x}", one.hash, other.hash);
    let breach = InvariantViolation::new("the same seed gives the same run", evidence);
    Err(Box::new(Failure::at_start(player.plan(seed), breach)))
}
