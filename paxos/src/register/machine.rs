//! The machine: its constructor and the dispatch of inputs.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use core::convert::Infallible;

use synod_core::machine::{Envelope, Link, LoadId, Output, Ticket, Wake, WriteId};
use synod_core::replicated_log::LogLimits;
use synod_core::replication::Identified;
use synod_core::{Instant, Machine, NodeId};

use crate::register::event::{Command, Event, Rejected, Rejection};
use crate::register::job::{Job, Purpose, chosen_configuration};
use crate::register::message::{Body, Message, Phase};
use crate::register::node::{Node, Note};
use crate::register::planted::planted;
use crate::register::proposer::{Finished, Proposer};
use crate::register::purge::Purges;
use crate::register::record::{Record, Restored};
use crate::register::rescan::Rescan;
use crate::register::types::State;
use crate::register::{Config, Configuration, Key, Refusal, RestoreError};

mod command;
mod identity;
mod tickets;

/// One node of a cluster of registers, as a [`Machine`]. It is a proposer, and also an acceptor if
/// the current configuration contains it.
///
/// [`CasPaxos::new`] builds it from its storage. A clone is an independent copy of the whole state.
/// Two nodes that would behave alike are equal, which model checkers depend on.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct CasPaxos {
    node: Node,
    proposer: Proposer,
    purges: Purges,
    rescan: Option<Rescan>,
}

impl CasPaxos {
    /// Restores a node from its storage. With an empty storage, it founds the configured cluster,
    /// or waits until it is added to one. Otherwise the stored configuration is used.
    ///
    /// # Errors
    ///
    /// Returns [`RestoreError`] if the storage cannot belong to this node. Nothing has changed.
    pub fn new(config: Config, restored: Restored, now: Instant) -> Result<Self, RestoreError> {
        let is_fresh = restored == Restored::new();
        match restored.identity {
            Some((found, _)) if found != config.id => {
                let node = config.id;
                return Err(RestoreError::OtherNode { found, node });
            }
            None if !is_fresh => return Err(RestoreError::IdentityMissing),
            Some(_) | None => {}
        }
        let me = config.id;
        let used = restored.registers.values();
        let used = used.filter_map(|register| register.vote.as_ref());
        let used = used.filter(|vote| vote.ballot.proposer == me);
        let round = used.map(|vote| vote.ballot.round).max().unwrap_or(0);
        let node = Node::new(config, restored, now);
        let rounds = node.store.rounds;
        if round > rounds && !planted!(node, BallotReused) {
            return Err(RestoreError::RoundsMissing { round, rounds });
        }
        let mut machine = Self {
            proposer: Proposer::new(node.config.limits.caches),
            node,
            purges: Purges::default(),
            rescan: None,
        };
        machine.begin(is_fresh);
        machine.collect(|proposer| proposer == me);
        Ok(machine)
    }

    /// Returns the id of this node.
    #[must_use]
    pub const fn id(&self) -> NodeId {
        self.node.id()
    }

    /// Returns the current configuration, or `None` if the node has none yet.
    #[must_use]
    pub fn configuration(&self) -> Option<&Configuration> {
        self.node.configuration()
    }

    /// Returns the state that a restart reads when all writes are durable. An acceptor's vote for a
    /// register need not be chosen, and a chosen value need not be on this node.
    #[must_use]
    pub const fn storage(&self) -> &Restored {
        &self.node.store
    }

    /// Returns the number of messages that were dropped because they were invalid or outdated.
    #[must_use]
    pub const fn dropped(&self) -> u64 {
        self.node.dropped.0
    }

    /// Returns the number of the application's changes in progress.
    #[must_use]
    pub const fn changes(&self) -> usize {
        self.proposer.slots.changes()
    }

    /// Checks the invariants of this node.
    ///
    /// # Panics
    ///
    /// Panics if an invariant is broken, which is a bug of this crate.
    pub fn check(&self) {
        self.node.check();
        self.proposer.check(&self.node);
        self.purges.check();
    }

    // Configurations.

    /// Adopts a configuration that was chosen.
    fn adopt(&mut self, configuration: Configuration) {
        if self.node.epoch() >= Some(configuration.epoch()) {
            return;
        }
        self.await_founders(Some(&configuration));
        let configuration = Box::new(configuration);
        let before = self.node.configuration().map(|it| it.members().to_vec());
        let record = Record::Configuration(configuration.clone());
        self.node.write(record);
        self.node
            .outbox
            .event_after(Event::Configured(configuration.clone()));
        if let Some(rescan) = self.rescan.take() {
            let epoch = self.node.epoch().unwrap_or_default();
            rescan.end(&mut self.node, Refusal::Overtaken { epoch });
        }
        self.purges.reconfigure(&self.node);
        self.proposer.reconfigure(&mut self.node);
        // Inform removed acceptors as well, so that they can remove their registers.
        let me = self.node.id();
        let new = configuration.members().iter().map(|member| member.node);
        let old = before.iter().flatten().map(|member| member.node);
        let told: BTreeSet<NodeId> = old.chain(new).filter(|node| *node != me).collect();
        for node in told {
            let body = Body::Configuration(configuration.clone());
            self.node.send(node, body);
        }
    }

