//! The search for the size of the smallest quorum.

use crate::error::TooComplex;
use crate::gate::Gate;
use crate::minimal::{self, Budget, Classes};
use crate::{MAX_MEMBERS, NodeSet};
use alloc::vec;
use alloc::vec::Vec;

/// Returns the size of the smallest quorum of the last threshold in `gates`. `classes` must be split
/// for the system.
pub(crate) fn size(gates: &[Gate], classes: &Classes) -> Result<usize, TooComplex> {
    let mut sizes: Vec<Size> = Vec::with_capacity(gates.len());
    for index in 0..gates.len() {
        let size = Size::of(gates, index, &sizes, classes)?;
        sizes.push(size);
    }
    Ok(sizes.last().map_or(0, |size| size.fewest))
}

/// The properties of one threshold that the search needs.
struct Size {
    /// The size of the smallest quorum.
    fewest: usize,
    /// The members that the threshold depends on.
    nodes: NodeSet,
}

impl Size {
    fn of(
        gates: &[Gate],
        index: usize,
        sizes: &[Self],
        classes: &Classes,
    ) -> Result<Self, TooComplex> {
        let gate = &gates[index];
        let mut nodes = gate.leaves;
        let mut overlap = false;
        for inner in gate.gates {
            overlap |= !nodes.is_disjoint(sizes[inner].nodes);
            nodes = nodes | sizes[inner].nodes;
        }
        let leaves = gate.leaf_weights().map(|(_, weight)| (1, weight));
        let inner = gate.gate_weights();
        let inner = inner.map(|(inner, weight)| (sizes[inner].fewest, weight));
        let parts: Vec<(usize, u64)> = leaves.chain(inner).collect();
        let one_part_is_enough = parts.iter().all(|(_, weight)| *weight >= gate.need);
        let fewest = if overlap && !one_part_is_enough {
            // a common node counts once, so the sizes of the parts cannot be added: use the sets
            let sets = minimal::of_gate(gates, index, classes, &mut Budget::new())?;
            sets.first().map_or(0, |set| set.len())
        } else {
            cheapest(&parts, gate.need)
        };
        Ok(Self { fewest, nodes })
    }
}

/// Returns the least total cost of parts that weigh at least `need`. Each part is a cost and a
/// weight.
fn cheapest(parts: &[(usize, u64)], need: u64) -> usize {
    // a knapsack: the greatest weight for each cost. No cost exceeds the number of members, because
    // the parts that are added have no member in common
    let mut most = vec![0_u64; MAX_MEMBERS + 1];
    for (cost, weight) in parts {
        for total in (*cost..=MAX_MEMBERS).rev() {
            most[total] = most[total].max(most[total - cost] + weight);
        }
    }
    let reached = most.iter().position(|weight| *weight >= need);
    reached.unwrap_or(MAX_MEMBERS)
}
