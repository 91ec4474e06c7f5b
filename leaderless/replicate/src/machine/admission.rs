//! Which peers get data: those of the same cluster that are or were listed.
//!
//! ```text
//! a -> b   Introduction { the key of a's cluster }
//! a -> b   Members { a's list }      if a lists b, and b has that key or none
//! a -> b   Greeting                  if a lists b, and b has that key
//! ```
//!
//! The greeting leads to the hello of [`identity`](super::identity), which opens the link. A node
//! sends each later list before anything else. So **a node never takes a body with an older list
//! than its sender had**, on which the safety of a [change](super::change) rests.
//!
//! Nodes that began without a stored list have data and no key. They open links to the members of
//! their settings, and found the cluster once all of them run.

use alloc::boxed::Box;
use alloc::vec::Vec;

use synod_core::NodeId;
use synod_core::machine::LinkId;
use synod_core::replication::StorageStart;

use super::identity::Identity;
use super::links::Peer;
use super::list::List;
use super::message::Body;
use super::node::Node;
use crate::vector::{Dot, Vector};

/// The most writes by which a node without a key shows where its data is from.
const SAMPLE: usize = 64;

pub(super) fn introduce(node: &mut Node, id: NodeId, link: LinkId) {
    node.peers.insert(id, Peer::new(link, node.summaries));
    let start = node.stored.met.get(&id).copied().unwrap_or_default();
    let key = node.list.key;
    let floors = (0..=u8::MAX).filter_map(|at| node.partition(at).floor().dots().first());
    let sample = floors.take(if key == 0 { SAMPLE } else { 0 }).copied();
    let sample = sample.collect();
    node.tell(id, Body::Introduction { key, start, sample });
}

/// Returns whether an introduction shows that the two disks have been in one cluster.
///
/// Starts are soon forgotten, but a floor keeps its actors forever. Contexts prove nothing, since a
/// client can carry one to a namesake.
pub(super) fn is_related(node: &Node, start: StorageStart, sample: &Vector) -> bool {
    let (starts, token) = (&node.stored.starts, !start.token);
    let is_known = |dot: &Dot| {
        node.partition(dot.actor.partition())
            .floor()
            .names(dot.actor)
    };
    // A start that is too old to be remembered is contained with any token.
    starts.contain(start) && !starts.contain(StorageStart { token, ..start })
        || sample.dots().iter().any(is_known)
}

/// Sends each peer what has become due for it.
pub(super) fn advance(node: &mut Node, identity: &Identity) {
    let (key, number) = (node.list.key, node.list.number);
    // Empty nodes have nothing to exchange before they know their cluster.
    let has_past = node.has_past();
    let has_other_copies = node.has_other_copies();
    let mut due = Vec::new();
    let mut untold = Vec::new();
    for (&id, peer) in node.peers.iter_mut().filter(|(_, peer)| !peer.is_shut) {
        if !peer.is_greeted && !node.list.admits(id) {
            continue;
        }
        if peer.told < number && peer.key.is_some_and(|it| it == 0 || it == key) {
            peer.told = number;
            let (list, is_related) = (Box::new(node.list.clone()), peer.is_related);
            due.push((id, Body::Members { list, is_related }));
        }
        let is_same = peer.key == Some(key);
        if is_same && !peer.is_greeted && (key != 0 || has_past || peer.has_greeted) {
            peer.is_greeted = true;
            due.push((id, Body::Greeting));
        }
        if peer.is_greeted && peer.has_greeted && !core::mem::replace(&mut peer.has_hello, true) {
            due.push((id, identity.hello(&node.stored, id)));
        }
        // A node learns from a hello that its disk has gone back, and must not vote before.
        let may_report = peer.key == Some(key) && (key == 0 || node.links.contains_key(&id));
        if let Some(report) = node.report.as_ref().filter(|_| may_report)
            && !core::mem::replace(&mut peer.has_report, true)
        {
            let report = Box::new(report.clone());
            due.push((id, Body::Report { report }));
        }
        if has_other_copies
            && node.links.contains_key(&id)
            && !core::mem::replace(&mut peer.has_copies, true)
        {
            untold.push(id);
        }
    }
    for (id, body) in due {
        node.tell(id, body);
    }
    // A transport withholds the whole message from a peer of 0.2.0.
    for id in untold {
        let count = node.config.copies.counts().copies;
        node.send_alone(id, Body::Copies { count });
    }
}

/// Returns whether the list of a peer is one of this node's cluster.
///
/// An empty node joins any cluster that lists it. One with data and no key needs a sign that the
/// data is of that cluster: it has voted for the key, or the disks are [related](is_related).
pub(super) fn is_own(node: &Node, list: &List, is_related: bool) -> bool {
    if node.list.is_founded() {
        return list.key == node.list.key;
    }
    let is_empty = || (0..=u8::MAX).all(|at| node.partition(at).ceiling().is_empty());
    is_related || has_voted_for(node, list) || is_empty()
}

/// Returns whether this disk has taken part in the founding of a cluster that it now joins.
pub(super) fn has_voted_for(node: &Node, list: &List) -> bool {
    let mut proposal = node.stored.vote.proposal.iter();
    !node.list.is_founded() && proposal.any(|it| it.list.key == list.key)
}
