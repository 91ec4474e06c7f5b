//! What nodes tell each other about the contents of their storages.
//!
//! A node remembers the last position that each peer has acknowledged to it, and names that
//! position on each new link. A leader acknowledges nothing, so it announces what it has stored.
//!
//! | file | has |
//! |---|---|
//! | `recovery` | how a node that lacks what it has acknowledged abstains, and becomes a voter again |
//! | `restart` | how a voter whose copy is too recent for that avoids an election without its entries |
//! | `comparison` | how nodes find that their committed entries differ, and which of them stops |
//! | `free_slot` | how nodes of Paxos find that without an entry to compare |

mod comparison;
mod free_slot;
mod message;
mod recovery;
mod restart;
mod sample;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;
use core::mem::{replace, take};
use core::time::Duration;

use bytes::Bytes;

use super::{Members as _, ReplicaNode};
use crate::codec::{Decode, Encode};
use crate::machine::{Instant, LogIndex, NodeId, StorageId, Wake};
use crate::replicated_log::{LogPosition, Stamp};
use crate::replication::identity::{RENEWAL, announce};
use crate::replication::{Identified as _, LocalLog};
use comparison::{
    compare_samples, compare_standings, known_commit, record_commit, remember_first_entry,
};
use free_slot::FreeSlot;
use message::Holding;
pub use message::Standing;
use recovery::{Recovery, Request};
use restart::Restart;
use sample::Sample;

/// The number of terms whose first entries a node remembers.
const TERMS: usize = 8;

/// The knowledge of a replica for these rules. None of it is durable.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(in crate::replication) struct Standings {
    peers: Vec<Peer>,
    pub(in crate::replication) recovery: Recovery,
    restart: Restart,
    /// Whether the next review tells all peers.
    has_news: bool,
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
    /// The chosen free slots of recent ballots, and that of this node's ballot until it is chosen.
    free_slots: Vec<FreeSlot>,
    next_free: Option<FreeSlot>,
    /// The standings that are not compared yet. One may overtake the introduction of its sender.
    uncompared: BTreeMap<NodeId, Standing>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Peer {
    node: NodeId,
    /// The start that has the current link.
    life: Option<u64>,
    acknowledged: Option<Holding>,
    /// Its request on this link, while it is an older copy.
    request: Option<Request>,
    /// The end of its log and whether it leads, as far as its standings on this link show.
    last: Option<LogPosition>,
    leads: bool,
    /// When it has last told that end.
    reported_at: Instant,
    /// Its committed entry, until this node has committed that index, too.
    sample: Option<Sample>,
    /// The last entry that it has said to have committed, and whether it has proved that it leads.
    commit: LogIndex,
    has_quorum: bool,
    /// The first entry in which it is known to differ, on this link.
    differs: Option<LogIndex>,
}

impl Standings {
    #[inline]
    fn peer(&mut self, node: NodeId) -> Option<&mut Peer> {
        self.peers.iter_mut().find(|peer| peer.node == node)
    }
}

