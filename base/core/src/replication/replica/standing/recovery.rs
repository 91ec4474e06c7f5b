//! How a node that may have lost what it has acknowledged becomes a voter again.
//!
//! 1. A node is an *older copy* if it lacks a position or a start that a peer knows, or if its
//!    storage reports a loss. It stores that fact, hears no protocol, and sends a *request*.
//! 2. A leader that has the request tells all peers the *news* of the copy. Nodes pass the news on
//!    before they vote, and a candidate that hears it gives up, because it may count a forgotten
//!    vote (Michael et al., *Recovering Shared Objects Without Stable Storage*: crash vectors).
//!    Unlike there, a voter forgets the news when it restarts.
//! 3. The other voters elect a leader again. The votes and entries that the copy has forgotten
//!    belong to earlier terms, and this leader has all that were committed.
//! 4. That leader *checks* its term as it does for a linearizable read (Liskov and Cowling,
//!    *Viewstamped Replication Revisited*, §4.3). Then it *invites* the copy, which hears it alone.
//! 5. The copy votes again once it has committed the log that the leader had at the invitation.
//!
//! One exception: the node has a leader already, and its witness returns so late that this quorum has
//! replaced the lost entries. The node then votes again at once, and both report the difference.
//!
//! The news stays the same when the copy restarts, and there is none without a leader. So a restore
//! costs one election, and disturbs no other.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::mem::take;

use super::{Holding, Peer, RoleDemand, Standing, StandingNode, leads, position, send};
use crate::machine::{LogIndex, NodeId};
use crate::replicated_log::{LogPosition, Stamp};
use crate::replication::{
    Identified as _, IdentityEvent, LocalLog as _, StorageRule, StorageStart,
};

/// The most nodes that are recorded as former copies.
const MAX_COPIES: usize = 256;

/// The recovery of this node, and its part in that of others.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(in crate::replication) struct Recovery {
    /// The position of this node before its first link, or when it had caught up.
    pub(super) began: Option<LogPosition>,
    /// Whether this node has taken part in an election since then.
    has_voted: bool,
    /// The request of this node, while it is an older copy.
    pub(super) request: Option<u64>,
    /// Whether this node had a leader when it learned that it is a copy.
    was_led: bool,
    /// The peers that know of lost writes, which the quorum of this node has already replaced.
    late_witnesses: Vec<NodeId>,
    /// The leader that has invited this node, and the entry that this node must commit.
    invitation: Option<(NodeId, LogIndex)>,
    /// The news: a number for each member that rises whenever it returns as an older copy, and the
    /// term in which this node has heard that number.
    copies: BTreeMap<NodeId, (u64, Stamp)>,
    /// The last check that this node has begun, one that its protocol has yet to take, and the last
    /// one that a quorum has confirmed.
    checks: u64,
    pub(super) check_due: Option<u64>,
    confirmed: u64,
    /// Whether the next flush needs a review.
    pub(super) has_work: bool,
    must_withdraw: bool,
    must_reelect: bool,
}

/// The request of a peer for an invitation.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Request {
    token: u64,
    /// The number that the peer proposes for the news. A peer that only differs may have none.
    news: Option<u64>,
    /// The term in which this node has begun a check for the request, and that check.
    check: Option<(Stamp, u64)>,
}

impl Recovery {
    /// Returns the only node whose protocol this older copy hears.
    pub(in crate::replication) fn inviter(&self) -> Option<NodeId> {
        self.invitation.map(|(leader, _)| leader)
    }

    /// Records that a quorum has answered after this check began.
    pub(in crate::replication) const fn confirm(&mut self, check: u64) {
        self.confirmed = check;
        self.has_work = true;
    }

    /// Records whether `from` invites this node. A repetition does not move the goal.
    pub(super) fn set_invitation(&mut self, from: NodeId, through: Option<LogIndex>) {
        if through.is_some() != (self.inviter() == Some(from)) {
            self.invitation = through.map(|through| (from, through));
            self.must_withdraw = true;
        }
    }

    /// Returns the news for a peer.
    pub(super) fn news(&self) -> Vec<(NodeId, u64)> {
        Vec::from_iter(self.copies.iter().map(|(copy, it)| (*copy, it.0)))
    }

    /// Records a number of a copy, and returns whether it is new.
    fn hear(&mut self, copy: NodeId, number: u64, term: Stamp) -> bool {
        // Also of nodes that this one does not know as members: its configuration may be outdated.
        let has_room = self.copies.len() < MAX_COPIES;
        let is_new = self.copies.get(&copy).map_or(has_room, |it| it.0 < number);
        if is_new {
            self.copies.insert(copy, (number, term));
        }
        is_new
    }

