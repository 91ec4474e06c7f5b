//! When a replica begins to count for reads.
//!
//! It must have the writes that a read expects of it, and any peer may have such writes as hints.
//! After a start or a new list it therefore waits for all peers, for a short time. From then on it
//! waits for those that offer it something, and for:
//!
//! | the disk | linked members | replicas |
//! |---|---|---|
//! | was filled before | | one of each write quorum that lacks this node |
//! | is new to the partition | all | all |
//! | gains the partition in a change | all | the [`sources`] |
//!
//! A disk is *blank* in a partition until it is filled, unless its node has founded the cluster on
//! it. An older copy is not blank. If all replicas are, the partition is *lost*: none of them
//! fills before an operator accepts that.

use alloc::vec::Vec;

use synod_core::NodeId;
use synod_quorum::NodeSet;

use super::node::Node;
use super::planted::planted;
use super::record::Change;

/// Returns the peers for which a partition waits, by the table above.
pub(super) fn awaited(
    node: &Node,
    partition: u8,
    is_offering: impl Fn(NodeId) -> bool,
) -> Vec<NodeId> {
    let current = &node.sides[0];
    let is_new = !node.stored.filled.contains(&partition);
    let compared = &node.state(partition).compared;
    let is_missing = |peer: &NodeId| *peer != node.config.id && !compared.contains_key(peer);

    let mut needed = current.sorted_replicas(partition);
    let gains = !needed.contains(&node.config.id);
    if !is_new {
        let unheard = (0..needed.len()).filter(|at| is_missing(&needed[*at]));
        if !current.copies.is_write_quorum(unheard.collect()) {
            needed.clear();
        }
    } else if node.stored.vote.is_unsure {
        // The lost disk may have confirmed writes under a later list than this node knows.
        needed = node.replicas(partition).to_vec();
    } else if gains {
        needed.clear();
    }
    // A new disk that gains nothing needs all replicas. It may have replaced one with acknowledged
    // writes, whose other copy can be anywhere: a request has its own W, and more disks may be lost.
    needed.retain(|peer| !node.given_up.contains(peer));

    let linked = node.links.keys().copied();
    if node.waits_until.is_some() {
        needed.extend(linked.chain(node.members.iter().copied()));
    } else {
        let is_member = |peer| node.members.contains(&peer);
        needed.extend(linked.filter(|peer| is_offering(*peer) || is_new && is_member(*peer)));
    }
    needed.retain(is_missing);

    if gains && is_new {
        if !planted!(node.config, NewLayoutAtOnce) {
            needed.extend(sources(node, partition));
        }
    } else if needed.is_empty() && node.stored.blank.contains(&partition) {
        let has_had_it = |id: &NodeId| {
            let report = node.report_of(*id);
            let has_had_it = report.is_some_and(|it| !it.blank.contains(&partition));
            has_had_it && node.links.contains_key(id) || node.given_up.contains(id)
        };
        if !current.replicas(partition).iter().any(has_had_it) {
            needed.push(node.config.id);
        }
    }
    needed
}

/// Returns the current replicas from which a replica of the next layout has yet to fetch, by step 2
/// of a [change](super::change). Weak quorums promise nothing, so there one source suffices.
pub(super) fn sources(node: &Node, partition: u8) -> Vec<NodeId> {
    let current = &node.sides[0];
    let replicas = current.sorted_replicas(partition);
    let has_fetched = |id: NodeId| {
        let since = node.peers.get(&id).map_or(u64::MAX, |peer| peer.since);
        has_compared(node, partition, id, since)
    };
    let is_filled = |id: NodeId| match id == node.config.id {
        true => node.stored.filled.contains(&partition),
        false => (node.report_of(id)).is_some_and(|it| !it.unfilled.contains(&partition)),
    };
    let is_unheard = |at: &usize| !has_fetched(replicas[*at]) || !is_filled(replicas[*at]);
    let unheard = NodeSet::from_iter((0..replicas.len()).filter(is_unheard));

    let copies = &current.copies;
    let is_quorum = copies.is_write_quorum(unheard) || copies.is_read_quorum(unheard);
    let is_unsafe = unheard.len() == replicas.len() || copies.overlap() && is_quorum;
    // A request may have had a lower W, so no replica with a link is left out.
    let is_needed = |id: &NodeId| {
        is_unsafe && !node.given_up.contains(id) || node.reaches(*id) && !has_fetched(*id)
    };
    let unheard = unheard.iter().map(|at| replicas[at]);
    unheard.filter(is_needed).collect()
}

/// Finds the lost partitions.
pub(super) fn find_lost(node: &mut Node) {
    let is_lost = |at: &u8| {
        let is_blank = |id: &NodeId| node.report_of(*id).is_some_and(|it| it.blank.contains(at));
        node.list.is_founded() && node.sides[0].replicas(*at).iter().all(is_blank)
    };
    node.lost = (0..=u8::MAX).filter(is_lost).collect();
}

/// Stores the partitions in which the disk is blank, given whether it is so far.
pub(super) fn store_blank(node: &mut Node, is_blank: impl Fn(&Node, u8, bool) -> bool) {
    let blank = &node.stored.blank;
    let all = (0..=u8::MAX).filter(|at| is_blank(node, *at, blank.contains(at)));
    let partitions = Vec::from_iter(all);
    if !partitions.iter().eq(blank) {
        node.record(Change::Blank { partitions });
        node.is_stirred = true;
    }
}

/// Returns whether a replica has taken an offer that followed a later summary than `since`.
pub(super) fn has_compared(node: &Node, partition: u8, peer: NodeId, since: u64) -> bool {
    let echo = node.state(partition).compared.get(&peer);
    echo > Some(&since) || peer == node.config.id || !node.is_replica(partition)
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
        node.is_stirred = true;
        node.state_mut(partition).filled_by = node.state(partition).written.filter(|_| is_filled);
    }
}
