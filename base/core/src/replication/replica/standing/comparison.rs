//! How nodes find that their committed entries differ.

use alloc::format;

use super::sample::Sample;
use super::{Standing, StandingNode, send};
use crate::machine::{LogIndex, NodeId};
use crate::replication::{Identified as _, LocalLog as _, Recovery, StorageRule};

/// The number of terms whose first entries a node remembers.
const TERMS: usize = 8;

/// Remembers the first entry after this node has entered a term, once that entry is committed.
///
/// A leader that lacks committed entries overwrites them from there on. The cluster may have
/// compacted its log when a node with those entries returns.
pub(super) fn remember_first_entry<N: StandingNode>(node: &mut N) {
    let term = node.promised_term();
    let replica = node.replica_mut();
    let standings = &mut replica.standings;

    let is_committed = |it: &mut LogIndex| *it <= replica.pipeline.commit();
    if let Some(index) = standings.next_first.take_if(is_committed) {
        standings
            .firsts
            .splice(..0, Sample::of(&replica.log, index));
        standings.firsts.truncate(TERMS);
    }

    // A leader of Paxos has fetched entries since it entered its term.
    let begins_to_lead = replica.leader == Some(replica.id) && standings.leader != replica.leader;
    let has_fetched = begins_to_lead && N::Log::RECOVERY != Recovery::KeepsTerms;
    if term != standings.term || has_fetched {
        standings.next_first = Some(replica.log.last().next());
    }
}

/// Compares the standings whose senders have introduced themselves as members of this cluster.
pub(super) fn compare_standings(node: &mut impl StandingNode) {
    for (from, said) in core::mem::take(&mut node.replica_mut().standings.uncompared) {
        let identity = node.identity();
        if !identity.is_introduced(from) {
            node.replica_mut().standings.uncompared.insert(from, said);
        } else if identity.has_accepted(from)
            && identity.is_of_same_cluster(from)
            && node.storage_rule(from) != StorageRule::Ignore
        {
            compare_with(node, from, &said);
        }
    }
}

fn compare_with(node: &mut impl StandingNode, from: NodeId, said: &Standing) {
    if let Some(index) = said.differs {
        return stop_differing(node, from, index);
    }

    let replica = node.replica_mut();
    let (log, commit) = (&replica.log, replica.pipeline.commit());
    let Some(peer) = replica.standings.peer(from) else {
        return;
    };

    let mut entries = said.sample.into_iter().chain(said.last);
    if let Some(twin) = entries.find(|it| it.position.index < commit && it.has_twin(log)) {
        // A term had two leaders. The node that has committed more stays.
        peer.differs = Some(twin.position.index);
    } else {
        let mut firsts = said.firsts.iter().copied();
        let other = firsts.find(|it| it.position.index <= commit && it.rival(log).is_some());
        peer.sample = other.or(said.sample).or(peer.sample);
    }
    compare_samples(node);
}

/// Compares the samples whose indexes this node has committed. Of two nodes that differ, the one
/// with the earlier term stops: the cluster has gone on with the other entry.
pub(super) fn compare_samples(node: &mut impl StandingNode) {
    for place in 0..node.replica().standings.peers.len() {
        let replica = node.replica_mut();
        let peer = &mut replica.standings.peers[place];
        let is_committed = |it: &mut Sample| it.position.index <= replica.pipeline.commit();
        let theirs = peer.sample.take_if(is_committed);
        let id = peer.node;

        if let Some(theirs) = theirs
            && let Some(ours) = theirs.rival(&replica.log)
        {
            if ours.position <= theirs.position {
                return stop_differing(node, id, ours.position.index);
            }
            peer.differs = Some(ours.position.index);
        }
        if peer.differs.is_some() {
            send(node, id, None);
            node.replica_mut().standings.peers[place].differs = None;
        }
    }
}

fn stop_differing(node: &mut impl StandingNode, peer: NodeId, index: LogIndex) {
    let evidence =
        format!("the committed entries of this node and of {peer} differ at or before {index}");
    node.stop_for_loss("committed entries never change", &evidence);
}
