//! The node as a state machine: its inputs, and the transitions between its roles.

use alloc::vec::Vec;

use synod_core::machine::{
    ClusterKey, Envelope, Link, LinkId, LoadId, Output, OutputSink, Ticket, Wake, WriteId,
};
use synod_core::replicated_log::{LogCommand, LogLoad, LogLoaded, LogRecord, Restored};
// `Identified` provides `ask_founders` and `linked`. `ReplicaNode` provides `assign_storages`,
// `report_applied` and `write_state`. `StandingNode` provides `review_standing` and `standing_relinked`.
use synod_core::replication::{
    Identified as _, ReplicaMessage, ReplicaNode as _, RoleDemand, StandingNode as _, StoredState,
    drain_replica,
};
use synod_core::{Instant, Machine, NodeId, Rejected};

use crate::election::Recipients;
use crate::follower::{Follower, Stays};
use crate::leader::{Leader, check_epoch};
use crate::learner::Join;
use crate::looking::Looking;
use crate::message::{Content, Notification, PeerState, Vote};
use crate::node::{Node, Replica};
use crate::{Config, Event, Message, RestoreError, Session, ZabEvent};

mod dispatch;

/// A node of a ZAB ensemble, as a [`Machine`] and a [`ReplicatedLog`](synod_core::ReplicatedLog).
///
/// [`Zab::new`] starts a node from the contents of its storage. ZAB relies on ordered links: between two nodes,
/// messages must arrive in order, once and without a gap for as long as a link is up
/// ([`Transport`](synod_core::Transport)).
///
/// # Membership changes
///
/// A learner can become a voter only after it has connected to the leader, because the leader must
/// know the id of its storage. If a change removes the leader from the voters, an election follows.
///
/// # Leadership transfers
///
/// In a transfer, the leader nominates its successor, so no node waits for a time-out or an
/// election. Meanwhile, the leader refuses new proposals with `NoLeader`. A proposal that a
/// follower has forwarded is either committed or refused.
///
/// The successor must accept within half of `sync_limit`, which the leader extends for a slow disk.
/// Otherwise, for example if the successor's disk hangs, the leader reports
/// `ZabEvent::TransferAborted` and continues in its epoch. If the successor accepts and then hangs
/// or reaches no quorum, the other nodes wait for `sync_limit` and elect a new leader.
///
/// # Epochs
///
/// A leader numbers its entries within its epoch. When these numbers are used up, the same leader
/// continues in the next epoch without an election.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Zab {
    pub(crate) node: Node,
    pub(crate) role: Role,
    /// The round of the last election that this node took part in.
    round: u64,
    /// The number of leaders that this node has asked to follow.
    sessions: u64,
}

/// The role of a node, with the state that ends with it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Role {
    Looking(Looking),
    Following(Follower),
    Leading(Leader),
}

impl Zab {
    /// Starts a node from the contents of its storage. With an empty storage, the node founds the cluster that the
    /// configuration names, or waits until a leader adds it to one. Otherwise the stored configuration applies.
    ///
    /// # Errors
    ///
    /// [`RestoreError`] if the storage does not belong to this node. Nothing has been changed.
    pub fn new(config: Config, restored: Restored, now: Instant) -> Result<Self, RestoreError> {
        let stored = StoredState::read(config.replica.clone(), &restored)?;
        let hard = stored.protocol;
        let log = restored.read_log(stored.founding.clone())?;
        let founders = stored.founding.phases().cloned();
        let mut node = Node::new(config, &hard, founders, stored.start(log, &restored, now)?);
        if !node.replica.is_founded {
            node.write_state();
        }
        node.assign_storages();
        let role = Role::Looking(Looking::new(&node, 0));
        let mut zab = Self {
            node,
            role,
            round: 0,
            sessions: 0,
        };
        zab.become_looking("started");
        Ok(zab)
    }

    // Transitions: one function for each role.

