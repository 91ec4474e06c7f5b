//! The enumeration of minimal quorums, up to an exchange of interchangeable members.
//!
//! A majority of 64 has 10¹⁸ minimal quorums, but one representative, because all members are
//! interchangeable. The exact searches (intersection, resilience, load) look at representatives
//! only.

use crate::error::TooComplex;
use crate::gate::Gate;
use crate::{NodeSet, Quorum};
use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;

/// The maximum number of minimal quorums of one system that an exact search looks at.
///
/// A quorum is *minimal* if it needs each of its members. To prove that two systems intersect, the
/// search tests every minimal quorum of one system. Quorums that differ only in interchangeable
/// members count once, so a majority of 64 nodes needs a single test. A search that exceeds this
/// limit fails with `TooComplex`.
///
/// Two cases need no search, because their quorums intersect by construction: a system with its
/// dual, and the joint system of two pairs that are already proved.
pub const MAX_QUORUMS: usize = 1 << 14;

pub(crate) const TOO_MANY_QUORUMS: TooComplex = TooComplex {
    limit: MAX_QUORUMS,
    what: "minimal quorums",
};

/// The maximum number of steps of one search. It limits a proof to a fraction of a second, also
/// for a quorum system that a peer has sent.
const MAX_STEPS: usize = 1 << 22;

/// The remaining steps of a search.
pub(crate) struct Budget(usize);

impl Budget {
    pub(crate) const fn new() -> Self {
        Self(MAX_STEPS)
    }

    /// Uses up `steps`.
    ///
    /// # Errors
    /// Fewer steps remain.
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), TooComplex> {
        self.0 = self.0.checked_sub(steps).ok_or(TooComplex {
            limit: MAX_STEPS,
            what: "steps",
        })?;
        Ok(())
    }
}

/// A partition of the members into classes. The members of a class are interchangeable in every
/// quorum system that the classes were [split](Classes::split_for) for.
#[derive(Clone, Debug)]
pub(crate) struct Classes(Vec<NodeSet>);

impl Classes {
    /// Creates one class of all `members`.
    pub(crate) fn alike(members: NodeSet) -> Self {
        Self(vec![members])
    }

    /// Creates a class for each member.
    pub(crate) fn distinct(members: NodeSet) -> Self {
        Self(members.iter().map(NodeSet::single).collect())
    }

    /// Separates the members of `set` from the other members.
    pub(crate) fn split(&mut self, set: NodeSet) {
        let split = |class: &NodeSet| [*class & set, *class - set];
        let parts = self.0.iter().flat_map(split);
        self.0 = parts.filter(|class| !class.is_empty()).collect();
    }

    /// Separates members that are parts of different thresholds of `quorum`, or of the same
    /// threshold with different weights.
    pub(crate) fn split_for(mut self, quorum: &Quorum) -> Self {
        for gate in quorum.gates() {
            let weights = BTreeSet::from_iter(gate.leaf_weights().map(|(_, weight)| weight));
            for weight in weights {
                let same = gate.leaf_weights().filter(|(_, w)| *w == weight);
                self.split(same.map(|(leaf, _)| leaf).collect());
            }
        }
        self
    }

    pub(crate) fn as_slice(&self) -> &[NodeSet] {
        &self.0
    }
}

/// Returns the minimal quorums that use the first members of each class. Every other minimal quorum
/// results from one of these by an exchange of members within their classes. `classes` must be
/// split for `quorum`.
pub(crate) fn representatives(
    quorum: &Quorum,
    classes: &Classes,
    budget: &mut Budget,
) -> Result<Vec<NodeSet>, TooComplex> {
    let gates = quorum.gates();
    of_gate(&gates, gates.len() - 1, classes, budget)
}

/// Returns the representatives of the minimal sets that reach the threshold at `root`.
pub(crate) fn of_gate(
    gates: &[Gate],
    root: usize,
    classes: &Classes,
    budget: &mut Budget,
) -> Result<Vec<NodeSet>, TooComplex> {
    let mut parts: Vec<Part> = Vec::new();
    for class in classes.as_slice() {
        let mut inside = gates[root].leaf_weights();
        if let Some((_, weight)) = inside.find(|(leaf, _)| class.contains(*leaf)) {
            parts.push(Part::class(*class, weight));
        }
    }
    for (inner, weight) in gates[root].gate_weights() {
        parts.push(Part::gate(of_gate(gates, inner, classes, budget)?, weight));
    }
    // the heaviest first: a set is complete with its lightest part, so leaving out any other one
    // leaves it short as well, and it is minimal without a check (as long as no parts overlap)
    parts.sort_by_key(|part| core::cmp::Reverse(part.weight));
    let mut search = Search {
        need: gates[root].need,
        rest: rest(&parts),
        parts: &parts,
        found: Vec::new(),
        budget,
    };
    search.walk(0, 0, NodeSet::EMPTY)?;
    smallest_first(search.found, overlap(&parts), budget)
}

