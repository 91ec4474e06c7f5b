//! The machine: inputs, notes, loads and the flush of outputs. `multi/roles.rs` has the transitions between roles,
//! and `multi/dispatch.rs` the messages.

use alloc::boxed::Box;

use synod_core::machine::{
    ClusterKey, Envelope, Link, LinkId, LoadId, Output, OutputSink, Ticket, Wake, WriteId,
};
use synod_core::replicated_log::{LogCommand, LogLoad, LogLoaded, LogRecord, Restored};
// `Identified` provides `ask_founders`, `ReplicaNode` provides `report_applied`, and `StandingNode`
// provides `standing_relinked`.
use synod_core::replication::{
    Identified as _, ReplicaMessage, ReplicaNode as _, StandingNode as _, drain_replica,
};
use synod_core::{Instant, Machine, NodeId, Refusal, Rejected};

use super::elect::Election;
use super::fetch::{Server, fetch};
use super::follower::Follower;
use super::forward::send_forwards;
use super::leader::Leader;
use super::lease::Leases;
use super::message::Content;
use super::node::{Node, Note, Replica};
use super::prepare::Candidate;
use super::quorum_read::QuorumReads;
use super::removal::Removal;
use super::voter::choose_decided;
use super::{Config, Epoch, Event, Message, RestoreError, delivery, restore};

mod change;
mod dispatch;
mod offers;
mod receive;
mod roles;

pub(crate) use change::DeferredChange;
pub(crate) use offers::propose as propose_offer;

/// One node of a Multi-Paxos cluster, as a [`Machine`] and a [`ReplicatedLog`](synod_core::ReplicatedLog).
///
/// [`MultiPaxos::new`] creates it from its storage. A clone is an independent copy of the whole state. Two nodes are
/// equal if they would behave alike, which a model checker relies on.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct MultiPaxos {
    pub(crate) node: Node,
    pub(crate) role: Role,
    pub(crate) quorum_reads: QuorumReads,
    election: Election,
    pub(crate) server: Server,
    leases: Leases,
    removal: Removal,
    /// The epoch of the role. It differs from the node's epoch only while the node enters the next one.
    epoch: Epoch,
    /// A change of the configuration that waits for classic rounds.
    pub(crate) deferred: Option<DeferredChange>,
}

/// The role of a node, with its state.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Role {
    Follower(Follower),
    Candidate(Candidate),
    Leader(Box<Leader>),
}

impl MultiPaxos {
    /// Creates a node that continues from its storage. On an empty storage it founds the cluster that the
    /// configuration names, or waits until a cluster adds it. On any other storage the stored configuration counts.
    ///
    /// # Errors
    ///
    /// [`RestoreError`] if the storage cannot be this node's. Nothing has been changed.
    pub fn new(config: Config, restored: Restored, now: Instant) -> Result<Self, RestoreError> {
        let (mut node, leases) = restore::restore(config, restored, now)?;
        let mut election = Election::new(&node);
        let alone = node.membership().voters() == [node.id()];
        if !alone && node.is_voter() {
            election.begin_round(&mut node);
        }
        Ok(Self {
            epoch: node.epoch(),
            removal: Removal::new(&node),
            deferred: None,
            node,
            role: Role::Follower(Follower::after(None)),
            election,
            server: Server::default(),
            quorum_reads: QuorumReads::default(),
            leases,
        })
    }

    /// Advances the time, and lets the next poll flush.
    pub(crate) fn see(&mut self, now: Instant) {
        self.node.replica.see(now);
        self.node.replica.pipeline.mark_work();
    }

    // Writes and loads.

    /// Takes the steps that waited for a write.
    fn drain_notes(&mut self) {
        let mut grown = false;
        while let Some(note) = self.node.replica.outbox.next_note() {
            // Every write has this note, and a match of all notes is an indirect jump.
            if let Note::Held(slots) = note {
                self.node.persisted(&slots);
                grown = true;
            } else {
                grown |= self.on_note(note);
            }
        }
        if !grown {
            return;
        }
        match &mut self.role {
            Role::Leader(leader) => leader.advance(&mut self.node),
            Role::Follower(follower) if self.node.promise_durable => {
                follower.answer(&mut self.node)
            }
            Role::Follower(_) | Role::Candidate(_) => {}
        }
    }

