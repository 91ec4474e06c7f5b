//! The hunt for planted bugs in the simulator, which shows that its checks can fail.
//!
//! A hunt first tries the seeds that the package lists in `tests/long/planted.txt`. If a change has
//! moved their schedules, other seeds follow, and the hunt prints the new line for that file. With
//! `SYNOD_BASES`, a hunt ignores the file, and so measures how rare its bug is.

use core::cell::OnceCell;
use core::fmt::Debug;
use core::time::Duration;
use std::{env, fs};

use synod_sim::{Campaign, Failure, ScenarioFactory, ShrinkBudget, Simulation, SystemUnderTest};

use crate::invariant::Violation;
use crate::seeds;

/// The number of seeds within which the simulator must find a bug. A campaign ends at its first
/// find, so the margin for rare bugs costs no time.
pub const BUDGET: u64 = 2_000;

/// The list of known seeds, from the directory of a package, in which cargo runs its tests.
const KNOWN: &str = "tests/long/planted.txt";

/// A simulation with a planted bug, and the same simulation without it.
#[derive(Debug)]
pub struct Hunt<S, A> {
    name: String,
    planted: Simulation<S, A>,
    clean: Simulation<S, A>,
    /// The failure on the first base. To find it again could take a minute.
    found: OnceCell<Box<Failure>>,
}

impl<S: SystemUnderTest, A: ScenarioFactory<S>> Hunt<S, A> {
    /// Creates the hunt for `bug`. `simulation` plants the bug that it gets, if any.
    pub fn new<B: Debug>(bug: B, simulation: impl Fn(Option<B>) -> Simulation<S, A>) -> Self {
        Self {
            name: format!("{bug:?}"),
            planted: simulation(Some(bug)),
            clean: simulation(None),
            found: OnceCell::new(),
        }
    }

    /// Asserts that a seed of `campaign` fails, and passes without the bug. Prints the number of
    /// seeds that it took, and returns the violation.
    pub fn find(&self, campaign: Campaign) -> Violation {
        let (seeds, failure) = self.first_failure(campaign.keep(known_seeds(&self.name)));
        println!("| {} | {seeds} | {} |", self.name, failure.breach.rule);
        failure.breach
    }

    /// Finds the bug within `budget` fresh seeds, as [`find`](Self::find) does. `SYNOD_BASES`
    /// repeats the hunt on this number of bases. Prints the median and the maximum of the seeds,
    /// and returns the violation on each base.
    pub fn find_on_fresh_seeds(&self, budget: u64) -> Vec<Violation> {
        let bases = crate::number_from_env("SYNOD_BASES").unwrap_or(1);
        let on_base = |number| self.first_failure(self.campaign(number, budget));
        let (mut seeds, failures): (Vec<_>, Vec<_>) = (0..bases).map(on_base).unzip();
        self.found.get_or_init(|| failures[0].clone());
        seeds.sort_unstable();
        let mut rules = Vec::from_iter(failures.iter().map(|failure| failure.breach.rule));
        rules.sort_unstable();
        rules.dedup();
        let (median, most) = (seeds[seeds.len() / 2], seeds[seeds.len() - 1]);
        let rules = rules.join("; ");
        println!("| {} | {median}, {most} | {rules} |", self.name);
        failures.into_iter().map(|it| it.breach).collect()
    }

    /// Asserts that the shrinker reduces a failure to a much smaller one that violates the same
    /// invariant. Some failures stay large within its budget, since each removed incident changes
    /// all later events. One of twenty is enough. The first one is that of an earlier call of
    /// [`find_on_fresh_seeds`](Self::find_on_fresh_seeds), if there was one.
    pub fn assert_shrinks(&self) {
        let on_base = |number| self.first_failure(self.campaign(number, BUDGET)).1;
        let is_small = self.shrinks(self.found.get_or_init(|| on_base(0)))
            || (1..20).any(|number| self.shrinks(&on_base(number)));
        assert!(is_small, "{} stays large on each of 20 seeds", self.name);
    }

    /// Reduces a failure, and repeats the reduced run. Returns whether it became small.
    fn shrinks(&self, failure: &Failure) -> bool {
        let seed = failure.plan.seed;
        // A limit of time would make the result depend on the load of the machine.
        let effort = ShrinkBudget {
            runs: 200,
            time: Duration::MAX,
        };
        let shrunk = self.planted.shrink(seed, effort).expect("the seed fails");
        let (faults, operations) = shrunk.left();
        println!(
            "{}: {faults} of {} faults and {operations} of {} operations, {} runs",
            failure.breach.rule, shrunk.before.0, shrunk.before.1, shrunk.runs
        );
        let again = self.planted.replay(seed, &shrunk.schedule, 0);
        let again = again.expect_err("the reduced run fails, too");
        assert_eq!(again.breach.rule, failure.breach.rule);
        let left = faults + operations;
        left * 4 <= shrunk.before.0 + shrunk.before.1 || left <= 20
    }

    /// Returns the seeds of one of several bases. The first one begins with the known seeds.
    fn campaign(&self, base: u64, budget: u64) -> Campaign {
        match base {
            0 => Campaign::new(&seeds::base(), budget).keep(known_seeds(&self.name)),
            _ => Campaign::new(&format!("{}{base}", seeds::base()), budget),
        }
    }

    /// Returns the number of seeds up to the first failure, and that failure.
    fn first_failure(&self, campaign: Campaign) -> (u64, Box<Failure>) {
        let summary = campaign.shrink(None).run(&self.planted);
        let Some((earlier, failure, _)) = summary.failure else {
            panic!("{} is not found in {} seeds", self.name, summary.seeds);
        };
        let clean = self.clean.run(failure.plan.seed);
        assert!(clean.is_ok(), "without {}: {clean:?}", self.name);
        suggest_seed(&self.name, failure.plan.seed);
        (earlier + 1, failure)
    }
}

/// Returns the bug that `SYNOD_BUG` names, or else all bugs.
pub fn selected<B: Debug>(bugs: impl IntoIterator<Item = B>) -> Vec<B> {
    let Ok(name) = env::var("SYNOD_BUG") else {
        return Vec::from_iter(bugs);
    };
    Vec::from_iter(bugs.into_iter().filter(|bug| format!("{bug:?}") == name))
}

/// Returns the seeds that are known to find the bug with this name. A line of the list is
/// `SEED # NAME`.
pub fn known_seeds(name: &str) -> Vec<u64> {
    if env::var_os("SYNOD_BASES").is_some() {
        return Vec::new();
    }
    let list = fs::read_to_string(KNOWN).unwrap_or_default();
    let comment = format!(" # {name}");
    let lines = list.lines().filter(|line| line.ends_with(&comment));
    Vec::from_iter(lines.flat_map(seeds::kept))
}

/// Prints the line for a seed that has found a bug, unless the list has it.
pub fn suggest_seed(name: &str, seed: u64) {
    if !known_seeds(name).contains(&seed) {
        println!("for {KNOWN}: {seed} # {name}");
    }
}