    /// Records that this node has entered a term whose leader is not another node.
    pub(super) fn note_election(&mut self, term: Stamp) {
        self.has_voted |= self.began.is_some_and(|it| it.stamp < term);
    }
}

/// Handles what a peer says about the storage of this node.
pub(super) fn on_own_standing(node: &mut impl StandingNode, from: NodeId, said: &Standing) {
    let is_own = |it: &Holding| it.storage == node.replica().storage();
    let Some(own) = said.receiver.filter(is_own) else {
        return;
    };
    judge_own_storage(node, from, own);

    let recovery = &mut node.replica_mut().standings.recovery;
    let answers = |(request, _): &(u64, _)| Some(*request) == recovery.request;
    let invitation = said.invitation.filter(answers);
    recovery.set_invitation(from, invitation.map(|(_, through)| through));
    let is_whole = recovery.request.is_none();
    let peer = node.replica_mut().standings.peer(from);
    if said.invitation.is_some() && is_whole && peer.is_some_and(|it| it.differs.is_none()) {
        // The leader has missed that this node has caught up.
        send(node, from, None);
    }
}

/// Makes this node an older copy if it lacks what it has acknowledged to `witness`.
fn judge_own_storage(node: &mut impl StandingNode, witness: NodeId, acknowledged: Holding) {
    let recovery = &node.replica().standings.recovery;
    let lacks = if acknowledged.life == node.identity().life() {
        // A virtual machine can go back in time with its memory.
        position(node) < acknowledged.position
    } else {
        // A later term that this start has promised does not excuse the loss.
        recovery.began.unwrap_or_default() < acknowledged.position
            && !recovery.late_witnesses.contains(&witness)
    };
    if lacks && !node.identity().is_older_copy() {
        node.on_older_copy(witness, StorageStart::default());
    }
}

/// Handles the request of a peer, and the news that it passes on.
pub(super) fn on_other_standings(node: &mut impl StandingNode, from: NodeId, said: &Standing) {
    let term = node.promised_term();
    let replica = node.replica_mut();
    let mut own_news = None;
    for &(copy, news) in &said.copies {
        let recovery = &mut replica.standings.recovery;
        if copy == from {
            // Only a leader spreads this, or a copy could end one election after another.
            own_news = Some(news);
        } else if recovery.hear(copy, news, term) {
            recovery.must_reelect |= replica.leader.is_none();
            replica.standings.has_news = true;
        }
    }

    let Some(peer) = replica.standings.peer(from) else {
        return;
    };
    let request = said.request.map(|token| (token, own_news));
    if request != peer.request.map(|it| (it.token, it.news)) {
        peer.request = request.map(|(token, news)| Request {
            token,
            news,
            check: None,
        });
        // Without a leader, only this node can tell the copy that they differ.
        let differs = peer.differs.is_some();
        replica.standings.has_news |= differs;
        replica.identity.replaced = said.request.map(|_| from);
        replica.standings.recovery.has_work = true;
    }
}

/// Begins or ends the request of an older copy.
pub(super) fn follow_own_storage(node: &mut impl StandingNode) {
    if !node.identity().is_older_copy() {
        return;
    }
    let position = position(node);
    let replica = node.replica_mut();
    let standings = &mut replica.standings;
    let (recovery, stored) = (&mut standings.recovery, replica.identity.stored());
    standings.has_news |= recovery.hear(replica.id, stored.mark(), position.stamp);

    if recovery.request.is_none() {
        recovery.request = Some(stored.starts.latest().token);
        // A late witness has made this node give up its leader, and the next one may follow at once.
        recovery.was_led = standings.leader.is_some() || !recovery.late_witnesses.is_empty();
        recovery.must_withdraw = true;
        standings.has_news = true;
        if let Some(began) = recovery.began.filter(|_| recovery.has_voted) {
            node.report(IdentityEvent::NoticedLate);
            node.report(IdentityEvent::LogEnded(began.index));
        }
        return node.report(IdentityEvent::Abstains);
    }

    // A learner without an invitation keeps its mark: it may have been promoted since the copy.
    let has_caught_up = recovery.invitation.is_some_and(|(leader, through)| {
        replica.leader == Some(leader) && replica.pipeline.commit() >= through
    });
    // The quorum of this node has replaced the lost entries. To abstain would only stop it.
    let witness = replica.identity.accuser.filter(|_| recovery.was_led);
    let differs = |peer: &Peer| Some(peer.node) == witness && peer.differs.is_some();
    let is_too_late = standings.peers.iter().any(differs);
    if has_caught_up || is_too_late {
        recovery.request = None;
        recovery.invitation = None;
        recovery.began = Some(position);
        recovery.has_voted = false;
        let is_new = |it: &NodeId| is_too_late && !recovery.late_witnesses.contains(it);
        recovery.late_witnesses.extend(witness.filter(is_new));
        recovery.must_withdraw |= !has_caught_up;
        standings.has_news = true;
        replica.identity.become_whole();
        // This record follows the entries, and every later vote waits for it.
        node.write_state();
        if has_caught_up {
            node.report(IdentityEvent::CaughtUp);
        }
        node.agree_on_cluster();
    }
}