    /// Takes the step of a note. Returns whether slots or the promise have become durable.
    #[cold]
    #[inline(never)]
    fn on_note(&mut self, note: Note) -> bool {
        let mut grown = false;
        let node = &mut self.node;
        match note {
            Note::Held(slots) => {
                node.persisted(&slots);
                grown = true;
            }
            Note::Promised(ballot) if ballot == node.promised => {
                node.promise_durable = true;
                grown = true;
                if let Role::Candidate(candidate) = &mut self.role {
                    candidate.own_promise(node);
                    self.lead_if_done();
                }
            }
            Note::Installed(index) => node.replica.pipeline.installed(index),
            Note::Refused { ballot, to } if ballot == node.promised => {
                // Safe while other writes run: the promise was written earlier.
                node.send_now(to, Content::Nack);
            }
            Note::Voted { ballot, votes } if ballot == node.promised => {
                let me = node.id();
                self.count_votes(me, &votes);
            }
            // These belong to a ballot that has ended.
            Note::Promised(_) | Note::Refused { .. } | Note::Voted { .. } => {}
        }
        grown
    }

    fn on_loaded(&mut self, load: LoadId, answer: Option<LogLoaded>) {
        let node = &mut self.node;
        let Some(answer) = delivery::on_loaded(node, load, answer) else {
            return;
        };
        if self.server.loaded(node, load, &answer) {
            return;
        }
        if let Role::Candidate(candidate) = &mut self.role
            && candidate.loaded(node, load, &answer)
        {
            self.lead_if_done();
        }
    }

    // Outputs.

    /// Returns the replica, after a flush if one is due.
    #[inline]
    fn flushed(&mut self) -> &mut Replica {
        if self.node.replica.take_flush() {
            self.flush();
        }
        &mut self.node.replica
    }

    /// Writes and sends everything that has gathered since the last flush. It is not inlined into `poll`, which
    /// usually has only an output to return.
    #[inline(never)]
    fn flush(&mut self) {
        let heartbeat = self.node.config.timing.heartbeat;
        // The review can end a role, so it comes before anything is sent for that role.
        self.review_standing();
        self.node.report_applied(heartbeat, |node, applied| {
            node.replica_message(ReplicaMessage::Applied(applied))
        });
        offers::flush(&mut self.node, &mut self.role);
        let (node, role) = (&mut self.node, &mut self.role);
        if self
            .deferred
            .as_ref()
            .is_some_and(|change| change.settle(node, role))
        {
            self.deferred = None;
        }
        // This node's own votes may decide slots now, which are held then.
        if self.node.replica.outbox.has_note() {
            self.drain_notes();
        }
        if !self.quorum_reads.is_idle() {
            self.continue_quorum_reads();
        }
        let node = &mut self.node;
        match &mut self.role {
            Role::Leader(leader) => {
                leader.flush(node);
                node.note_held();
            }
            Role::Follower(follower) => {
                follower.flush(node);
                if node.replica.forwards.is_gathering()
                    && let Some(leader) = node.replica.leader
                {
                    send_forwards(node, leader);
                }
            }
            Role::Candidate(_) => node.note_held(),
        }
        if self.node.replica.outbox.has_note() {
            self.drain_notes();
        }
        self.follow_configuration();
        let node = &mut self.node;
        match &mut self.role {
            Role::Leader(leader) => {
                leader.advance_decided(node);
                leader.watch_open(node);
            }
            Role::Follower(_) => {
                choose_decided(node);
            }
            Role::Candidate(_) => {}
        }
        // Delivery comes last, because the steps above may have chosen further slots.
        delivery::deliver(node);
    }

    /// Continues quorum reads, and asks for blanks in the open slots that they wait for.
    #[inline(never)]
    fn continue_quorum_reads(&mut self) {
        let node = &mut self.node;
        self.quorum_reads.flush(node);
        if let Some(through) = self.quorum_reads.fill.take() {
            match &mut self.role {
                Role::Leader(leader) => leader.fill(node, through),
                Role::Follower(_) | Role::Candidate(_) => {
                    if let Some(leader) = node.replica.leader {
                        // Safe before any write: a request promises nothing.
                        node.send_now(leader, Content::Fill { through });
                    }
                }
            }
        }
        if matches!(self.role, Role::Follower(_))
            && node.replica.leader.is_none()
            && let Some(peer) = self.quorum_reads.wants(node)
        {
            fetch(node, peer, node.chosen(), None);
        }
    }

    // Reads.

