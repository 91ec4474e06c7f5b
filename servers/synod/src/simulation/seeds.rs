//! The seeds of the simulation, by the rules and the variables of `dev/testkit/src/seeds.rs`. Unit
//! tests cannot use that module, because they are published and the test kit is not.

use std::env;

use synod_sim::{Campaign, Summary};

/// The number of seeds from which on a campaign must reach its rare events.
const ENOUGH_FOR_RARE_EVENTS: u64 = 500;

/// Returns `default` seeds, unless the environment asks for others.
pub(super) fn fresh(default: u64) -> impl Iterator<Item = u64> {
    let is_replay = number("SYNOD_SEED").is_some();
    let count = if is_replay { 1 } else { count(default) };
    let campaign = Campaign::from_env("synod", count);
    (0..count).map(move |number| campaign.seed(number))
}

/// Returns the number of fresh seeds.
pub(super) fn count(default: u64) -> u64 {
    number("SYNOD_SEEDS").unwrap_or(default)
}

fn number(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok().filter(|text| !text.is_empty())?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{variable} must be a number, and is `{text}`")))
}

/// Prints the summary, and asserts that no seed has failed. A long campaign must also have reached
/// each of the `rare` events so many times for each thousand seeds.
#[track_caller]
pub(super) fn assert_passed(summary: &Summary, rare: &[(&'static str, u64)]) {
    summary.assert_reached(&[]);
    if summary.seeds >= ENOUGH_FOR_RARE_EVENTS {
        let missed = summary.missed(rare);
        assert!(missed.is_empty(), "the simulator is blind: {missed:#?}");
    }
}