    /// Whether a message of this epoch is accepted. If not, sends the newer configuration or asks
    /// for it.
    fn is_of_this_epoch(&mut self, from: NodeId, epoch: Option<u64>) -> bool {
        let mine = self.node.epoch();
        if epoch == mine || planted!(self.node, EpochIgnored) {
            return mine.is_some();
        }
        // Neither message depends on a write: the configuration was chosen, whatever this disk
        // stores.
        if epoch > mine {
            self.node.send_now(from, Body::Behind);
        } else if let Some(configuration) = self.node.configuration().cloned() {
            let body = Body::Configuration(Box::new(configuration));
            self.node.send_now(from, body);
        }
        false
    }

    // Messages.

    fn on_message(&mut self, from: NodeId, epoch: Option<u64>, body: Body) {
        match body {
            Body::Stranger { known } => return self.on_stranger(from, known),
            Body::Configuration(configuration) => return self.adopt(*configuration),
            Body::Behind => {
                self.is_of_this_epoch(from, epoch);
                return;
            }
            Body::Prepare { .. }
            | Body::Promised { .. }
            | Body::Accept(_)
            | Body::Accepted { .. }
            | Body::Refused { .. }
            | Body::Purge { .. }
            | Body::Purged { .. }
            | Body::List { .. }
            | Body::Keys(_) => {}
        }
        if self.is_of_this_epoch(from, epoch) {
            self.on_body(from, body);
        } else {
            self.node.drop_message();
        }
    }

    /// Handles requests and answers of the current configuration.
    fn on_body(&mut self, from: NodeId, body: Body) {
        let node = &mut self.node;
        match body {
            Body::Prepare { .. } | Body::Accept(_) | Body::Purge { .. } | Body::List { .. } => {
                self.on_request(from, body);
            }
            Body::Promised {
                key,
                ballot,
                asked,
                held,
            } => {
                self.proposer
                    .on_promised(node, from, key, (ballot, asked), held);
            }
            Body::Accepted { key, ballot } => {
                self.purges.on_accepted(node, from, &key, ballot);
                self.proposer.on_accepted(node, from, key, ballot);
            }
            Body::Refused {
                key,
                phase,
                ballot,
                why,
            } => {
                if phase == Phase::Two {
                    self.purges.on_refused(node, &key, ballot);
                }
                self.proposer
                    .on_refused(node, from, (key, phase, ballot), why);
            }
            Body::Purged { key, ballot } => self.purges.on_purged(node, from, &key, ballot),
            Body::Keys(page) => {
                if let Some(rescan) = &mut self.rescan {
                    rescan.on_keys(node, &mut self.proposer, from, *page);
                }
            }
            Body::Behind | Body::Configuration(_) | Body::Stranger { .. } => {}
        }
    }

    fn on_request(&mut self, from: NodeId, body: Body) {
        let node = &mut self.node;
        let Some(epoch) = node.epoch().filter(|_| node.is_acceptor()) else {
            return node.drop_message();
        };
        #[cfg(feature = "planted")]
        if planted!(node, OneRoundTripByOthers)
            && let Body::Accept(accept) = &body
        {
            self.steal(accept);
        }
        let node = &mut self.node;
        match node.answer(body, epoch) {
            Some(answer) => node.send(from, answer),
            None => node.drop_message(),
        }
    }

    /// Planted: treats another node's proposal as this node's cache.
    #[cfg(feature = "planted")]
    fn steal(&mut self, accept: &crate::register::message::Accept) {
        self.node.fast_forward(accept.next);
        let Some(configuration) = self.node.configuration() else {
            return;
        };
        let promised = configuration.phases().phase1().all();
        let cache = crate::register::cache::Cache {
            next: self.node.next_ballot(),
            state: accept.state.clone(),
            ballot: accept.ballot,
            asked: 0,
            promised,
        };
        self.proposer.caches.put(accept.key.clone(), cache);
    }

    /// Carries out all work that an input has caused.
    fn settle(&mut self) {
        self.drain();
        self.obey_guard();
        if self.rescan.as_ref().is_some_and(Rescan::is_closing) {
            self.rescan = None;
        }
    }

    fn drain(&mut self) {
        while !self.node.stopped {
            if let Some(finished) = self.proposer.next_finished() {
                self.on_finished(finished);
            } else if let Some(note) = self.node.outbox.next_note() {
                match note {
                    Note::Reserved(through) => self.node.reserved(through),
                    // Ignore answers of an earlier epoch: a list from before the change lacks
                    // registers that were chosen there since (`tests/register/steps.rs`,
                    // `a_list_of_an_earlier_epoch_settles_nothing`).
                    Note::Answer { epoch, body } if self.node.epoch() == Some(epoch) => {
                        self.on_body(self.node.id(), body);
                    }
                    Note::Answer { .. } => {}
                }
            } else {
                return;
            }
        }
    }

