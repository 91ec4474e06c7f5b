//! The seeds of a test: how many, and from which base. The *fresh* seeds are those that are drawn
//! from the base, unlike the *kept* ones. They change only with the base.
//!
//! | variable | meaning |
//! |---|---|
//! | `SYNOD_SEEDS` | the number of fresh seeds, instead of the default of the test |
//! | `SYNOD_SEED_BASE` | the number or text from which they are drawn; `.cargo/config.toml` sets it |
//! | `SYNOD_SEED` | one seed to replay, instead of all others |

use std::env;

use synod_sim::{Campaign, ScenarioFactory, Simulation, Summary, SystemUnderTest};

/// The base if the environment names none.
pub const DEFAULT_BASE: &str = "synod";

/// The number of seeds from which on a campaign must reach its rare events.
const ENOUGH_FOR_RARE_EVENTS: u64 = 500;

/// Returns the seeds for a simulation with a loop of its own: `default` fresh ones, unless the
/// environment asks for others.
pub fn fresh(default: u64) -> impl Iterator<Item = u64> {
    let count = if is_replay() { 1 } else { count(default) };
    let campaign = Campaign::from_env(DEFAULT_BASE, count);
    (0..count).map(move |number| campaign.seed(number))
}

/// Returns a campaign of the [`kept`] seeds in `list`, followed by the [`fresh`] ones.
pub fn campaign(default: u64, list: &str) -> Campaign {
    let list = if is_replay() { "" } else { list };
    Campaign::from_env(DEFAULT_BASE, default).keep(kept(list))
}

/// Returns the seeds in a list of those that have found a bug. A line has a seed, a comment that
/// begins with `#`, or both.
pub fn kept(list: &str) -> impl Iterator<Item = u64> {
    let lines = list.lines().filter_map(|line| line.split('#').next());
    let seeds = lines.map(str::trim).filter(|seed| !seed.is_empty());
    seeds.map(|seed| seed.parse().expect("a kept seed is a number"))
}

/// Returns the base of fresh seeds.
pub fn base() -> String {
    env::var("SYNOD_SEED_BASE").unwrap_or_else(|_| DEFAULT_BASE.into())
}

/// Returns the number of fresh seeds.
pub fn count(default: u64) -> u64 {
    crate::number_from_env("SYNOD_SEEDS").unwrap_or(default)
}

fn is_replay() -> bool {
    crate::number_from_env::<u64>("SYNOD_SEED").is_some()
}

/// Prints the summary, and asserts that no seed has failed. From 500 seeds on, each of the `rare`
/// events must also have occurred so many times for each thousand seeds. A hundred seeds would
/// prove nothing about rare events.
#[track_caller]
pub fn assert_passed(summary: &Summary, rare: &[(&'static str, u64)]) {
    summary.assert_reached(&[]);
    if summary.seeds >= ENOUGH_FOR_RARE_EVENTS {
        let missed = summary.missed(rare);
        assert!(missed.is_empty(), "the simulator is blind: {missed:#?}");
    }
}

/// Asserts that these seeds pass. Quick tests name their seeds, so that their time is known.
pub fn assert_each_passes<S: SystemUnderTest, A: ScenarioFactory<S>>(
    simulation: &Simulation<S, A>,
    seeds: &[u64],
) {
    for seed in seeds {
        if let Err(failure) = simulation.run(*seed) {
            panic!("{failure}");
        }
    }
}
