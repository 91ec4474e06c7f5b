//! The machine: the roles of one node and the requests between them.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::convert::Infallible;

use synod_core::io::Ticketed;
use synod_core::machine::{Envelope, Link, LoadId, Output, Ticket, Wake, WriteId};
use synod_core::replicated_log::LogLimits;
use synod_core::replication::draw_storage;
use synod_core::{Instant, Machine, NodeId};

use super::acceptor::Acceptor;
use super::learner::Learner;
use super::node::Node;
use super::proposer::{self, Proposer};
use super::record::Saved;
use super::{Body, Config, Event, Message, Record, Rejected, RestoreError, Value, Vote};
use crate::Ballot;

mod identity;
mod route;

/// A request of the application to a [`Decree`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Command {
    /// See [`Decree::propose`].
    Propose(Value),
    /// See [`Decree::learn`].
    Learn,
}

/// One node's part in one decree: the proposer, acceptor and learner that its [`Config`] gives it.
///
/// [`Decree::new`] builds it from the records in its storage. A clone is an independent copy of the
/// whole state. Two nodes that would behave alike are equal, which model checkers depend on.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Decree {
    node: Node,
    proposer: Option<Proposer>,
    acceptor: Option<Acceptor>,
    /// Proposers have one, too, because they must learn whether their value was chosen.
    learner: Option<Learner>,
    /// The latest request of each kind from each node, while the acceptor waits for the other founders.
    postponed: Vec<(NodeId, Body)>,
    has_stored_quorums: bool,
}

impl Decree {
    /// Restores a node from the records in its storage, in the order in which they were written. An
    /// empty storage gives a new node.
    ///
    /// # Errors
    ///
    /// Returns [`RestoreError`] if the records cannot belong to this node, or were written with
    /// other acceptors or quorums. Nothing has changed.
    pub fn new(
        config: Config,
        records: impl IntoIterator<Item = Record>,
        now: Instant,
    ) -> Result<Self, RestoreError> {
        let id = config.id;
        let stored = Saved::read(id, records)?;
        let fresh = stored.is_none();
        let generation = draw_storage(id, config.identities, config.seed);
        let mut saved = stored.unwrap_or_else(|| Saved::fresh(generation));
        let has_stored_quorums = saved.quorums.is_some();
        // Phase 1 finds a chosen value only if its quorum meets the one that has chosen the value
        // (Paxos Made Simple §2.2, P2c). Two of three acceptors miss three of five.
        if let Some(stored) = saved.quorums.take()
            && *stored != config.phases
        {
            let configured = Box::new(config.phases);
            return Err(RestoreError::OtherQuorums { stored, configured });
        }
        let voted = saved.vote.as_ref().map(|vote| vote.ballot);
        let highest = saved.ballot.max(saved.promised);
        if voted > Some(saved.promised) || highest.round > Ballot::LAST_ROUND {
            return Err(RestoreError::Torn);
        }
        let learns = config.proposers.contains(&id) || config.learners.contains(&id);
        let mut decree = Self {
            proposer: config
                .proposers
                .contains(&id)
                .then(|| Proposer::new(&config, &saved, now)),
            acceptor: config.position(id).map(|_| Acceptor::new(&saved)),
            learner: learns.then(Learner::default),
            postponed: Vec::new(),
            has_stored_quorums,
            node: Node::new(config, &saved, now),
        };
        if fresh {
            // Write this before sending anything. Every message contains the storage id, and a node
            // that has sent it and forgets it would return with another one: its peers would ignore
            // it.
            let node = id;
            decree
                .node
                .outbox
                .write(Record::Storage { node, generation });
        }
        decree.obey_guard();
        decree.resume();
        Ok(decree)
    }