    fn on_finished(&mut self, finished: Finished) {
        let node = &mut self.node;
        match finished {
            Finished::Empty(key) => self.purges.enqueue(node, key),
            Finished::Buried { proposal, accepted } => {
                self.purges.buried(node, *proposal, accepted);
            }
            Finished::NotBuried { key, again } => self.purges.not_buried(node, key, again),
            Finished::Rewritten(key) => {
                if let Some(rescan) = &mut self.rescan {
                    rescan.rewritten(node, &mut self.proposer, &key);
                }
            }
            Finished::NotRewritten(key) => {
                if let Some(rescan) = self.rescan.take_if(|rescan| rescan.awaits(&key)) {
                    rescan.end(node, Refusal::Full);
                }
            }
            Finished::Configured(state) => self.on_configured(&state),
            Finished::Stepped(ticket) => self.on_stepped(ticket),
        }
    }

    /// Handles a chosen content of the configuration's register.
    fn on_configured(&mut self, state: &State) {
        match chosen_configuration(state) {
            Some(configuration) => self.adopt(configuration),
            None if state.value.is_none() => {}
            None => {
                let evidence = alloc::format!("the content made in {}", state.version);
                let rule = "the configuration in its register is readable";
                self.node.fail_stop(rule, evidence);
            }
        }
    }

    fn on_stepped(&mut self, ticket: Ticket) {
        let epoch = self.node.epoch().unwrap_or_default();
        let event = Event::Stepped { ticket, epoch };
        self.node.outbox.event_after(event);
    }

    /// Queues the purge of this node's tombstones that were proposed by the selected nodes.
    fn collect(&mut self, whose: impl Fn(NodeId) -> bool) {
        for (key, register) in &self.node.store.registers {
            if *key != Key::Configuration
                && let Some(vote) = &register.vote
                && vote.state.value.is_none()
                && whose(vote.ballot.proposer)
            {
                self.purges.enqueue(&self.node, key.clone());
            }
        }
    }
}

impl Machine for CasPaxos {
    type Command = Command;
    type Reply = Result<Option<Ticket>, Rejected>;
    type Message = Message;
    type Record = Record;
    type Load = Infallible;
    type Loaded = Infallible;
    type Event = Event;

    fn call(&mut self, now: Instant, command: Command) -> Self::Reply {
        self.node.now = self.node.now.max(now);
        let result = self.on_command(command);
        self.settle();
        result
    }

    fn step(&mut self, now: Instant, envelope: Envelope<Message>) {
        self.node.now = self.node.now.max(now);
        let Envelope {
            from,
            to,
            link,
            message,
        } = envelope;
        let node = &mut self.node;
        let meant = to == node.id() && from != to && node.link_to(from) == Some(link);
        if node.stopped || !meant || !message.is_plausible(from) {
            return node.drop_message();
        }
        self.receive(from, message);
        self.settle();
    }

    fn limit_messages(&mut self, bytes: usize) {
        let limit = &mut self.node.config.limits.value_bytes;
        *limit = LogLimits::payload_within(bytes).min(*limit);
    }

    fn link(&mut self, now: Instant, peer: NodeId, link: Link) {
        self.node.now = self.node.now.max(now);
        match link {
            Link::Up(id) => {
                self.node.set_link(peer, Some(id));
                self.obey_guard();
                self.proposer.slots.relink(self.node.now);
            }
            Link::Down => self.node.set_link(peer, None),
        }
    }

    fn tick(&mut self, now: Instant) {
        self.node.now = self.node.now.max(now);
        if self.node.stopped {
            return;
        }
        self.node.guard.tick(self.node.now);
        self.proposer.tick(&mut self.node);
        self.purges.tick(&mut self.node, &mut self.proposer);
        if let Some(rescan) = &mut self.rescan {
            rescan.tick(&mut self.node);
        }
        self.settle();
    }

    fn persisted(&mut self, now: Instant, write: WriteId) {
        self.node.now = self.node.now.max(now);
        self.node.outbox.persisted(write);
        self.node.founded = true;
        self.settle();
    }

    fn loaded(&mut self, _: Instant, _: LoadId, _: Option<Infallible>) {}

    fn poll(&mut self) -> Option<Output<Message, Record, Event, Infallible>> {
        let is_copy = self.node.guard.identity().is_older_copy();
        if self.node.stopped && !is_copy && !self.node.outbox.has_ready() {
            // A stopped node writes and sends nothing new, except that it is an older copy. Outputs
            // that were ready are still correct.
            return None;
        }
        self.node.outbox.poll()
    }

    fn stop_cause(event: &Event) -> Option<&dyn core::error::Error> {
        match event {
            Event::Stopped(why) => Some(why),
            _ => None,
        }
    }

    fn deadline(&self) -> Option<Wake> {
        if self.node.stopped {
            return None;
        }
        let wake = |at: Option<Instant>, why| at.map(|at| Wake { at, why });
        let round = wake(self.proposer.slots.deadline(), "a round or a change");
        let purge = wake(self.purges.deadline(), "a tombstone");
        let rescan = self.rescan.as_ref().and_then(Rescan::deadline);
        let work = Wake::earlier(Wake::earlier(round, purge), wake(rescan, "a rescan"));
        Wake::earlier(work, self.node.guard.deadline())
    }
}