/// A part of a threshold: the members of a class, or an earlier threshold given by its quorums.
struct Part {
    weight: u64,
    /// How often the weight can count.
    times: u64,
    choice: Choice,
}

enum Choice {
    Class(NodeSet),
    OneOf(Vec<NodeSet>),
}

impl Part {
    fn class(class: NodeSet, weight: u64) -> Self {
        Self {
            weight,
            times: class.len() as u64,
            choice: Choice::Class(class),
        }
    }

    fn gate(sets: Vec<NodeSet>, weight: u64) -> Self {
        Self {
            weight,
            times: 1,
            choice: Choice::OneOf(sets),
        }
    }

    fn nodes(&self) -> NodeSet {
        match &self.choice {
            Choice::Class(class) => *class,
            Choice::OneOf(sets) => sets.iter().fold(NodeSet::EMPTY, |a, b| a | *b),
        }
    }
}

/// Returns whether two parts have a node in common.
fn overlap(parts: &[Part]) -> bool {
    let mut seen = NodeSet::EMPTY;
    for nodes in parts.iter().map(Part::nodes) {
        if !nodes.is_disjoint(seen) {
            return true;
        }
        seen = seen | nodes;
    }
    false
}

/// Returns, for each index in `parts`, the total weight of the parts from that index on.
fn rest(parts: &[Part]) -> Vec<u64> {
    let mut rest = vec![0; parts.len() + 1];
    for (i, part) in parts.iter().enumerate().rev() {
        rest[i] = rest[i + 1] + part.weight * part.times;
    }
    rest
}

struct Search<'a> {
    need: u64,
    parts: &'a [Part],
    rest: Vec<u64>,
    found: Vec<NodeSet>,
    budget: &'a mut Budget,
}

impl Search<'_> {
    /// Extends `set`, which has the weight `sum`, by every combination of the parts from index
    /// `next` on. The number of parts limits the recursion.
    fn walk(&mut self, next: usize, sum: u64, set: NodeSet) -> Result<(), TooComplex> {
        self.budget.spend(1)?;
        if sum >= self.need {
            return self.keep(set);
        }
        if sum + self.rest[next] < self.need {
            return Ok(());
        }
        let weight = self.parts[next].weight;
        self.walk(next + 1, sum, set)?;
        match &self.parts[next].choice {
            Choice::Class(class) => {
                let (mut sum, mut set) = (sum, set);
                for position in *class {
                    if sum >= self.need {
                        break;
                    }
                    sum += weight;
                    set.insert(position);
                    self.walk(next + 1, sum, set)?;
                }
            }
            Choice::OneOf(sets) => {
                for inner in sets {
                    self.walk(next + 1, sum + weight, set | *inner)?;
                }
            }
        }
        Ok(())
    }

    fn keep(&mut self, set: NodeSet) -> Result<(), TooComplex> {
        if self.found.len() == MAX_QUORUMS {
            return Err(TOO_MANY_QUORUMS);
        }
        self.found.push(set);
        Ok(())
    }
}

/// Sorts the sets by size. If parts overlap, the function also removes sets that contain another
/// one.
fn smallest_first(
    mut sets: Vec<NodeSet>,
    overlap: bool,
    budget: &mut Budget,
) -> Result<Vec<NodeSet>, TooComplex> {
    sets.sort_unstable_by_key(|set| (set.len(), *set));
    if !overlap {
        return Ok(sets);
    }
    let mut minimal: Vec<NodeSet> = Vec::new();
    for set in sets {
        // a comparison is much cheaper than a step
        budget.spend(minimal.len() / 64)?;
        if !minimal.iter().any(|small| small.is_subset(set)) {
            minimal.push(set);
        }
    }
    Ok(minimal)
}
