//! How an older copy of a storage is found by what it holds, and how it becomes a voter again.
//!
//! 1. A node remembers the last position that each peer has acknowledged to it, and names that
//!    position on each new link. A leader acknowledges nothing, so it announces what it has stored.
//! 2. A node that lacks this position, or a start that a peer has met, is an *older copy*. It
//!    stores that fact, and neither votes nor acknowledges entries.
//! 3. The other voters elect a leader after they have heard of the copy. The votes and entries that
//!    the copy has forgotten belong to earlier terms, and this leader has all that were committed.
//!    Nodes pass the news on before they vote, and a candidate that hears it gives up, because it
//!    may count a forgotten vote (Michael et al., *Recovering Shared Objects Without Stable
//!    Storage*: crash vectors). Unlike there, a voter forgets the news when it restarts.
//! 4. That leader *invites* the copy, which then hears no other node.
//! 5. The copy votes again once it has committed the log that the leader had at the invitation.
//!
//! A copy may vote before it meets a peer that knows better. Nodes therefore compare their last
//! committed entries with each new link, term and start, and the first entries of recent terms.

mod comparison;
mod message;
mod sample;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;
use core::mem::{replace, take};
use core::time::Duration;

use bytes::Bytes;

use super::ReplicaNode;
use crate::codec::{Decode, Encode};
use crate::machine::{Instant, LogIndex, NodeId};
use crate::replicated_log::{LogPosition, Stamp};
use crate::replication::identity::RENEWAL;
use crate::replication::{Identified as _, IdentityEvent, LocalLog, StorageRule, StorageStart};
use comparison::{compare_samples, compare_standings, remember_first_entry};
use message::Holding;
pub use message::Standing;
use sample::Sample;

/// The most nodes that are recorded as former copies.
const MAX_COPIES: usize = 256;

/// The knowledge of a replica for these rules. None of it is durable.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Standings {
    peers: Vec<Peer>,
    /// The position of this node before its first link, or when it had caught up.
    began: Option<LogPosition>,
    /// Whether this node has taken part in an election since then.
    has_voted: bool,
    /// The request of this node, while it is an older copy.
    request: Option<u64>,
    /// The leader that has invited this node, and the entry that this node must commit.
    invitation: Option<(NodeId, LogIndex)>,
    /// The latest start in which each member was an older copy.
    copies: BTreeMap<NodeId, u64>,
    /// Whether the next review tells all peers, and whether it ends the role of this node.
    has_news: bool,
    must_withdraw: bool,
    /// The term, the leader and the commit index at the last flush.
    term: Stamp,
    leader: Option<NodeId>,
    commit: LogIndex,
    /// The durable index that this node has last announced, and the earliest time of the next review.
    announced: LogIndex,
    due: Instant,
    /// When this node has first stored an entry since it recorded a start.
    stored_at: Option<Instant>,
    /// The first committed entries of recent terms, the latest first, and the index of the next one.
    firsts: Vec<Sample>,
    next_first: Option<LogIndex>,
    /// The standings that are not compared yet. One may overtake the introduction of its sender.
    uncompared: BTreeMap<NodeId, Standing>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Peer {
    node: NodeId,
    /// The start that has the current link.
    life: Option<u64>,
    acknowledged: Option<Holding>,
    /// Its request, and the term that this node had promised when the request arrived.
    request: Option<(u64, Stamp)>,
    /// Its committed entry, until this node has committed that index, too.
    sample: Option<Sample>,
    /// Its entry that differs, until it is told. It may have compacted the entry by then.
    differs: Option<LogIndex>,
}

impl Standings {
    /// Returns whether this older copy takes the messages of `from`. A leader of an earlier release
    /// invites no node, and a learner may follow it anyway.
    pub(super) fn hears(&self, from: NodeId, votes: bool) -> bool {
        let is_earlier = |peer: &Peer| peer.node == from && peer.acknowledged.is_none();
        self.inviter() == Some(from) || !votes && self.peers.iter().any(is_earlier)
    }

    fn inviter(&self) -> Option<NodeId> {
        self.invitation.map(|(leader, _)| leader)
    }

    #[inline]
    fn peer(&mut self, node: NodeId) -> Option<&mut Peer> {
        self.peers.iter_mut().find(|peer| peer.node == node)
    }

    /// Records whether `from` invites this node. A repetition does not move the goal.
    fn set_invitation(&mut self, from: NodeId, through: Option<LogIndex>) {
        if through.is_some() != (self.inviter() == Some(from)) {
            self.invitation = through.map(|through| (from, through));
            self.must_withdraw = true;
        }
    }
}

