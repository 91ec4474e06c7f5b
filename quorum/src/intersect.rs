//! Proofs that quorums intersect, with a counterexample if they do not.

use crate::error::{Evidence, Role, SystemError, TooComplex};
use crate::minimal::{self, Budget, Classes};
use crate::{NodeSet, Quorum};
use alloc::collections::BTreeSet;

/// Returns the systems over one common member list: the union of their members.
pub(crate) fn over_union<const N: usize>(
    quorums: [&Quorum; N],
) -> Result<[Quorum; N], SystemError> {
    let nodes: BTreeSet<_> = quorums.iter().flat_map(|q| q.members()).copied().collect();
    let mut wide = quorums.map(Quorum::clone);
    for quorum in &mut wide {
        *quorum = quorum.over(nodes.iter().copied())?;
    }
    Ok(wide)
}

/// Checks that every quorum of `a` intersects every quorum of `b`. Both have the same member list.
///
/// # Errors
/// Two quorums without a common node, or a search that reached its limit.
pub(crate) fn check(
    (a_role, a): (Role, &Quorum),
    (b_role, b): (Role, &Quorum),
) -> Result<(), SystemError> {
    match disjoint(a, b)? {
        None => Ok(()),
        Some((left, right)) => Err(SystemError::Disjoint(
            evidence(a_role, a, left),
            evidence(b_role, b, right),
        )),
    }
}

/// Checks that every quorum of `a` and every two quorums of `b` have a node in common to all three.
/// Both systems have the same member list.
///
/// # Errors
/// Three quorums without such a node, or a search that reached its limit.
pub(crate) fn check_three(
    (a_role, a): (Role, &Quorum),
    (b_role, b): (Role, &Quorum),
) -> Result<(), SystemError> {
    match disjoint_three(a, b)? {
        None => Ok(()),
        Some((one, two, three)) => Err(SystemError::DisjointThree(
            evidence(a_role, a, one),
            evidence(b_role, b, two),
            evidence(b_role, b, three),
        )),
    }
}

fn evidence(role: Role, quorum: &Quorum, set: NodeSet) -> Evidence {
    Evidence {
        role,
        nodes: quorum.nodes(set).collect(),
    }
}

/// Returns a minimal quorum of `a` and one of `b` without a common member, if there are any.
fn disjoint(a: &Quorum, b: &Quorum) -> Result<Option<(NodeSet, NodeSet)>, TooComplex> {
    if overweight(a, b) {
        return Ok(None);
    }
    // the members of a class are interchangeable in both systems, so a quorum of `a` is disjoint
    // from a quorum of `b` exactly if its representative is
    let classes = Classes::alike(a.all()).split_for(a).split_for(b);
    let from = |of: &Quorum, other: &Quorum| {
        let quorums = minimal::representatives(of, &classes, &mut Budget::new())?;
        let pair = |set: NodeSet| Some((set, other.shrink(of.all() - set)?));
        Ok(quorums.into_iter().find_map(pair))
    };
    // the quorums of either side are enough for a proof, so if one side has too many, use the other
    from(a, b).or_else(|_: TooComplex| {
        let swapped: Option<(NodeSet, NodeSet)> = from(b, a)?;
        Ok(swapped.map(|(right, left)| (left, right)))
    })
}

/// Returns whether both systems are a threshold over the same weights, and the sum of the
/// thresholds exceeds the total weight. Two disjoint sets cannot reach both then. This shortcut
/// proves large weighted systems, which have too many minimal quorums for a search.
fn overweight(a: &Quorum, b: &Quorum) -> bool {
    let (a, b) = (a.gates(), b.gates());
    let ([a], [b]) = (&*a, &*b) else { return false };
    let total: u64 = a.leaf_weights().map(|(_, weight)| weight).sum();
    a.leaves == b.leaves && a.weights == b.weights && a.need + b.need > total
}

/// Returns a quorum of `a` and two of `b` without a member in common to all three, if there are
/// any.
fn disjoint_three(
    a: &Quorum,
    b: &Quorum,
) -> Result<Option<(NodeSet, NodeSet, NodeSet)>, TooComplex> {
    let classes = Classes::alike(a.all()).split_for(a).split_for(b);
    let mut budget = Budget::new();
    for first in minimal::representatives(b, &classes, &mut budget)? {
        // the first quorum is fixed now, so its members are not interchangeable with the others
        let mut classes = classes.clone();
        classes.split(first);
        for second in minimal::representatives(b, &classes, &mut budget)? {
            budget.spend(1)?;
            if let Some(disjoint) = a.shrink(a.all() - (first & second)) {
                return Ok(Some((disjoint, first, second)));
            }
        }
    }
    Ok(None)
}
