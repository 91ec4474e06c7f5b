//! Checks whether each acknowledged effect is present exactly once, and no other effect is.
//!
//! The checks are for objects whose final state shows the operations on it: a list to which each
//! operation appends a unique value ([`check_once`]), or a counter ([`check_counter`]). The effect
//! of an operation with an unknown outcome may be present once or not at all; that of a failed
//! operation must not be present.

use alloc::collections::{BTreeMap, BTreeSet};
use core::fmt;

use crate::history::{History, Outcome};

/// The result of [`check_once`] for unique effects of type `T`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effects<T> {
    /// The number of acknowledged effects.
    pub acknowledged: usize,
    /// The number of effects that are present and whose operations have an unknown outcome.
    pub surfaced: usize,
    /// Effects that were acknowledged, but are absent.
    pub lost: Vec<T>,
    /// Effects that are present more than once.
    pub duplicated: Vec<T>,
    /// Effects that were reported as failed, but are present.
    pub resurrected: Vec<T>,
    /// Effects that are present, but that no operation requested.
    pub strangers: Vec<T>,
}

impl<T> Effects<T> {
    /// Returns whether all effects are correct.
    #[must_use]
    pub const fn is_exactly_once(&self) -> bool {
        self.lost.is_empty()
            && self.duplicated.is_empty()
            && self.resurrected.is_empty()
            && self.strangers.is_empty()
    }
}

/// Prints one line: `acknowledged=… lost=… duplicated=… resurrected=… strangers=…`.
impl<T> fmt::Display for Effects<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let acknowledged = self.acknowledged;
        let lost = self.lost.len();
        let duplicated = self.duplicated.len();
        let resurrected = self.resurrected.len();
        let strangers = self.strangers.len();
        write!(
            f,
            "acknowledged={acknowledged} lost={lost} duplicated={duplicated} \
             resurrected={resurrected} strangers={strangers}"
        )
    }
}

/// The certainty that an effect happened. Of several attempts at the same operation, the most
/// certain one counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fate {
    Failed,
    Unknown,
    Acknowledged,
}

/// Compares the effects `found` with the operations in `history`. `effect` returns the effect of an
/// operation, which must be unique to it (or to it and its retries); `None` leaves the operation
/// out.
///
/// ```
/// use synod_sim::history::{ClientId, History, Instant};
/// use synod_sim::linear::once::check_once;
///
/// let mut history = History::new();
/// for item in ["a", "b"] {
///     let append = history.invoke(ClientId(1), item, Instant::ZERO);
///     history.complete(append, (), Instant::ZERO);
/// }
/// let effects = check_once(&history, |item| Some(*item), ["b", "b"]);
/// assert_eq!((effects.lost, effects.duplicated), (vec!["a"], vec!["b"]));
/// ```
pub fn check_once<Op, Ret, T: Ord>(
    history: &History<Op, Ret>,
    effect: impl Fn(&Op) -> Option<T>,
    found: impl IntoIterator<Item = T>,
) -> Effects<T> {
    let mut counts: BTreeMap<T, usize> = BTreeMap::new();
    for effect in found {
        *counts.entry(effect).or_default() += 1;
    }
    let mut fates: BTreeMap<T, Fate> = BTreeMap::new();
    for (_, record) in history.iter() {
        if let Some(effect) = effect(record.op()) {
            let attempt = fate(record.outcome());
            let fate = fates.entry(effect).or_insert(attempt);
            *fate = attempt.max(*fate);
        }
    }
    let mut effects = Effects {
        acknowledged: 0,
        surfaced: 0,
        lost: Vec::new(),
        duplicated: Vec::new(),
        resurrected: Vec::new(),
        strangers: Vec::new(),
    };
    for (effect, fate) in fates {
        let count = counts.remove(&effect).unwrap_or(0);
        effects.acknowledged += usize::from(fate == Fate::Acknowledged);
        effects.surfaced += usize::from(fate == Fate::Unknown && count > 0);
        match (fate, count) {
            (Fate::Acknowledged, 0) => effects.lost.push(effect),
            (Fate::Failed, 1..) => effects.resurrected.push(effect),
            (_, 2..) => effects.duplicated.push(effect),
            _ => {}
        }
    }
    effects.strangers.extend(counts.into_keys());
    effects
}

const fn fate<Ret>(outcome: &Outcome<Ret>) -> Fate {
    match outcome {
        Outcome::Completed(_) => Fate::Acknowledged,
        Outcome::Open | Outcome::Unknown => Fate::Unknown,
        Outcome::Failed => Fate::Failed,
    }
}

/// The result of [`check_counter`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum CounterVerdict {
    /// The acknowledged additions and some of the unknown ones give this value.
    Explained,
    /// No choice of unknown additions gives this value.
    Wrong {
        /// The sum of the acknowledged additions and the initial value.
        acknowledged: i128,
        /// The value found.
        found: i128,
    },
    /// More than [`MAX_SUMS`] sums are possible, and the check gave up.
    Unknown,
}

/// The limit of different sums that [`check_counter`] examines.
pub const MAX_SUMS: usize = 100_000;

/// Checks whether a counter that started with `initial` can have the value `found`, if each
/// acknowledged addition happened once and each unknown one at most once. `addend` returns the
/// number that an operation adds; `None` leaves the operation out.
///
/// Equal additions can hide an error: one is lost, and an unknown one happened instead. The answers
/// to the additions, or unique appends, show more.
///
/// ```
/// use synod_sim::history::{ClientId, History, Instant};
/// use synod_sim::linear::once::{CounterVerdict, check_counter};
///
/// let mut history = History::new();
/// let known = history.invoke(ClientId(1), 5, Instant::ZERO);
/// history.complete(known, (), Instant::ZERO);
/// let unknown = history.invoke(ClientId(1), 2, Instant::ZERO);
/// history.unknown(unknown);
/// assert_eq!(check_counter(&history, |by| Some(*by), 0, 7), CounterVerdict::Explained);
/// let wrong = CounterVerdict::Wrong { acknowledged: 5, found: 10 };
/// assert_eq!(check_counter(&history, |by| Some(*by), 0, 10), wrong);
/// ```
pub fn check_counter<Op, Ret>(
    history: &History<Op, Ret>,
    addend: impl Fn(&Op) -> Option<i64>,
    initial: i64,
    found: i64,
) -> CounterVerdict {
    let mut acknowledged = i128::from(initial);
    let mut unknown: Vec<i128> = Vec::new();
    for (_, record) in history.iter() {
        if let Some(by) = addend(record.op()) {
            match fate(record.outcome()) {
                Fate::Acknowledged => acknowledged += i128::from(by),
                Fate::Unknown => unknown.push(by.into()),
                Fate::Failed => {}
            }
        }
    }
    let found = i128::from(found);
    let mut sums = BTreeSet::from([acknowledged]);
    for by in unknown {
        let more: Vec<i128> = sums.iter().map(|sum| sum + by).collect();
        sums.extend(more);
        if sums.len() > MAX_SUMS {
            return CounterVerdict::Unknown;
        }
    }
    if sums.contains(&found) {
        CounterVerdict::Explained
    } else {
        CounterVerdict::Wrong {
            acknowledged,
            found,
        }
    }
}