    /// Looks for a leader in a new round of the election.
    fn become_looking(&mut self, why: &'static str) {
        let node = &mut self.node;
        match &mut self.role {
            Role::Looking(looking) => self.round = self.round.max(looking.round()),
            Role::Following(follower) => {
                let session = follower.session;
                // Safe before any write: the leader only stops counting on this node.
                node.send_now(follower.leader, Content::Leave { session });
            }
            Role::Leading(leader) => leader.resign(node),
        }
        node.forget_leader(why);
        self.round += 1;
        let looking = Looking::new(node, self.round);
        node.failures = node.failures.saturating_add(1);
        node.replica
            .report_event(ZabEvent::Election { round: self.round });
        looking.send_vote(node, Recipients::All, None);
        self.role = Role::Looking(looking);
        self.end_election();
    }

    /// Leads or follows if the election is decided.
    fn end_election(&mut self) {
        let Role::Looking(looking) = &mut self.role else {
            return;
        };
        let Some(leader) = looking.elected(&self.node) else {
            return;
        };
        self.round = looking.round();
        let elected = (!looking.leads(leader)).then_some(self.round);
        let joins = looking.take_joins();
        if leader == self.node.replica.id() {
            self.become_leading(joins, None);
        } else {
            self.become_following(leader, elected, joins);
        }
    }

    /// Leads after an election, or after a nomination by `predecessor`. A quorum must still accept the leader's epoch
    /// and then its history.
    fn become_leading(&mut self, joins: Vec<Join>, predecessor: Option<(NodeId, Session)>) {
        self.node.replica.pipeline.mark_work();
        let (joins, others): (Vec<_>, Vec<_>) = joins
            .into_iter()
            .partition(|join| self.node.is_member(join.node));
        self.refuse_joins(others);
        let mut leader = Leader::new(&self.node, joins);
        leader.predecessor = predecessor;
        leader.discover(&mut self.node);
        self.role = Role::Leading(leader);
        if predecessor.is_some() {
            // Accepts after a write: with a hung disk this node would depose the leader and never open its epoch.
            self.node.write_state();
            let acceptance = Content::Vote(self.notification());
            for peer in self.node.linked() {
                self.node.send(peer, acceptance.clone());
            }
        } else {
            self.announce_leadership();
        }
    }

    /// Follows `leader`. `elected` is the round of the election if the leader may not know the result yet.
    fn become_following(&mut self, leader: NodeId, elected: Option<u64>, joins: Vec<Join>) {
        self.refuse_joins(joins);
        self.sessions += 1;
        // Of two nodes, one opens odd sessions with the other, and the other even ones. Each may have followed the
        // other, and a late `Leave` for a session of the one must not end a session of the other.
        let session = Session(2 * self.sessions + u64::from(self.node.replica.id() < leader));
        self.role = Role::Following(Follower::join(&mut self.node, leader, elected, session));
    }

    /// Asks its leader for a new session, because the old link may have lost messages. A proxy
    /// may have closed that link, so the leader keeps the rest of its time-out.
    fn rejoin(&mut self, leader: NodeId, heard: Instant) {
        let node = &mut self.node;
        if node.replica.leader.take().is_some() {
            node.replica.abandon_forwards();
            node.report_role(node.following_role(), "the link to the leader has ended");
        }
        self.become_following(leader, None, Vec::new());
        if let Role::Following(follower) = &mut self.role {
            follower.hear(heard);
        }
    }

    fn refuse_joins(&mut self, joins: Vec<Join>) {
        for Join { node, session, .. } in joins {
            // Safe before any write: the node only continues its election.
            self.node.send_now(node, Content::Leave { session });
        }
    }

    /// Changes the role, or checks the epoch, if an older copy of a storage requires it.
    #[inline]
    fn review_standing(&mut self) {
        let heartbeat = self.node.config.timing.heartbeat;
        match (self.node.review_standing(heartbeat), &mut self.role) {
            (None, Role::Leading(leader)) => check_epoch(leader, &mut self.node),
            // A follower that still receives the history counts no votes.
            (None, _) | (Some(RoleDemand::Reelect(_)), Role::Following(_)) => {}
            // A copy may have forgotten an epoch that it has accepted, so it rejoins only in a
            // later one. A leader obtains that epoch through an election.
            (Some(RoleDemand::Withdraw(why) | RoleDemand::Reelect(why)), _) => {
                self.become_looking(why);
            }
        }
    }