    /// Reports the chosen value after a restart, or asks for it if this node has voted.
    fn resume(&mut self) {
        let is_over = self.node.chosen.is_some() || self.node.fenced.is_some();
        if is_over && let Some(proposer) = &mut self.proposer {
            proposer.stop();
        }
        if let Some(value) = self.node.chosen.clone() {
            return self.node.tell(Event::Chosen(value));
        }
        let vote = self.acceptor.as_ref().and_then(Acceptor::vote);
        if let (Some(learner), Some(_)) = (&mut self.learner, vote) {
            // It has voted and does not know what was chosen: a restart loses the messages that
            // were on their way.
            learner.expect(&self.node);
        }
    }

    /// Proposes a value. [`Event::Won`] or [`Event::Lost`] resolves the ticket, at most once and
    /// only until the node restarts. After a restart, propose the value again under the same
    /// identity.
    ///
    /// # Errors
    ///
    /// Returns [`Rejected`] with the value. Nothing has changed.
    pub fn propose(&mut self, now: Instant, value: Value) -> Result<Ticket, Rejected> {
        self.node.see(now);
        let Some(proposer) = &mut self.proposer else {
            return Err(Rejected::NotProposer(value));
        };
        let node = &mut self.node;
        let (len, limit) = (value.payload.len(), node.config.max_value_bytes);
        if len > limit {
            return Err(Rejected::TooLong { value, len, limit });
        }
        if node.fenced.is_some() {
            return Err(Rejected::Fenced(value));
        }
        if let Some(chosen) = node.chosen.clone() {
            let ticket = proposer.ticket();
            proposer::settle(node, ticket, &value, &chosen);
            return Ok(ticket);
        }
        if !proposer.has_room(&node.config) {
            let limit = node.config.max_proposals;
            return Err(Rejected::Busy { value, limit });
        }
        let ticket = proposer.propose(node, value);
        self.settle();
        Ok(ticket)
    }

    /// Requests the chosen value. If the node is not informed in time, it asks other nodes until it
    /// knows the value.
    ///
    /// # Errors
    ///
    /// Returns [`Rejected::NotLearner`]. Nothing has changed.
    pub fn learn(&mut self, now: Instant) -> Result<(), Rejected> {
        self.node.see(now);
        let learner = self.learner.as_mut().ok_or(Rejected::NotLearner)?;
        learner.expect(&self.node);
        Ok(())
    }

    /// Returns the chosen value, if this node knows it.
    #[must_use]
    pub const fn chosen(&self) -> Option<&Value> {
        self.node.chosen.as_ref()
    }

    /// Returns the promise of this node's acceptor, or `None` if it has no acceptor.
    #[must_use]
    pub fn promised(&self) -> Option<Ballot> {
        self.acceptor.as_ref().map(Acceptor::promised)
    }

    /// Returns the latest vote of this node's acceptor.
    #[must_use]
    pub fn vote(&self) -> Option<&Vote> {
        self.acceptor.as_ref().and_then(Acceptor::vote)
    }

    /// Returns the current ballot of this node's proposer.
    #[must_use]
    pub fn ballot(&self) -> Option<Ballot> {
        self.proposer.as_ref().and_then(Proposer::ballot)
    }

    /// Returns the phase of this node's proposer as a word, for logs and traces.
    #[must_use]
    pub fn phase(&self) -> Option<&'static str> {
        self.proposer.as_ref().map(Proposer::phase)
    }

    /// Returns the number of messages that were dropped because they were invalid or outdated.
    #[must_use]
    pub const fn dropped(&self) -> u64 {
        self.node.dropped.0
    }

    /// Checks the invariants of this node.
    ///
    /// # Panics
    ///
    /// Panics if an invariant is broken, which is a bug of this crate.
    pub fn check(&self) {
        if let Some(acceptor) = &self.acceptor {
            acceptor.check();
        }
        if let Some(proposer) = &self.proposer {
            proposer.check();
            assert!(
                self.node.chosen.is_none() || proposer.ballot().is_none(),
                "a proposer that knows what was chosen proposes nothing"
            );
        }
        assert!(
            self.node.requests.is_empty(),
            "what one role asks of another is done at once"
        );
    }
}

