//! Reduces a failing run to a small one: delta debugging (Zeller and Hildebrandt, 2002) on the
//! incidents of the run, not on its seed.

use alloc::collections::BTreeSet;
use core::time::Duration;
use std::time::Instant;

use crate::report::Failure;
use crate::schedule::{Incident, Kind, Schedule};
use crate::simulation::{Player, Simulation, replay};
use crate::subject::SystemUnderTest;
use crate::world::ScenarioFactory;

/// A reduced failure.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The failure of the reduced run, which violates the same invariant.
    pub failure: Box<Failure>,
    /// The incidents that are necessary for the failure.
    pub schedule: Schedule,
    /// The numbers of faults and operations before the reduction.
    pub before: (usize, usize),
    /// The number of runs that the reduction took.
    pub runs: u64,
}

impl Shrunk {
    /// Returns the numbers of faults and operations that are left.
    #[must_use]
    pub fn left(&self) -> (usize, usize) {
        self.schedule.len().unwrap_or(self.before)
    }
}

/// The limits of a reduction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShrinkBudget {
    /// The most runs.
    pub runs: u64,
    /// The longest time.
    pub time: Duration,
}

impl Default for ShrinkBudget {
    /// Returns a limit of 1,500 runs and 20 seconds.
    fn default() -> Self {
        Self {
            runs: 1_500,
            time: Duration::from_secs(20),
        }
    }
}

impl<S: SystemUnderTest, A: ScenarioFactory<S>> Simulation<S, A> {
    /// Removes faults and client operations from a failing run, as long as the run violates the
    /// same invariant. The result does not depend on the speed of the machine unless the time limit
    /// is reached. Returns `None` if the seed does not fail.
    #[must_use]
    pub fn shrink(&self, seed: u64, effort: ShrinkBudget) -> Option<Shrunk> {
        shrink(self, seed, effort)
    }
}

/// See [`Simulation::shrink`].
pub(crate) fn shrink(player: &dyn Player, seed: u64, effort: ShrinkBudget) -> Option<Shrunk> {
    let started = Instant::now();
    let failure = replay(player, seed, &Schedule::all(), 1).err()?;
    let mut shrinker = Shrinker {
        player,
        seed,
        effort,
        started,
        runs: 1,
        rule: failure.breach.rule,
        best: failure,
    };
    let before = count(&shrinker.best.incidents);
    shrinker.classes();
    shrinker.debug();
    let Shrinker { best, runs, .. } = shrinker;
    let schedule = Schedule::only(best.incidents.iter().copied());
    let traced = replay(player, seed, &schedule, 1).err();
    Some(Shrunk {
        failure: traced.unwrap_or(best),
        schedule,
        before,
        runs,
    })
}

fn count(incidents: &[Incident]) -> (usize, usize) {
    let asked = incidents.iter().filter(|one| one.kind == Kind::Asked);
    let asked = asked.count();
    (incidents.len() - asked, asked)
}

struct Shrinker<'a> {
    player: &'a dyn Player,
    seed: u64,
    effort: ShrinkBudget,
    started: Instant,
    runs: u64,
    rule: &'static str,
    /// The smallest failing run so far, with the incidents that occurred in it.
    best: Box<Failure>,
}

impl Shrinker<'_> {
    fn is_spent(&self) -> bool {
        self.runs >= self.effort.runs || self.started.elapsed() >= self.effort.time
    }

    /// Tries a run with these incidents only. If it fails, incidents that did not occur in it are
    /// removed as well.
    fn fails_with(&mut self, incidents: &[Incident]) -> bool {
        self.runs += 1;
        let schedule = Schedule::only(incidents.iter().copied());
        // No trace: even to keep one step, a run would format all of them.
        match replay(self.player, self.seed, &schedule, 0) {
            Err(failure)
                if failure.breach.rule == self.rule
                    && failure.incidents.len() < self.best.incidents.len() =>
            {
                self.best = failure;
                true
            }
            _ => false,
        }
    }

    /// Removes whole kinds of incidents, then all incidents of one kind at one client or node. Most
    /// incidents of a run do not contribute to the failure.
    fn classes(&mut self) {
        self.without_each(|incident| incident.kind);
        self.without_each(|incident| (incident.kind, incident.one));
    }

    /// Tries to leave out each group of incidents, in ascending order.
    fn without_each<G: Ord>(&mut self, group_of: fn(&Incident) -> G) {
        for group in BTreeSet::from_iter(self.best.incidents.iter().map(group_of)) {
            if !self.is_spent() {
                self.without(|incident| group_of(incident) == group);
            }
        }
    }

    fn without(&mut self, left_out: impl Fn(&Incident) -> bool) -> bool {
        let kept = self.best.incidents.iter().copied();
        let kept: Vec<_> = kept.filter(|one| !left_out(one)).collect();
        kept.len() < self.best.incidents.len() && self.fails_with(&kept)
    }

    /// Removes smaller and smaller groups, until every single incident is necessary.
    fn debug(&mut self) {
        let mut size = self.best.incidents.len().div_ceil(2);
        while size >= 1 && !self.is_spent() {
            let mut place = 0;
            let mut found = false;
            while place < self.best.incidents.len() && !self.is_spent() {
                let all = &self.best.incidents;
                let end = (place + size).min(all.len());
                let kept: Vec<_> = all[..place].iter().chain(&all[end..]).copied().collect();
                if self.fails_with(&kept) {
                    found = true;
                } else {
                    place += size;
                }
            }
            if size > 1 {
                size = size.div_ceil(2).min(self.best.incidents.len());
            } else if !found {
                return;
            }
        }
    }
}