    /// Looks for another leader if the role has failed.
    pub(crate) fn look_unless(&mut self, stays: Stays) {
        if let Err(why) = stays
            && !self.node.replica.stopped
        {
            self.become_looking(why);
        }
    }

    // Announcements.

    /// Returns the vote that this node sends to a peer that looks for a leader.
    fn notification(&self) -> Notification {
        let (leader, standing) = match &self.role {
            Role::Looking(looking) => return looking.notification(),
            Role::Following(follower) => (follower.leader, PeerState::Following),
            Role::Leading(_) => (self.node.replica.id(), PeerState::Leading),
        };
        Notification {
            round: self.round,
            vote: Some(Vote {
                epoch: self.node.current,
                last: self.node.replica.log.last_place(),
                leader,
            }),
            standing,
        }
    }

    /// Tells all members that this node leads or is about to, so that a member without a leader joins at once.
    pub(crate) fn announce_leadership(&mut self) {
        let notification = self.notification();
        for peer in self.node.linked() {
            if self.node.is_member(peer) {
                // Safe before any write: a vote is a guess.
                self.node.send_now(peer, Content::Vote(notification));
            }
        }
    }

    // Time and writes.

    fn on_tick(&mut self) {
        let leads = self.leads();
        let node = &mut self.node;
        node.replica.tick();
        if !leads {
            node.replica.expire_orphaned_proposals();
        }
        let stays = match &mut self.role {
            Role::Looking(looking) => {
                looking.tick(node);
                return self.end_election();
            }
            Role::Following(follower) if node.replica.now >= follower.deadline(node) => {
                let silent = follower.leader;
                self.look_unless(Err("heard nothing from the leader"));
                if let Role::Looking(looking) = &mut self.role {
                    looking.silent = Some(silent);
                }
                return;
            }
            Role::Following(_) => Ok(()),
            Role::Leading(leader) => leader.tick(node),
        };
        self.look_unless(stays);
    }

    /// Returns the replica, after a flush if one is due.
    #[inline]
    fn flushed(&mut self) -> &mut Replica {
        if self.node.replica.take_flush() {
            self.flush();
        }
        &mut self.node.replica
    }

    /// Writes and sends everything that the inputs since the last flush have produced. Not inlined into `poll`, which
    /// usually has an output ready.
    #[inline(never)]
    fn flush(&mut self) {
        let heartbeat = self.node.config.timing.heartbeat;
        // The review can end a role, so it comes before anything is sent for that role.
        self.review_standing();
        self.node.report_applied(heartbeat, |node, applied| {
            node.replica_message(ReplicaMessage::Applied(applied))
        });
        let node = &mut self.node;
        let stays = match &mut self.role {
            Role::Leading(leader) => {
                let stays = leader.flush(node);
                node.note_written(None);
                stays
            }
            Role::Following(follower) => {
                follower.flush(node);
                // Requests are accepted for forwarding only while the leader is established.
                if node.replica.forwards.is_gathering() {
                    follower.send_forwards(node);
                }
                Ok(())
            }
            Role::Looking(_) => {
                node.note_written(None);
                Ok(())
            }
        };
        self.look_unless(stays);
        if self.node.replica.outbox.has_note() {
            self.on_notes();
        } else {
            self.reset_failures();
        }
        // Delivery comes last, because the notes may have advanced the commit index.
        self.node.replica.deliver(|_| None);
    }

    /// Whether a quorum follows this node. An elected leader that is not established may be cut off from the others.
    const fn leads(&self) -> bool {
        match &self.role {
            Role::Leading(leader) => leader.is_established(),
            Role::Looking(_) | Role::Following(_) => false,
        }
    }

    /// Advances the time, and requests a flush before the next output.
    pub(crate) fn see(&mut self, now: Instant) {
        self.node.replica.see(now);
        self.node.replica.pipeline.mark_work();
    }

    /// Checks the invariants that concern this node alone.
    ///
    /// # Panics
    ///
    /// If one is broken: a bug of this crate.
    pub fn check(&self) {
        self.node.check();
        if let Role::Leading(leader) = &self.role {
            leader.check(&self.node);
        }
    }
}