/// A proposal waits for as long as no value is chosen, so limit the wait. After [`Event::Fenced`], it
/// may never end.
impl Ticketed for Decree {
    fn ticket(reply: &Self::Reply) -> Option<Ticket> {
        reply.as_ref().ok().copied().flatten()
    }

    fn ends(event: &Event) -> Option<Ticket> {
        match event {
            Event::Won(ticket) | Event::Lost { ticket, .. } => Some(*ticket),
            Event::Chosen(_)
            | Event::Opened(_)
            | Event::Refused { .. }
            | Event::Collided { .. }
            | Event::AwaitsFounders(_)
            | Event::Amnesia { .. }
            | Event::Fenced { .. } => None,
        }
    }
}

impl Machine for Decree {
    type Command = Command;
    type Reply = Result<Option<Ticket>, Rejected>;
    type Message = Message;
    type Record = Record;
    type Load = Infallible;
    type Loaded = Infallible;
    type Event = Event;

    fn call(&mut self, now: Instant, command: Command) -> Self::Reply {
        match command {
            Command::Propose(value) => self.propose(now, value).map(Some),
            Command::Learn => self.learn(now).map(|()| None),
        }
    }

    fn step(&mut self, now: Instant, envelope: Envelope<Message>) {
        let node = &mut self.node;
        node.see(now);
        let Envelope {
            from,
            to,
            link,
            message,
        } = envelope;
        let meant = to == node.id() && node.link_to(from) == Some(link);
        if !meant || !node.config.is_member(from) || !message.is_plausible() {
            return node.drop_message();
        }
        self.receive(from, message);
        self.settle();
    }

    fn limit_messages(&mut self, bytes: usize) {
        let limit = &mut self.node.config.max_value_bytes;
        *limit = LogLimits::payload_within(bytes).min(*limit);
    }

    fn link(&mut self, now: Instant, peer: NodeId, link: Link) {
        let node = &mut self.node;
        node.see(now);
        node.links.retain(|(known, _)| *known != peer);
        node.outbox.purge(peer);
        if let Link::Up(id) = link {
            let place = node.links.partition_point(|(known, _)| *known < peer);
            node.links.insert(place, (peer, id));
        }
        // The introduction precedes all votes on the link.
        node.guard.link(peer, matches!(link, Link::Up(_)));
        self.obey_guard();
        let node = &mut self.node;
        if let Some(proposer) = &mut self.proposer
            && node.chosen.is_none()
            && node.fenced.is_none()
        {
            match link {
                Link::Up(_) => proposer.relink(node, peer),
                Link::Down => proposer.unlink(node),
            }
        }
        self.tell_again(peer, matches!(link, Link::Up(_)));
        self.settle();
    }

    fn tick(&mut self, now: Instant) {
        self.node.see(now);
        self.node.guard.tick(self.node.now);
        if let Some(proposer) = &mut self.proposer {
            proposer.tick(&mut self.node);
        }
        if let Some(learner) = &mut self.learner
            && learner.tick(&mut self.node)
        {
            self.complete();
        }
        self.settle();
    }

    fn persisted(&mut self, now: Instant, write: WriteId) {
        self.node.see(now);
        self.node.outbox.persisted(write);
        self.settle();
    }

    fn loaded(&mut self, _: Instant, _: LoadId, _: Option<Infallible>) {
        // This machine requests no loads.
        self.node.drop_message();
    }

    fn poll(&mut self) -> Option<Output<Message, Record, Event, Infallible>> {
        self.node.outbox.poll()
    }

    fn deadline(&self) -> Option<Wake> {
        let asks = self.learner.as_ref().and_then(|learner| learner.deadline);
        let asks = asks.map(|at| Wake {
            at,
            why: "a learner that hears too little",
        });
        let proposes = self.proposer.as_ref().and_then(Proposer::deadline);
        Wake::earlier(Wake::earlier(proposes, asks), self.node.guard.deadline())
    }
}
