//! How nodes find that their committed entries differ, and which of them stops.
//!
//! A copy may vote before it meets a peer that knows better. Nodes therefore compare their last
//! committed entries with each new link, term and start, and the first entries of recent terms.
//!
//! Two nodes that differ report it and ignore each other. The entries do not show which side should
//! go on, so the quorums decide. Each node sends the other one a request, as an older copy does. Only
//! a leader with a quorum answers with an invitation. The invited node stops, unless it has another leader.
//! If a clone gives both sides a quorum, the leader with the higher id stops.

use alloc::format;

use super::free_slot::{self, FreeSlot};
use super::sample::Sample;
use super::{Peer, Standing, StandingNode, TERMS, leads, restart, send};
use crate::machine::{LogIndex, NodeId};
use crate::replication::identity::shun;
use crate::replication::{Identified as _, IdentityEvent, LocalLog as _, Recovery, StorageRule};

/// Remembers the first entry after this node has entered a term, once that entry is committed.
///
/// A leader that lacks committed entries overwrites them from there on. The cluster may have
/// compacted its log when a node with those entries returns.
pub(super) fn remember_first_entry(node: &mut impl StandingNode) {
    let own = node.replica().standings.next_free;
    free_slot::remember(node, own.as_slice());

    let (term, free) = (node.promised_term(), FreeSlot::of_new_leader(node));
    let replica = node.replica_mut();
    let standings = &mut replica.standings;
    let is_committed = |it: &mut LogIndex| *it <= replica.pipeline.commit();
    if let Some(index) = standings.next_first.take_if(is_committed) {
        standings
            .firsts
            .splice(..0, Sample::of(&replica.log, index));
        standings.firsts.truncate(TERMS);
        standings.next_free = None;
    }

    // A leader of Paxos has fetched entries since it entered its term.
    let begins_to_lead = replica.leader == Some(replica.id) && standings.leader != replica.leader;
    let free = free.filter(|_| begins_to_lead);
    if term != standings.term || free.is_some() {
        standings.next_first = Some(replica.log.last().next());
        standings.next_free = free;
    }
}

/// Compares the standings whose senders have introduced themselves as members of this cluster.
pub(super) fn compare_standings(node: &mut impl StandingNode) {
    for (from, said) in core::mem::take(&mut node.replica_mut().standings.uncompared) {
        let identity = node.identity();
        if !identity.is_introduced(from) {
            node.replica_mut().standings.uncompared.insert(from, said);
        } else if identity.has_accepted(from) && identity.is_of_same_cluster(from) {
            // Also for a stranger, which may have joined while this node was down.
            restart::note_log(node, from, &said);
            if node.storage_rule(from) != StorageRule::Ignore {
                compare_with(node, from, &said);
            }
        }
    }
}

fn compare_with(node: &mut impl StandingNode, from: NodeId, said: &Standing) {
    learn_commit(node, said);
    let commit = known_commit(node);
    let replica = node.replica_mut();
    let log = &replica.log;
    let Some(peer) = replica.standings.peer(from) else {
        return;
    };
    peer.has_quorum = said.invitation.is_some() && peer.differs.is_some();
    peer.commit = said
        .sample
        .iter()
        .fold(peer.commit, |it, sample| it.max(sample.position.index));

    let firsts = said.firsts.iter().rev().copied();
    let mut committed = firsts.filter(|it| it.position.index <= commit);
    let first = committed.find(|it| it.rival(log).is_some());
    peer.sample = first.or(said.sample).or(peer.sample);

    // If a term had two leaders, the protocol would accept even an entry that is not committed.
    let is_twin = |it: &Sample| it.position.index < commit && it.has_twin(log);
    let twin = said.last.filter(is_twin).map(|it| it.position.index);
    compare_samples(node);

    let free_slots = said.free_slots.as_deref().unwrap_or_default();
    free_slot::remember(node, free_slots);
    let missed = free_slot::first_missed(node, free_slots);
    if let Some(index) = said.differs.or(twin).or(missed) {
        note_difference(node, from, index);
        yield_to_leader(node);
    }
}

/// Lets an older copy, which hears no leader, learn which of its entries a peer has committed.
fn learn_commit<N: StandingNode>(node: &mut N, said: &Standing) {
    let commit = known_commit(node);
    let replica = node.replica_mut();
    let log = &replica.log;
    if replica.identity.is_older_copy()
        && N::Log::RECOVERY == Recovery::KeepsTerms
        && let Some(sample) = said.sample
        && (commit.next()..=log.durable()).contains(&sample.position.index)
        && sample.rival(log).is_none()
    {
        replica.identity.note_commit(sample.position.index);
        replica.standings.has_news = true;
    }
}

/// Compares the samples whose indexes this node has committed.
pub(super) fn compare_samples(node: &mut impl StandingNode) {
    let commit = known_commit(node);
    for place in 0..node.replica().standings.peers.len() {
        let replica = node.replica_mut();
        let peer = &mut replica.standings.peers[place];
        let (id, theirs) = (
            peer.node,
            peer.sample.take_if(|it| it.position.index <= commit),
        );
        if let Some(ours) = theirs.and_then(|it| it.rival(&replica.log)) {
            note_difference(node, id, ours.position.index);
        }
    }
    yield_to_leader(node);
}

/// Ignores a peer for as long as its link lasts, and shows it the entry that differs.
fn note_difference(node: &mut impl StandingNode, id: NodeId, from: LogIndex) {
    let replica = node.replica_mut();
    let is_new = |peer: &&mut Peer| peer.differs.is_none() && peer.life.is_some();
    let Some(peer) = replica.standings.peer(id).filter(is_new) else {
        return;
    };
    peer.differs = Some(from);
    let through = peer.commit.max(from);
    shun(&mut replica.identity, id);

    let sample = Sample::of(&replica.log, from);
    send(node, id, sample);
    node.report(IdentityEvent::Differs {
        peer: id,
        from,
        through,
    });
    record_commit(node);
    node.write_state();
}

/// Stops this node if it differs from a leader and has no other, once its commit index is durable.
fn yield_to_leader(node: &mut impl StandingNode) {
    let replica = node.replica();
    // A learner never gives up its last leader.
    let own = replica.leader.filter(|_| node.votes() || leads(node));
    let leaders = replica.standings.peers.iter().filter(|it| it.has_quorum);
    // With a clone, both sides can have a quorum. Then the leader with the lower id stays.
    let prevails = |peer: NodeId, own: NodeId| own == peer || own == replica.id && peer < own;
    let mut others = leaders.filter(|it| own.is_none_or(|own| prevails(it.node, own)));
    let rival = others.find_map(|it| Some((it.node, it.differs?)));

    if let Some((leader, from)) = rival.filter(|_| replica.outbox.is_settled()) {
        let evidence = format!(
            "the committed entries of this node and of {leader} differ at or before {from}"
        );
        node.stop_for_loss("committed entries never change", &evidence);
    }
}

/// Returns the last entry that this node knows to be committed, also from before its start.
pub(super) fn known_commit(node: &impl StandingNode) -> LogIndex {
    let replica = node.replica();
    replica
        .pipeline
        .commit()
        .max(replica.identity.stored().commit(replica.id))
}

/// Adds the commit index to the next write of the state.
pub(super) fn record_commit(node: &mut impl StandingNode) {
    let commit = known_commit(node).min(node.replica().log.durable());
    node.identity_mut().note_commit(commit);
}