impl Machine for Zab {
    type Command = LogCommand;
    type Reply = Result<Option<Ticket>, Rejected>;
    type Message = Message;
    type Record = LogRecord;
    type Load = LogLoad;
    type Loaded = LogLoaded;
    type Event = Event;

    fn call(&mut self, now: Instant, command: LogCommand) -> Self::Reply {
        command.apply_to(self, now)
    }

    fn step(&mut self, now: Instant, envelope: Envelope<Message>) {
        self.see(now);
        if self.node.replica.stopped || !self.node.replica.is_current(&envelope) {
            return self.node.replica.drop_message();
        }
        // A match of all messages is an indirect jump. For the two of normal operation, the
        // compiler reduces it to a comparison here.
        if envelope.message.body.is_frequent() {
            self.receive(envelope.from, envelope.message);
        } else {
            self.receive_out_of_line(envelope.from, envelope.message);
        }
    }

    fn receiving(&mut self, now: Instant, peer: NodeId, link: LinkId) {
        self.see(now);
        if self.node.replica.link_to(peer) != Some(link) {
            return;
        }
        match &mut self.role {
            Role::Following(follower) if follower.leader == peer => follower.on_receiving(now),
            Role::Leading(leader) => leader.on_receiving(&self.node, peer),
            Role::Following(_) | Role::Looking(_) => {}
        }
    }

    fn cluster(&self) -> Option<ClusterKey> {
        self.node.replica.identity.cluster()
    }

    fn admits_other_clusters(&self) -> bool {
        self.node.is_sole_founder()
    }

    fn limit_messages(&mut self, bytes: usize) {
        self.node.replica.limits.fit_messages(bytes);
    }

    fn link(&mut self, now: Instant, peer: NodeId, link: Link) {
        self.see(now);
        let node = &mut self.node;
        let is_gone = link == Link::Down && node.replica.link_to(peer).is_none();
        node.replica.relink(peer, link);
        if !node.replica.stopped {
            node.standing_relinked(peer, matches!(link, Link::Up(_)));
            self.on_link(peer, matches!(link, Link::Up(_)), is_gone);
        }
    }

    fn tick(&mut self, now: Instant) {
        self.see(now);
        if self.node.replica.stopped {
            return;
        }
        if matches!(&self.role, Role::Looking(looking) if looking.must_withdraw(&self.node)) {
            self.become_looking("its disk hangs");
        }
        self.node.ask_founders(now);
        self.on_tick();
    }

    fn persisted(&mut self, now: Instant, write: WriteId) {
        self.node.replica.see(now);
        let was_hanging = self.node.is_hanging();
        self.node.replica.write_ended(write);
        self.on_notes();
        if was_hanging && matches!(self.role, Role::Looking(_)) && !self.node.replica.stopped {
            self.become_looking("its disk responds again");
        }
    }

    fn loaded(&mut self, now: Instant, load: LoadId, answer: Option<LogLoaded>) {
        self.see(now);
        if let Some(answer) = self.node.replica.on_loaded(load, answer, |_| None)
            && let Role::Leading(leader) = &mut self.role
        {
            leader.on_loaded(&mut self.node, load, answer);
        }
    }

    fn poll(&mut self) -> Option<Output<Message, LogRecord, Event, LogLoad>> {
        self.flushed().poll()
    }

    fn drain(&mut self, sink: &mut impl OutputSink<Self>) {
        drain_replica(self, Self::flushed, sink);
    }

    fn deadline(&self) -> Option<Wake> {
        if self.node.replica.stopped {
            return None;
        }
        let (at, why) = match &self.role {
            Role::Looking(looking) => (looking.deadline(&self.node), "election"),
            Role::Following(follower) => (follower.deadline(&self.node), "silent leader"),
            Role::Leading(leader) => (leader.deadline(), "heartbeat or commit"),
        };
        let leads = self.leads();
        Wake::earlier(Some(Wake { at, why }), self.node.replica.deadline(leads))
    }
}

impl synod_core::replicated_log::LogConfig for Config {
    type Log = Zab;
    type Error = RestoreError;

    fn start(self, restored: Restored, now: Instant) -> Result<Zab, RestoreError> {
        Zab::new(self, restored, now)
    }
}