    /// Begins a linearizable read: asks the leader, or a quorum of the voters, for its index.
    pub(crate) fn read_linearizable(&mut self) -> Result<Ticket, Rejected> {
        let node = &mut self.node;
        // While slots are open, other nodes may know more slots to be chosen than the leader. A set of voters that
        // meets every quorum of phase 2 also meets every fast quorum, because a quorum of phase 1 does.
        let asks_voters = node.config.quorum_reads && !matches!(self.role, Role::Leader(_));
        if node.fast.is_open() || asks_voters {
            let read = self.quorum_reads.read(node);
            return read.map_err(|refusal| node.replica.reject(None, refusal));
        }
        match &mut self.role {
            Role::Leader(leader) => {
                let ticket = node.replica.pipeline.begin_read();
                leader.read(node, ticket);
                Ok(ticket)
            }
            Role::Follower(_) => node.replica.forward_read(),
            Role::Candidate(_) => Err(node.replica.reject(None, Refusal::NoLeader)),
        }
    }

    /// Checks the invariants of this node alone.
    ///
    /// # Panics
    ///
    /// If one is broken: a bug of this crate.
    pub fn check(&self) {
        self.node.check();
        if let Role::Leader(leader) = &self.role {
            leader.check(&self.node);
        }
    }
}

impl Machine for MultiPaxos {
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
            receive::receive(self, envelope.from, envelope.message);
        } else {
            receive::receive_out_of_line(self, envelope.from, envelope.message);
        }
    }

    fn receiving(&mut self, now: Instant, peer: NodeId, link: LinkId) {
        self.see(now);
        if self.node.replica.stopped || self.node.replica.link_to(peer) != Some(link) {
            return;
        }
        self.election.on_receiving(&mut self.node, peer);
        match &mut self.role {
            Role::Follower(follower) => {
                follower.fetching.on_receiving(&self.node);
                if self.node.replica.leader == Some(peer) {
                    follower.on_receiving(&mut self.node);
                }
            }
            Role::Leader(leader) => leader.on_receiving(&self.node, peer),
            Role::Candidate(candidate) => candidate.on_receiving(peer),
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
        let was_linked = node.replica.link_to(peer).is_some();
        node.replica.relink(peer, link);
        self.server.forget(peer);
        node.staging = node.staging.filter(|(source, _)| *source != peer);
        let up = matches!(link, Link::Up(_));
        node.standing_relinked(peer, up);
        self.election.has_relinked |= node.membership().is_voter(peer);
        if up {
            if node.is_voter() && node.membership().is_voter(peer) {
                self.election.ask(node, peer);
            }
            self.quorum_reads.relink(node, peer);
        }
        match &mut self.role {
            Role::Leader(leader) => leader.relink(node, peer, up),
            Role::Candidate(candidate) if up => candidate.ask(node, peer),
            Role::Candidate(_) => {}
            Role::Follower(follower) => {
                follower.fetching.forget(peer);
            }
        }
        if self.node.replica.leader == Some(peer) {
            self.node.replica.abandon_forwards();
            if !up && !was_linked && self.node.is_voter() {
                self.election.on_leader_gone(&mut self.node);
            }
        }
    }

    fn tick(&mut self, now: Instant) {
        self.see(now);
        if !self.node.replica.stopped {
            self.node.ask_founders(now);
            self.on_tick();
            self.follow_configuration();
        }
    }

    fn persisted(&mut self, now: Instant, write: WriteId) {
        self.node.replica.see(now);
        self.node.replica.write_ended(write);
        self.drain_notes();
        match &mut self.role {
            Role::Follower(follower) => follower.on_room(&mut self.node),
            Role::Candidate(candidate) => candidate.on_room(&mut self.node),
            Role::Leader(_) => {}
        }
        self.follow_configuration();
        // Durable entries may let the next ones be sent.
        self.node.replica.pipeline.mark_work();
    }

    fn loaded(&mut self, now: Instant, load: LoadId, answer: Option<LogLoaded>) {
        self.see(now);
        self.on_loaded(load, answer);
        self.follow_configuration();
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
        let wake = |why| move |at| Wake { at, why };
        let leads = matches!(self.role, Role::Leader(_));
        let role = match &self.role {
            Role::Leader(leader) => Some((leader.deadline(), "the leader's heartbeat")),
            Role::Follower(follower) => follower
                .fetching
                .deadline()
                .map(|until| (until, "the answer of who has more")),
            Role::Candidate(_) => None,
        };
        let role = role.map(|(at, why)| Wake { at, why });
        let round = self.node.is_voter().then_some(self.election.ends);
        let round = round.map(wake("the end of a round of the election"));
        let reads = self.quorum_reads.deadline();
        let node = delivery::deadline(&self.node, leads);
        let question = self.removal.deadline();
        let node = Wake::earlier(
            node,
            question.map(wake("voters that may not know of their part")),
        );
        Wake::earlier(Wake::earlier(role, round), Wake::earlier(reads, node))
    }
}