/// A change of the role that the protocol must make, with its reason.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub enum RoleDemand {
    /// The node gives up its role and its leader.
    Withdraw(&'static str),
    /// The leader ends its term, and may win the next one.
    Reelect(&'static str),
}

/// A node that exchanges [`Standing`]s. A log implements the methods without a body, and calls
/// those with one.
#[doc(hidden)]
pub trait StandingNode: ReplicaNode {
    /// Returns the latest term that this node has promised.
    fn promised_term(&self) -> Stamp;

    /// Returns the proposal with [`Standing::TICKET`] and these commands.
    fn standing_message(&self, commands: Vec<Bytes>) -> Self::Message;

    /// Returns the leader that has invited this older copy.
    fn inviter(&self) -> Option<NodeId> {
        self.replica().standings.inviter()
    }

    /// Handles a new incarnation or the loss of the link to a peer, also for the identity.
    fn standing_relinked(&mut self, peer: NodeId, up: bool) {
        self.identity_relinked(peer, up);
        if self.identity().is_silent() {
            return;
        }

        let (position, linked) = (position(self), self.linked());
        let replica = self.replica_mut();
        let (standings, identity) = (&mut replica.standings, &replica.identity);
        standings.began.get_or_insert(position);
        standings.set_invitation(peer, None);
        standings.uncompared.remove(&peer);
        match standings.peer(peer) {
            Some(known) => known.life = None,
            None => standings.peers.push(Peer {
                node: peer,
                ..Peer::default()
            }),
        }
        let is_needed = |node| linked.contains(&node) || identity.storage_of(node).is_some();
        standings.peers.retain(|known| is_needed(known.node));

        let sample = Sample::of(&replica.log, replica.pipeline.commit());
        send(self, peer, sample);
    }

    /// Records that `from` has promised this leader's term, and has stored the log up to `index`.
    #[inline]
    fn note_acknowledged(&mut self, from: NodeId, index: LogIndex) {
        let stamp = self.promised_term();
        if let Some(peer) = self.replica_mut().standings.peer(from) {
            peer.acknowledge(LogPosition { stamp, index });
        }
    }

    /// Handles the standing of a peer. The protocol must [review](Self::review_standing) next.
    #[cold]
    fn on_standing(&mut self, from: NodeId, commands: &[Bytes]) {
        // A later release may add fields at the end.
        let said = commands
            .first()
            .and_then(|it| Standing::decode(&mut it.clone()).ok());
        let Some(said) = said.filter(|_| !self.identity().is_silent()) else {
            return self.replica_mut().drop_message();
        };

        let own = said.receiver;
        if let Some(own) = own.filter(|own| own.storage == self.replica().storage()) {
            judge_own_storage(self, from, own);
            let standings = &mut self.replica_mut().standings;
            let answers = |(request, _): &(u64, _)| Some(*request) == standings.request;
            let invitation = said.invitation.filter(answers);
            standings.set_invitation(from, invitation.map(|(_, through)| through));
            if said.invitation.is_some() && standings.request.is_none() {
                // The leader has missed that this node has caught up.
                send(self, from, None);
            }
        }

        let term = self.promised_term();
        let replica = self.replica_mut();
        let known = replica.identity.storage_of(from);
        let is_recognised = known.is_none_or(|known| known == said.sender.storage);
        let Some(peer) = replica.standings.peer(from).filter(|_| is_recognised) else {
            return;
        };
        peer.meet(said.sender);
        if said.request != peer.request.map(|(request, _)| request) {
            peer.request = said.request.map(|request| (request, term));
            replica.identity.replaced = said.request.map(|_| from);
        }
        learn_of_copies(self, &said.copies);

        // An earlier standing of this peer comes first.
        compare_standings(self);
        self.replica_mut()
            .standings
            .uncompared
            .entry(from)
            .or_insert(said);
        compare_standings(self);
    }

    /// Stops this node, because the cluster lacks an entry that it has committed.
    #[cold]
    fn stop_for_loss(&mut self, rule: &'static str, evidence: &str) {
        let evidence = format!(
            "{evidence}: voters have returned with older copies of their storages, or have run twice. This \
             node may have acknowledged writes that the cluster has lost. Move its data aside, and replace \
             it with an empty directory. If most voters stop, recover from one of them instead"
        );
        self.stop(rule, evidence);
    }

    /// Sends the standings that are due. The protocol calls this first in each flush, in every
    /// role. It needs no timer, because heartbeats cause flushes.
    #[inline]
    fn review_standing(&mut self, heartbeat: Duration) -> Option<RoleDemand> {
        let term = self.promised_term();
        let replica = self.replica_mut();
        let standings = &mut replica.standings;
        standings.began?;

        let is_due = replica.now >= standings.due
            || (term, replica.leader) != (standings.term, standings.leader)
            || standings.has_news
            || !standings.uncompared.is_empty()
            || standings
                .next_first
                .is_some_and(|it| it <= replica.pipeline.commit())
            || replica.identity.is_older_copy();
        let demand = is_due.then(|| review(self, heartbeat)).flatten();

        let replica = self.replica_mut();
        replica.standings.commit = replica.pipeline.commit();
        demand
    }
}

impl Peer {
    fn meet(&mut self, said: Holding) {
        self.life = Some(said.life);
        self.acknowledged
            .take_if(|known| known.storage != said.storage);
        self.acknowledged.get_or_insert(said);
        self.acknowledge(said.position);
    }

    #[inline]
    fn acknowledge(&mut self, position: LogPosition) {
        if let Some(known) = &mut self.acknowledged
            && position > known.position
            // Without its standing, the peer on this link may have another storage.
            && let Some(life) = self.life
        {
            known.position = position;
            known.life = life;
        }
    }
}

#[cold]
fn review(node: &mut impl StandingNode, heartbeat: Duration) -> Option<RoleDemand> {
    remember_first_entry(node);
    compare_standings(node);
    compare_samples(node);
    follow_own_storage(node);
    renew(node);

    let (term, leads) = (node.promised_term(), leads(node));
    let replica = node.replica_mut();
    let (standings, durable) = (&mut replica.standings, replica.log.durable());
    let has_news = take(&mut standings.has_news);
    let is_new_term = replace(&mut standings.term, term) != term;
    let is_new_leader = replace(&mut standings.leader, replica.leader) != replica.leader;
    let is_later = standings.began.is_some_and(|it| it.stamp < term);
    standings.has_voted |= is_new_term && is_later && (leads || replica.leader.is_none());

    if has_news || is_new_term || is_new_leader || replica.now >= standings.due {
        standings.due = replica.now + heartbeat;
        let has_stored = replace(&mut standings.announced, durable) != durable;
        // From before this flush, in which the node may have taken over entries of the new term.
        let sample = (has_news || is_new_term)
            .then(|| Sample::of(&replica.log, standings.commit))
            .flatten();

        let tells_all =
            has_news || is_new_term || standings.request.is_some() || leads && has_stored;
        let is_told =
            |peer: &&Peer| tells_all || (leads || is_new_leader) && peer.request.is_some();
        let peers = standings.peers.iter().filter(is_told);
        for peer in Vec::from_iter(peers.map(|peer| peer.node)) {
            send(node, peer, sample);
        }
    }

    let why = "a member has returned with an earlier state of its storage";
    if take(&mut node.replica_mut().standings.must_withdraw) {
        return Some(RoleDemand::Withdraw(why));
    }
    (leads && needs_election(node)).then_some(RoleDemand::Reelect(why))
}

/// Records another start after this node has stored entries, so that each copy without them lacks it.
fn renew(node: &mut impl StandingNode) {
    let replica = node.replica_mut();
    let (standings, now) = (&mut replica.standings, replica.now);
    if replica.log.durable() > standings.announced {
        standings.stored_at.get_or_insert(now);
    }

    // A start costs every member a write, which must delay neither an election nor a slow disk much.
    let pause = RENEWAL + 5 * replica.disk.allow(Duration::ZERO);
    let has_time = replica.leader.is_some() && !replica.disk.hangs(now, RENEWAL / 4);
    if has_time
        && standings
            .stored_at
            .take_if(|at| *at + pause <= now)
            .is_some()
    {
        // Followers of a clone and of its original keep their link and their term, and must compare anyway.
        standings.has_news = true;
        node.renew_start(now);
    }
}

/// Begins or ends the request of an older copy.
fn follow_own_storage(node: &mut impl StandingNode) {
    let position = position(node);
    let replica = node.replica_mut();
    let standings = &mut replica.standings;
    let start = replica.identity.stored().starts.latest();
    if replica.identity.is_older_copy() {
        // A second return of one copy repeats its numbers, and must be news anyway.
        let known = standings.copies.entry(replica.id).or_default();
        if standings.request.is_none() || *known < start.number {
            *known = start.number.max(known.saturating_add(1));
            standings.has_news = true;
        }
    }
    if replica.identity.is_older_copy() && standings.request.is_none() {
        standings.request = Some(start.token);
        standings.must_withdraw = true;
        if standings.has_voted {
            node.report(IdentityEvent::NoticedLate);
        }
        return node.report(IdentityEvent::Abstains);
    }

    // A learner without an invitation keeps its mark: it may have been promoted since the copy.
    let has_caught_up = standings.invitation.is_some_and(|(leader, through)| {
        replica.leader == Some(leader) && replica.pipeline.commit() >= through
    });
    if has_caught_up {
        standings.request = None;
        standings.invitation = None;
        standings.began = Some(position);
        standings.has_voted = false;
        standings.has_news = true;
        replica.identity.become_whole();
        // This record follows the entries, and every later vote waits for it.
        node.write_state();
        node.report(IdentityEvent::CaughtUp);
        node.agree_on_cluster();
    }
}

/// Records the members that a peer knows to have been older copies.
fn learn_of_copies(node: &mut impl StandingNode, copies: &[(NodeId, u64)]) {
    let replica = node.replica_mut();
    let standings = &mut replica.standings;
    for &(copy, start) in copies {
        // Also of nodes that this one does not know as members: its configuration may be outdated.
        let has_room = standings.copies.len() < MAX_COPIES;
        if standings
            .copies
            .get(&copy)
            .map_or(has_room, |known| *known < start)
        {
            standings.copies.insert(copy, start);
            standings.has_news = true;
            standings.must_withdraw |= replica.leader.is_none();
        }
    }
}

/// Returns whether a copy waits for a later term, and the other voters can elect a leader.
fn needs_election(node: &impl StandingNode) -> bool {
    let replica = node.replica();
    let peers = replica.standings.peers.iter();
    let linked = peers.filter(|peer| replica.identity.has_accepted(peer.node));
    if !linked.clone().any(|peer| awaits_election(node, peer)) {
        return false;
    }

    let whole = linked.filter(|peer| peer.request.is_none());
    let whole = Vec::from_iter(whole.map(|peer| peer.node).chain([replica.id()]));
    node.can_elect(&whole) && node.can_hold(&whole)
}

/// Returns whether the term of this node may rest on promises that `peer` has forgotten.
fn awaits_election(node: &impl StandingNode, peer: &Peer) -> bool {
    let is_current = |(_, term)| term >= node.promised_term();
    node.storage_rule(peer.node) == StorageRule::Keep && peer.request.is_some_and(is_current)
}

/// Makes this node an older copy if it lacks what it has acknowledged to `witness`.
fn judge_own_storage(node: &mut impl StandingNode, witness: NodeId, acknowledged: Holding) {
    let held = if acknowledged.life == node.identity().life() {
        // A virtual machine can go back in time with its memory.
        position(node)
    } else {
        // A later term that this start has promised does not excuse the loss.
        node.replica().standings.began.unwrap_or_default()
    };
    if held < acknowledged.position && !node.identity().is_older_copy() {
        node.on_older_copy(witness, StorageStart::default());
    }
}

fn send(node: &mut impl StandingNode, to: NodeId, sample: Option<Sample>) {
    let (replica, leads) = (node.replica(), leads(node));
    let standings = &replica.standings;
    let Some(peer) = standings.peers.iter().find(|peer| peer.node == to) else {
        return;
    };

    let (stamp, index) = (node.promised_term(), replica.log.durable());
    // The promise is durable if an entry of its term is.
    let has_stored = leads && replica.log.stamp_at(index) >= Some(stamp);
    let stored = has_stored.then_some(LogPosition { stamp, index });

    let invites = leads
        && node.storage_rule(to) != StorageRule::Ignore
        && replica.identity.has_accepted(to)
        && !awaits_election(node, peer);
    let request = peer.request.filter(|_| invites);

    let standing = Standing {
        sender: Holding {
            storage: replica.storage(),
            life: replica.identity.life(),
            position: stored.unwrap_or_default(),
        },
        receiver: peer.acknowledged,
        sample,
        last: peer
            .life
            .is_none()
            .then(|| Sample::of(&replica.log, index))
            .flatten(),
        differs: peer.differs,
        firsts: sample.map_or_else(Vec::new, |_| standings.firsts.clone()),
        request: standings.request,
        copies: Vec::from_iter(standings.copies.clone()),
        invitation: request.map(|(request, _)| (request, replica.log.last())),
    };
    let message = node.standing_message(alloc::vec![standing.to_bytes()]);
    // Safe before any write: the message names only what is durable or committed.
    node.replica_mut().send_now(to, message);
}

fn leads(node: &impl StandingNode) -> bool {
    node.replica().leader == Some(node.replica().id())
}

fn position(node: &impl StandingNode) -> LogPosition {
    LogPosition {
        stamp: node.promised_term(),
        index: node.replica().log.last(),
    }
}
