//! A summary of the operations that the search has not taken yet: the states that they need, and
//! the states that they can leave.
//!
//! Where the model specifies [`Effect`]s, this summary makes the search nearly straightforward, in
//! particular if each value is written once (compare Gibbons & Korach 1997, §4):
//!
//! - The search does not leave a state that a remaining operation needs and that none can restore.
//! - If no remaining operation needs the present state, the search may take a write at once,
//!   together with all operations that need the written state, provided that all of them may be
//!   taken now. Proof: consider an order that takes this block later. Its next operation needs
//!   neither the present state nor the written one, so it is a write as well, and does not depend
//!   on the state before it. The same holds for the operation after the block. So the block can
//!   come first.

use super::plant::{Bug, planted};
use super::{Effect, Leaves, Needs};

/// Counters of the operations that are not taken, without idle ones.
#[derive(Debug)]
pub(super) struct Outlook {
    /// For each state: the number of certain operations that need it.
    needed: Vec<u32>,
    /// For each state: the number of possible operations that need it.
    wanted: Vec<u32>,
    /// For each state: the number of operations that leave it.
    sources: Vec<u32>,
    /// The number of operations that may leave any state.
    wild: u32,
    /// The number of operations with an unspecified effect.
    complex: u32,
}

impl Outlook {
    /// Creates a summary of no operations, for states with numbers below `states`.
    pub(super) fn new(states: usize) -> Self {
        Self {
            needed: vec![0; states],
            wanted: vec![0; states],
            sources: vec![0; states],
            wild: 0,
            complex: 0,
        }
    }

    /// Adds an operation, also when the search undoes its choice.
    pub(super) fn add(&mut self, effect: Effect<u32>, is_certain: bool) {
        self.count(effect, is_certain, |count| *count += 1);
    }

    /// Removes an operation that the search takes.
    pub(super) fn remove(&mut self, effect: Effect<u32>, is_certain: bool) {
        self.count(effect, is_certain, |count| *count -= 1);
    }

    fn count(&mut self, effect: Effect<u32>, is_certain: bool, change: impl Fn(&mut u32)) {
        let Effect { needs, leaves } = effect;
        if let Needs::Exactly(state) = needs {
            let needs = if is_certain {
                &mut self.needed
            } else {
                &mut self.wanted
            };
            change(&mut needs[state as usize]);
        }
        match leaves {
            Leaves::Exactly(state) => change(&mut self.sources[state as usize]),
            Leaves::Unspecified => change(&mut self.wild),
            Leaves::Same => {}
        }
        if matches!(needs, Needs::Unspecified) || matches!(leaves, Leaves::Unspecified) {
            change(&mut self.complex);
        }
    }

    /// Returns whether all remaining operations are fully specified.
    pub(super) fn is_plain(&self) -> bool {
        self.complex == 0 || planted(Bug::PlainForgotten)
    }

    /// Returns whether no remaining operation needs this state.
    pub(super) fn is_spent(&self, state: u32) -> bool {
        at(&self.needed, state) == 0 && at(&self.wanted, state) == 0
    }

    /// Returns whether the search may take an operation with this effect in `state`. It may not if
    /// a remaining operation needs `state` and none can restore it.
    pub(super) fn may_take(&self, effect: Effect<u32>, is_certain: bool, state: u32) -> bool {
        let stays = match effect.leaves {
            Leaves::Same => true,
            Leaves::Exactly(left) => left == state,
            Leaves::Unspecified => false,
        };
        let own = u32::from(is_certain && effect.needs == Needs::Exactly(state));
        let comes_again = at(&self.sources, state) + self.wild > 0;
        let comes_again = comes_again && !planted(Bug::SourcesForgotten);
        stays || at(&self.needed, state) <= own || comes_again
    }

    /// Returns whether a remaining operation that certainly happened needs this state.
    pub(super) fn is_needed(&self, state: u32) -> bool {
        at(&self.needed, state) > 0
    }
}

/// States with higher numbers were met later, and no operation needs them.
fn at(counts: &[u32], state: u32) -> u32 {
    counts.get(state as usize).copied().unwrap_or(0)
}