/// Spreads the news of the copies that wait for this leader, and begins an election or a check.
///
/// A leader must not invite a voter in the term in which it has heard the news. Otherwise:
///
/// 1. A leads term 5. B votes for C in term 6, and that vote is delayed.
/// 2. B returns with a copy from before its vote, and A invites it.
/// 3. A and B commit an entry in term 5.
/// 4. C receives the vote, and leads term 6 without that entry.
///
/// So the leader ends its term, if the other voters can elect a leader without the copies
/// (`an_older_copy_of_a_promoted_learner_catches_up_in_a_new_term`). The leader of the later term
/// checks that it still leads, and only then invites the copy.
pub(super) fn check_for_copies(node: &mut impl StandingNode) {
    let term = node.promised_term();
    let has_work = take(&mut node.replica_mut().standings.recovery.has_work);
    for place in 0..node.replica().standings.peers.len() {
        let peer = &node.replica().standings.peers[place];
        let (id, differs) = (peer.node, peer.differs.is_some());
        let Some(request) = peer.request.filter(|_| may_invite(node, peer)) else {
            continue;
        };
        let votes = node.storage_rule(id) == StorageRule::Keep;
        let can_elect = can_elect_without_copies(node);

        let standings = &mut node.replica_mut().standings;
        let recovery = &mut standings.recovery;
        let news = request.news.filter(|_| !differs);
        // Work includes a confirmed check, which invites at once.
        standings.has_news |= news.is_some_and(|it| recovery.hear(id, it, term)) || has_work;

        // This term may rest on promises that the copy has forgotten.
        let is_recent = recovery.copies.get(&id).is_none_or(|it| it.1 >= term);
        if votes && news.is_some() && is_recent {
            recovery.must_reelect |= can_elect;
        } else if request.check.is_none_or(|(began_in, _)| began_in != term) {
            recovery.checks += 1;
            recovery.check_due = Some(recovery.checks);
            let check = Some((term, recovery.checks));
            standings.peers[place].request = Some(Request { check, ..request });
        }
    }
}

fn can_elect_without_copies(node: &impl StandingNode) -> bool {
    let replica = node.replica();
    let is_whole =
        |peer: &&Peer| peer.request.is_none() && replica.identity.has_accepted(peer.node);
    let whole = replica.standings.peers.iter().filter(is_whole);
    let whole = Vec::from_iter(whole.map(|peer| peer.node).chain([replica.id()]));
    node.can_elect(&whole) && node.can_hold(&whole)
}

/// Returns the request of `peer` and the end of the log, if this node invites it.
pub(super) fn invitation(node: &impl StandingNode, peer: &Peer) -> Option<(u64, LogIndex)> {
    let replica = node.replica();
    let request = peer.request.filter(|_| may_invite(node, peer))?;
    let (term, check) = request.check?;
    let is_confirmed =
        term == node.promised_term() && check <= replica.standings.recovery.confirmed;
    // A quorum has confirmed this leader after the request arrived. So no later leader had
    // committed an entry by then, and this log has every committed entry that the copy has lost.
    // The token keeps an invitation from answering a later request.
    is_confirmed.then(|| (request.token, replica.log.last()))
}

fn may_invite(node: &impl StandingNode, peer: &Peer) -> bool {
    peer.request.is_some()
        && leads(node)
        && node.storage_rule(peer.node) != StorageRule::Ignore
        && node.identity().has_accepted(peer.node)
}

/// Returns the change of the role that the last inputs require.
pub(super) fn take_demand(node: &mut impl StandingNode) -> Option<RoleDemand> {
    let why = "a member has returned with an earlier state of its storage";
    let recovery = &mut node.replica_mut().standings.recovery;
    let reelection = take(&mut recovery.must_reelect).then_some(RoleDemand::Reelect(why));
    let withdrawal = take(&mut recovery.must_withdraw).then_some(RoleDemand::Withdraw(why));
    withdrawal.or(reelection)
}
