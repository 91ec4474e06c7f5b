//! When a replica begins to count for reads.
//!
//! It must have the writes that a read expects of it, and any peer may be a former replica with
//! such writes. After a start or a new layout it therefore waits for all peers, for a short time.
//! From then on it waits for those that offer it something, and for:
//!
//! | the disk | linked members | replicas | replicas of the former layout |
//! |---|---|---|---|
//! | was filled before | | one of each write quorum that lacks this node | |
//! | is new to the partition | all | another one of each write quorum | one of each write quorum |
//!
//! A restart forgets the former layout, which is how an operator gives up dead replicas.

use alloc::vec::Vec;

use synod_core::NodeId;
use synod_quorum::NodeSet;

use super::node::Node;
use super::record::Change;

/// Returns the peers for which a partition waits, by the table above.
pub(super) fn awaited(
    node: &Node,
    partition: u8,
    is_offering: impl Fn(NodeId) -> bool,
) -> Vec<NodeId> {
    if !node.is_filling(partition) {
        return Vec::new();
    }
    let copies = &node.config.copies;
    let is_new = !node.stored.filled.contains(&partition);
    let compared = &node.state(partition).compared;
    let is_missing = |peer: &NodeId| *peer != node.config.id && !compared.contains(peer);
    // Returns the replicas if a write may be on none but the unheard ones.
    let may_hide_write = |mut replicas: Vec<NodeId>, is_unheard: &dyn Fn(&NodeId) -> bool| {
        replicas.sort_unstable();
        let positions = 0..replicas.len();
        let unheard = NodeSet::from_iter(positions.filter(|at| is_unheard(&replicas[*at])));
        copies.is_write_quorum(unheard).then_some(replicas)
    };

    let members = node.config.layout.members();
    let former_layout = node.former_layout.as_ref();
    // A new disk may have replaced one with which this node has acknowledged writes.
    let is_missing_or_lost = |peer: &NodeId| is_missing(peer) || *peer == node.config.id && is_new;
    let mut needed =
        may_hide_write(node.replicas(partition).to_vec(), &is_missing_or_lost).unwrap_or_default();
    if let Some(layout) = former_layout.filter(|_| is_new && copies.overlap()) {
        let (former, _) = layout.split(partition, copies.count());
        needed.extend(may_hide_write(former.to_vec(), &is_missing).unwrap_or_default());
    }
    let linked = node.links.keys().copied();
    if node.waits_until.is_some() {
        needed.extend(linked.chain(members.iter().copied()));
        needed.extend(former_layout.iter().flat_map(|layout| layout.members()));
    } else {
        needed.extend(linked.filter(|peer| is_offering(*peer) || is_new && members.contains(peer)));
    }
    needed.retain(is_missing);
    needed
}

pub(super) fn become_filled(node: &mut Node, partition: u8) {
    node.state_mut(partition).is_filled = true;
    // A node that knows fewer than N members has not heard the other replicas.
    if node.has_all_copies() {
        store(node, partition, true);
    }
}

/// Stores whether the disk has been filled with a partition.
pub(super) fn store(node: &mut Node, partition: u8, is_filled: bool) {
    if node.stored.filled.contains(&partition) != is_filled {
        node.change(
            partition,
            Change::Filled {
                partition,
                is_filled,
            },
        );
    }
}
