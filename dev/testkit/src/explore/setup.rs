//! The two tests of an explorer: the machine is safe, and the search finds planted bugs.

use core::fmt::Debug;

use super::search::{Limits, Report, Space, search};
use crate::invariant::NO_PANIC;

/// The start of a search, and the bounds of its space.
pub trait Setup {
    /// The explored space.
    type Space: Space;
    /// A bug that can be planted in the machine.
    type Bug: Copy + PartialEq + Debug;

    /// Returns the name for printed tables.
    fn name(&self) -> String;

    /// Creates the space and its first state. A script that leads to this state runs with `bug`,
    /// which must not cause a violation before the search.
    fn start(&self, bug: Option<Self::Bug>) -> (Self::Space, <Self::Space as Space>::State);
}

/// Defines a struct, a constant with the default of each field, and a `const` setter for each field.
/// A setup then names only its differences from another one: `BIRTH.commands(2).crashes(1)`.
#[macro_export]
macro_rules! parameters {
    (
        $(#[$attribute:meta])*
        $vis:vis struct $name:ident {
            $($(#[$doc:meta])* $field:ident: $type:ty = $default:expr,)+
        }
        $(#[$defaults_doc:meta])*
        const $defaults:ident;
    ) => {
        $(#[$attribute])*
        $vis struct $name {
            $($(#[$doc])* $vis $field: $type,)+
        }

        $(#[$defaults_doc])*
        $vis const $defaults: $name = $name { $($field: $default,)+ };

        #[allow(dead_code, reason = "struct expressions set some fields")]
        impl $name {
            $($vis const fn $field(self, $field: $type) -> Self {
                Self { $field, ..self }
            })+
        }
    };
}

/// The steps that lead to the start of a search, in the words of its model.
#[derive(Clone, Copy, Debug)]
pub struct Script {
    earlier: Option<&'static Self>,
    steps: &'static [&'static str],
}

impl Script {
    /// The script without steps.
    pub const EMPTY: Self = Self::of(&[]);

    /// Creates a script for nodes that have just started for the first time.
    pub const fn of(steps: &'static [&'static str]) -> Self {
        let earlier = None;
        Self { earlier, steps }
    }

    /// Returns this script, followed by `steps`.
    pub const fn then(&'static self, steps: &'static [&'static str]) -> Self {
        let earlier = Some(self);
        Self { earlier, steps }
    }

    /// Returns all steps in order.
    pub fn steps(&self) -> Vec<&'static str> {
        let mut steps = self.earlier.map_or_else(Vec::new, Self::steps);
        steps.extend(self.steps);
        steps
    }
}

/// Asserts that the machine violates no invariant, from each of the setups. Each search sees
/// `states` states, unless the environment sets other [limits](Limits::from_env).
pub fn assert_safe<S: Setup>(setups: &[S], states: usize) {
    println!("| setup | {} |", Report::COLUMNS);
    for setup in setups {
        let report = run(setup, None, Limits::from_env(states));
        println!("| {} | {report} |", setup.name());
        report.assert_no_violation(&setup.name());
    }
}

/// Asserts that the search finds each bug from its setup within `states` states, and that the
/// machine without the bug passes a search of twice as many states as that took.
///
/// A bug must violate an invariant of the test. Only those in `may_panic` may fail an assertion of
/// the machine instead.
pub fn assert_bugs_found<S: Setup>(table: &[(S::Bug, S)], states: usize, may_panic: &[S::Bug]) {
    println!("| planted bug | setup | {} | caught as |", Report::COLUMNS);
    let mut missed = Vec::new();
    for (bug, setup) in table {
        let report = run(setup, Some(*bug), Limits::states(states));
        let violation = report.failure.as_ref().map(|(violation, _)| violation);
        let rule = violation.map_or("missed", |violation| violation.rule);
        println!("| {bug:?} | {} | {report} | {rule} |", setup.name());
        if violation.is_none() || rule == NO_PANIC && !may_panic.contains(bug) {
            missed.push((bug, violation.cloned()));
            continue;
        }
        run(setup, None, Limits::states(2 * report.distinct)).assert_no_violation(&setup.name());
    }
    assert!(missed.is_empty(), "no invariant finds {missed:?}");
}

fn run<S: Setup>(setup: &S, bug: Option<S::Bug>, limits: Limits) -> Report {
    let (mut space, start) = setup.start(bug);
    search(&mut space, &start, limits)
}