/// A change of the role that the protocol must make, with its reason.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub enum RoleDemand {
    /// The node gives up its role and its leader.
    Withdraw(&'static str),
    /// A leader ends its term, and may win the next one. A candidate gives up its votes.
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

    /// Returns a time in which a voter that can lead wins an election, with several attempts.
    fn election_patience(&self) -> Duration;

    /// Returns the number of the current configuration on Paxos, whose ballots begin again in each
    /// configuration.
    fn ballot_epoch(&self) -> Option<u64> {
        None
    }

    /// Returns whether a message counts that `from` has sent from `storage`. If this node knows another storage for the
    /// peer, it drops the message and answers with `stranger`. A message of that kind gets no answer: two nodes that do
    /// not recognise each other would exchange them without end. A node that
    /// [`abstains`](crate::replication::Identified::abstains) hears only the leader that has invited it, and the kinds that get no answer.
    ///
    /// Two quorums protect an entry only if their common node remembers it (Raft §5.4.1). Suppose
    /// that A and B commit an entry while C is down, and B returns with an empty disk. If C counted
    /// the vote of B, it would lead without that entry. So the protocol calls this before it acts
    /// on the term of a message (`a_node_that_lost_its_disk_is_recognised_and_stops`).
    #[inline(always)]
    fn admits(
        &mut self,
        from: NodeId,
        storage: StorageId,
        stranger: impl FnOnce(&Self, StorageId) -> Option<Self::Message>,
    ) -> bool {
        let has_had_leader = self.replica().standings.restart.has_had_leader;
        has_had_leader && self.identity().is_established(from, storage)
            || admits_new(self, from, storage, stranger)
    }

    /// Returns the leader that has invited this older copy.
    fn inviter(&self) -> Option<NodeId> {
        self.replica().standings.recovery.inviter()
    }

    /// Returns the number of a check that this leader must pass to
    /// [`ReadRounds::add_check`](crate::replication::ReadRounds::add_check).
    #[inline]
    fn take_check(&mut self) -> Option<u64> {
        self.replica_mut().standings.recovery.check_due.take()
    }

    /// Returns when a node without heartbeats must [review](Self::review_standing) its standing.
    fn renewal(&self) -> Option<Wake> {
        let replica = self.replica();
        let is_idle = replica.leader.is_some() && replica.outbox.is_settled();
        renewal_time(self).filter(|_| is_idle).map(|at| Wake {
            at: at.max(replica.standings.due),
            why: "the record of another start",
        })
    }

    /// Implements [`ReplicatedLog::abstain`](crate::ReplicatedLog::abstain).
    fn distrust_storage(&mut self) {
        let replica = self.replica_mut();
        let is_first_start = replica.identity.stored().starts.latest().number <= 1;
        let is_new = is_first_start && replica.log.last() == LogIndex::START;
        // No peer could invite a node that is alone, or that sends no standings.
        // Its peers show that a node was not, even if the cut has removed their configuration.
        let is_alone = replica.configs.current().voters() == [replica.id]
            && replica.identity.known().is_empty();
        if !is_new && !is_alone && !replica.identity.is_silent() {
            replica.identity.mark_as_older(0);
            announce(self);
        }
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
        standings.recovery.began.get_or_insert(position);
        standings.recovery.set_invitation(peer, None);
        standings.uncompared.remove(&peer);
        match standings.peer(peer) {
            Some(known) => {
                *known = Peer {
                    node: peer,
                    acknowledged: known.acknowledged,
                    sample: known.sample,
                    ..Peer::default()
                }
            }
            None => standings.peers.push(Peer {
                node: peer,
                ..Peer::default()
            }),
        }
        let is_needed = |node| linked.contains(&node) || identity.storage_of(node).is_some();
        standings.peers.retain(|known| is_needed(known.node));

        let sample = Sample::of(&self.replica().log, known_commit(self));
        send(self, peer, sample);
    }

    /// Records that `from` has durably promised this node's term, and has stored the log up to `index`.
    ///
    /// A start reveals only a copy that is older than that start. Suppose that B acknowledges an
    /// entry, and returns at once with a copy from just before it. B has every start that its peers
    /// know. But this node names the acknowledged position on the new link, so B finds that it
    /// lacks the entry, and abstains (`a_copy_that_lacks_one_entry_does_not_count`).
    #[inline]
    fn note_acknowledged(&mut self, from: NodeId, index: LogIndex) {
        let stamp = self.promised_term();
        if let Some(peer) = self.replica_mut().standings.peer(from) {
            peer.acknowledge(LogPosition { stamp, index });
        }
    }

    /// Handles the standing of a peer. The protocol must [review](Self::review_standing) next.
    ///
    /// The review cannot wait for the next flush. The standing may have the news of an older copy,
    /// and the next message may be the last vote that a candidate needs. The candidate must give up
    /// first, because it may have counted a vote that the copy has forgotten.
    #[cold]
    fn on_standing(&mut self, from: NodeId, commands: &[Bytes]) {
        // A later release may add fields at the end.
        let said = commands
            .first()
            .and_then(|it| Standing::decode(&mut it.clone()).ok());
        let Some(said) = said.filter(|_| !self.identity().is_silent()) else {
            return self.replica_mut().drop_message();
        };

        recovery::on_own_standing(self, from, &said);

        let replica = self.replica_mut();
        let known = replica.identity.storage_of(from);
        let is_recognised = known.is_none_or(|known| known == said.sender.storage);
        let Some(peer) = replica.standings.peer(from).filter(|_| is_recognised) else {
            return;
        };
        peer.meet(said.sender);
        recovery::on_other_standings(self, from, &said);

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
        let commit = known_commit(self);
        let evidence = format!(
            "{evidence}: voters have returned with older copies of their storages, or have run twice. This \
             node keeps its entries up to {commit}, which may be acknowledged writes that the cluster has \
             lost. Move its data aside, and replace it with an empty directory. If most voters stop, \
             recover from one of them instead"
        );
        self.stop(rule, evidence);
    }

    /// Sends the standings that are due. The protocol calls this first in each flush, in every
    /// role. It needs no timer, because heartbeats cause flushes.
    ///
    /// Returns the change of the role that an older copy requires, which may be this node or a
    /// peer. Only the protocol can change its role, and it must do so before it handles another
    /// message or sends anything for the old role.
    #[inline]
    fn review_standing(&mut self, heartbeat: Duration) -> Option<RoleDemand> {
        let term = self.promised_term();
        let replica = self.replica_mut();
        let standings = &mut replica.standings;
        // Before its first link, a node has no peer to tell or to compare with.
        standings.recovery.began?;

        let is_due = replica.now >= standings.due
            || (term, replica.leader) != (standings.term, standings.leader)
            || standings.has_news
            || standings.recovery.has_work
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
    recovery::follow_own_storage(node);
    recovery::check_for_copies(node);
    renew(node);
    let reports_log = restart::review(node);

    let (term, leads) = (node.promised_term(), leads(node));
    let replica = node.replica_mut();
    let (standings, durable) = (&mut replica.standings, replica.log.durable());
    let has_news = take(&mut standings.has_news) || reports_log;
    let is_new_term = replace(&mut standings.term, term) != term;
    let is_new_leader = replace(&mut standings.leader, replica.leader) != replica.leader;
    if is_new_term && (leads || replica.leader.is_none()) {
        standings.recovery.note_election(term);
    }

    if has_news || is_new_term || is_new_leader || replica.now >= standings.due {
        standings.due = replica.now + heartbeat;
        let has_stored = replace(&mut standings.announced, durable) != durable;
        // From before this flush, in which the node may have taken over entries of the new term.
        let commit = standings
            .commit
            .max(replica.identity.stored().commit(replica.id));
        // A copy repeats its sample, because peers compare none until they have accepted its mark.
        let is_compared = has_news || is_new_term || standings.recovery.request.is_some();
        let sample = is_compared
            .then(|| Sample::of(&replica.log, commit))
            .flatten();

        let tells_all = is_compared || leads && has_stored;
        let awaits_leader = |peer: &Peer| peer.request.is_some() || peer.differs.is_some();
        let is_told = |peer: &&Peer| tells_all || (leads || is_new_leader) && awaits_leader(peer);
        let peers = standings.peers.iter().filter(is_told);
        for peer in Vec::from_iter(peers.map(|peer| peer.node)) {
            send(node, peer, sample);
        }
    }

    recovery::take_demand(node)
}

/// Records another start after this node has stored entries, so that each copy without them lacks it.
///
/// Peers forget the acknowledgements when they restart, but they store the starts. Without new
/// starts, a restart of all nodes would hide every copy that was made while the node ran
/// (`young_copies_are_noticed_after_a_restart_of_all_nodes`).
fn renew(node: &mut impl StandingNode) {
    let replica = node.replica_mut();
    let (standings, now) = (&mut replica.standings, replica.now);
    if replica.log.durable() > standings.announced {
        standings.stored_at.get_or_insert(now);
    }

    let has_time = replica.leader.is_some() && !replica.disk.hangs(now, RENEWAL / 4);
    if has_time && renewal_time(node).is_some_and(|at| at <= now) {
        record_commit(node);
        let standings = &mut node.replica_mut().standings;
        standings.stored_at = None;
        // Followers of a clone and of its original keep their link and their term, and must compare anyway.
        standings.has_news = true;
        node.renew_start(now);
    }
}

/// Implements [`StandingNode::admits`] for a peer whose storage is not established, and for a node
/// that has just started.
#[inline(never)]
fn admits_new<T: StandingNode>(
    node: &mut T,
    from: NodeId,
    storage: StorageId,
    stranger: impl FnOnce(&T, StorageId) -> Option<T::Message>,
) -> bool {
    let Err(known) = node.is_recognised(from, storage) else {
        let is_heard = node.replica().standings.recovery.inviter() == Some(from);
        let takes_part = !node.abstains() && !restart::defers(node, from);
        let counts = takes_part || is_heard || stranger(node, storage).is_none();
        if !counts {
            node.replica_mut().drop_message();
        }
        return counts;
    };
    if let Some(answer) = known.and_then(|known| stranger(node, known)) {
        // Safe before any write: the answer repeats a storage id that the peer has announced
        // itself.
        node.replica_mut().send_now(from, answer);
    }
    node.replica_mut().drop_message();
    false
}

fn renewal_time(node: &impl StandingNode) -> Option<Instant> {
    let replica = node.replica();
    // A start costs every member a write, which must delay neither an election nor a slow disk much.
    let pause = RENEWAL + 5 * replica.disk.allow(Duration::ZERO);
    replica.standings.stored_at.map(|at| at + pause)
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

    let standing = Standing {
        sender: Holding {
            storage: replica.storage(),
            life: replica.identity.life(),
            position: stored.unwrap_or_default(),
        },
        receiver: peer.acknowledged,
        sample,
        last: (peer.life.is_none() || replica.leader.is_none())
            .then(|| Sample::last_of(&replica.log))
            .flatten(),
        // A copy may have compacted the entries, and must still learn that its witness is too late.
        differs: peer.differs.filter(|_| leads || peer.request.is_some()),
        firsts: sample.map_or_else(Vec::new, |_| standings.firsts.clone()),
        free_slots: (sample.is_some() && !standings.free_slots.is_empty())
            .then(|| standings.free_slots.clone()),
        request: standings
            .recovery
            .request
            .or_else(|| peer.differs.map(|_| replica.identity.life())),
        copies: standings.recovery.news(),
        invitation: recovery::invitation(node, peer),
    };
    let message = node.standing_message(alloc::vec![standing.to_bytes()]);
    // Safe before any write: the message names only what is durable or committed, except for the
    // last vote on Paxos, by which a peer only chooses whom it hears.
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
