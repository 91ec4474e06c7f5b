//! The breadth-first search.

use core::fmt;
use core::hash::Hash;
use core::time::Duration;
use std::collections::{HashSet, VecDeque};
use std::time::Instant;

use super::hasher::{Fast, fingerprint};
use crate::invariant::Violation;

/// A graph of states.
pub trait Space {
    /// A state of the whole system.
    type State: Clone;
    /// The cause of a transition, for [`describe`](Self::describe).
    type Label;
    /// The memory of the search. [`Fingerprints`] fits most spaces.
    type Visited: Visited<Self::State>;

    /// Adds all transitions from `state` to `out`. Each call must add the same ones in the same
    /// order, since the search remembers a path by the positions in these lists.
    fn successors(&mut self, state: &Self::State, out: &mut Vec<Transition<Self>>);

    /// Returns a transition as a line of the path to a violation.
    fn describe(&self, transition: &Transition<Self>) -> String;
}

/// An edge of a [`Space`].
pub struct Transition<S: Space + ?Sized> {
    /// The cause.
    pub label: S::Label,
    /// The state that it leads to.
    pub state: S::State,
    /// The invariant that the transition or its state violates.
    pub violation: Option<Violation>,
}

/// The states that a search need not visit again.
pub trait Visited<S>: Default {
    /// Adds a state. Returns whether it may lead to a state that no earlier one leads to.
    fn insert(&mut self, state: &S) -> bool;

    /// Returns whether a later state leads to all states that this one leads to. The search then
    /// omits the successors of this one.
    fn is_superseded(&self, _state: &S) -> bool {
        false
    }
}

/// The limits of a search.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The most distinct states.
    pub states: usize,
    /// The most steps from the start.
    pub depth: usize,
    /// The longest time.
    pub time: Duration,
}

impl Limits {
    /// The limits of a complete search.
    pub const NONE: Self = Self::states(usize::MAX);

    /// Returns a limit of distinct states only.
    pub const fn states(states: usize) -> Self {
        Self {
            states,
            depth: usize::MAX,
            time: Duration::MAX,
        }
    }

    /// Returns the limits `SYNOD_EXPLORE_STATES`, by default `states`, and `SYNOD_EXPLORE_SECONDS`.
    pub fn from_env(states: usize) -> Self {
        let seconds = crate::number_from_env("SYNOD_EXPLORE_SECONDS");
        Self {
            time: seconds.map_or(Duration::MAX, Duration::from_secs),
            ..Self::states(crate::number_from_env("SYNOD_EXPLORE_STATES").unwrap_or(states))
        }
    }
}

/// The result of a search. It prints as the cells of a row under [`Report::COLUMNS`].
#[derive(Debug, Default)]
pub struct Report {
    /// The number of states, each counted as often as the search has reached it.
    pub reached: usize,
    /// The number of distinct states.
    pub distinct: usize,
    /// The number of steps from the start up to which the search has seen all states.
    pub depth: usize,
    /// Whether the search has seen all states.
    pub is_complete: bool,
    /// The duration of the search.
    pub took: Duration,
    /// The first violation, and the shortest path to it.
    pub failure: Option<(Violation, Vec<String>)>,
}

impl Report {
    /// The titles of the printed cells.
    pub const COLUMNS: &str = "states reached | distinct | depth | s";

    /// Asserts that the search has found no violation, and otherwise prints the path to it.
    #[track_caller]
    pub fn assert_no_violation(&self, name: &str) {
        if let Some((violation, path)) = &self.failure {
            panic!("{name}: {violation}\n{}", path.join("\n"));
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = if self.is_complete { ", complete" } else { "" };
        write!(f, "{} | {} | ", self.reached, self.distinct)?;
        write!(f, "{}{end} | {:.2}", self.depth, self.took.as_secs_f64())
    }
}

/// Visits all states that `start` leads to, until the first violation or a limit.
pub fn search<S: Space>(space: &mut S, start: &S::State, limits: Limits) -> Report {
    search_each(space, start, limits, &mut |_, _, _| {})
}

/// Searches as [`search`] does, and shows each distinct state and its depth to `visit`.
pub fn search_each<S: Space>(
    space: &mut S,
    start: &S::State,
    limits: Limits,
    visit: &mut dyn FnMut(&S, &S::State, usize),
) -> Report {
    let began = Instant::now();
    let mut report = Report {
        reached: 1,
        ..Report::default()
    };
    let mut visited = S::Visited::default();
    visited.insert(start);
    visit(space, start, 0);
    // The edge by which the search has first reached each state. That of the start is not used.
    let mut edges = vec![Edge::default()];
    let mut queue = VecDeque::from([(0, 0, start.clone())]);
    let mut transitions = Vec::new();
    report.is_complete = 'search: loop {
        let Some((from, depth, state)) = queue.pop_front() else {
            break true;
        };
        report.depth = depth;
        if depth == limits.depth || from % 256 == 0 && began.elapsed() > limits.time {
            break false;
        }
        if visited.is_superseded(&state) {
            continue;
        }
        space.successors(&state, &mut transitions);
        for (position, transition) in (0..).zip(transitions.drain(..)) {
            report.reached += 1;
            let edge = Edge { from, position };
            if let Some(violation) = transition.violation {
                report.failure = Some((violation, describe_path(space, start, &edges, edge)));
                break 'search false;
            }
            if visited.insert(&transition.state) {
                visit(space, &transition.state, depth + 1);
                queue.push_back((edges.len() as u32, depth + 1, transition.state));
                edges.push(edge);
                if edges.len() >= limits.states {
                    break 'search false;
                }
            }
        }
    };
    report.distinct = edges.len();
    report.took = began.elapsed();
    report
}

/// A transition, by the number of its source state and its position among the successors.
#[derive(Clone, Copy, Default)]
struct Edge {
    from: u32,
    position: u32,
}

/// Takes the transitions from the start through `last` again, and returns a line for each.
fn describe_path<S: Space>(
    space: &mut S,
    start: &S::State,
    edges: &[Edge],
    last: Edge,
) -> Vec<String> {
    let earlier = |edge: &Edge| (edge.from != 0).then(|| edges[edge.from as usize]);
    let backwards = Vec::from_iter(core::iter::successors(Some(last), earlier));
    let mut state = start.clone();
    let mut lines = Vec::new();
    for (number, edge) in (1..).zip(backwards.into_iter().rev()) {
        let mut transitions = Vec::new();
        space.successors(&state, &mut transitions);
        let transition = transitions.swap_remove(edge.position as usize);
        lines.push(format!("{number:2}. {}", space.describe(&transition)));
        state = transition.state;
    }
    lines
}

/// A set of states that stores 128 bits for each.
///
/// Two different states of `n` have the same fingerprint with a probability of about n² / 2¹²⁹:
/// 10⁻²³ for a hundred million states. The search would then skip the later state. It would not
/// report a false violation.
#[derive(Default)]
pub struct Fingerprints(HashSet<[u64; 2], Fast>);

impl<S: Hash> Visited<S> for Fingerprints {
    fn insert(&mut self, state: &S) -> bool {
        self.0.insert(fingerprint(state))
    }
}
