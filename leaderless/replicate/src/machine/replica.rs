//! The machine: it passes each input to the job that it concerns.

mod members;

use core::convert::Infallible;

use bytes::Bytes;
use synod_core::io::Ticketed;
use synod_core::machine::{Envelope, Link, LoadId, Output, Ticket, Wake, WriteId, mix};
use synod_core::replication::StorageStart;
use synod_core::{Instant, Machine, NodeId};

use super::change::Changes;
use super::command::{Command, Event};
use super::config::{Config, StartError};
use super::coordinator::Coordinator;
use super::identity::{self, Age, Identity};
use super::message::{Answer, Body, Get, Mark, Message, Standing};
use super::node::Node;
use super::planted::planted;
use super::record::{Change, Record, Stored};
use super::repair::Repair;
use super::summary::exchange;
use super::writer::Writer;
use super::{admission, links, listing, summary, upkeep};
use crate::entry::{Entry, Key};
use crate::partition::weight;
use crate::vector::{Dot, Vector};
use crate::versions::Versions;

/// One node of an N/W/R cluster.
#[derive(Clone, Debug)]
pub struct Replica {
    node: Node,
    coordinator: Coordinator,
    writer: Writer,
    identity: Identity,
    changes: Changes,
    repair: Repair,
    next_upkeep: Instant,
    tickets: u64,
    refused_hints: u64,
    ignored_requests: u64,
}

impl Replica {
    /// Starts a node from the content of its disk.
    ///
    /// # Errors
    ///
    /// The disk belongs to another node or cluster, or a setting is out of range.
    pub fn new(config: Config, stored: Stored, now: Instant) -> Result<Self, StartError> {
        config.check(stored.owner)?;
        let mut node = Node::new(config, stored);
        if node.stored.owner.is_none() {
            let Config { id, cluster, .. } = node.config;
            super::filling::store_blank(&mut node, |_, _, _| true);
            node.record(Change::Start { id, cluster });
        }
        identity::begin_start(&mut node, now, StorageStart::default());
        let mut replica = Self {
            changes: Changes::new(&node),
            identity: Identity::default(),
            next_upkeep: now + node.config.compare_every,
            coordinator: Coordinator::default(),
            writer: Writer::new(node.config.random),
            repair: Repair::new(&mut node, now),
            node,
            tickets: 0,
            refused_hints: 0,
            ignored_requests: 0,
        };
        replica.receive_own(now);
        Ok(replica)
    }

    /// Returns the values that this node has of a key, durable or not.
    #[must_use]
    pub fn local(&self, key: impl AsRef<[u8]>) -> Versions {
        let key = Key::new(Bytes::copy_from_slice(key.as_ref()));
        Versions::new(&key, self.node.entry(&key))
    }

    /// Takes a body on a link that is not open yet.
    fn open(&mut self, now: Instant, peer: NodeId, body: Body) {
        let is_related = matches!(&body, Body::Introduction { start, sample, .. }
            if admission::is_related(&self.node, *start, sample));
        let Some(state) = self.node.peers.get_mut(&peer) else {
            return;
        };
        self.node.is_stirred = true;
        let (link, is_due) = (state.link, state.has_hello);
        let (start, mark) = match body {
            Body::Hello { start, mark } if is_due => (start, mark),
            Body::Greeting => {
                state.has_greeted = true;
                return;
            }
            Body::Introduction { key, .. } => {
                (state.key, state.is_related) = (Some(key), is_related);
                return;
            }
            Body::Members { .. } | Body::Report { .. } => return self.receive(now, peer, body),
            _ => return,
        };
        self.check_age(now, peer, start, mark);

        let node = &mut self.node;
        node.links.insert(peer, links::Link::new(link));
        self.writer.on_link(peer);
        identity::tell_start(node, peer);
        self.repair.on_link(node, now, peer);
        self.coordinator.review(node, now);
    }

    /// Fills again if a peer knows more of this node than this node does.
    fn check_age(&mut self, now: Instant, peer: NodeId, start: StorageStart, mark: Option<Mark>) {
        let node = &mut self.node;
        let age = self.identity.age(node, &self.writer, peer, start, mark);
        if age == Age::Current {
            return;
        }

        self.changes.on_older_disk(node);
        // In this order, no crash leaves a disk that passes for filled.
        (0..=u8::MAX).for_each(|partition| super::filling::store(node, partition, false));
        if age == Age::OlderMachine {
            // The peer's start differs each time that the machine goes back to the same point.
            let parts = [start.number, start.token, now.as_nanos()];
            let process = parts.into_iter().fold(self.writer.mark.digest, mix);
            self.writer.disown(node, process);
        }
        self.repair.fill_again(node, now);
        if age == Age::OlderMachine {
            self.coordinator.start_over(node);
        }
        identity::begin_start(node, now, start);
    }

    fn receive(&mut self, now: Instant, from: NodeId, body: Body) {
        let node = &mut self.node;
        match body {
            Body::Put { ticket, .. } if node.check_backlog().is_err() => {
                self.ignored_requests += 1;
                node.send(from, Body::Busy { ticket });
            }
            Body::Hello { .. } | Body::Introduction { .. } | Body::Greeting => {}
            Body::Members { list, is_related } => self.on_members(now, from, *list, is_related),
            Body::Report { report } => {
                node.is_stirred = true;
                match from == node.config.id {
                    true => self.changes.on_durable(node, &report),
                    false => self.repair.on_report(node, from, *report),
                }
            }
            Body::Copies { count } => {
                node.is_stirred = true;
                if let Some(peer) = node.peers.get_mut(&from) {
                    peer.copies = Some(count);
                }
            }
            Body::Loss { number, partitions } => self.on_loss(number, &partitions),
            // The peer may have answered before it had fetched the data of this node's list.
            Body::Peeked { .. } | Body::Listed { .. }
                if (node.peers.get(&from)).is_some_and(|it| it.number < node.list.number) => {}
            Body::Started { start } => _ = node.record(Change::Met { peer: from, start }),
            Body::Wrote { mark } => _ = self.identity.marks.insert(from, mark),
            Body::Peek { get, named } => {
                if let Some(answer) = look_up(node, from, &get, &named) {
                    let ticket = get.ticket;
                    node.send(from, Body::Peeked { ticket, answer });
                }
            }
            Body::Begin { ticket, write } => {
                let partition = write.key.partition();
                match self.writer.begin(node, write) {
                    Ok((entry, dot)) => {
                        node.send(from, Body::Begun { ticket, entry, dot });
                        node.send_when_durable(partition, from, Body::Stored { ticket });
                    }
                    Err(why) => node.send(from, Body::Refused { ticket, why }),
                }
            }
            Body::Put {
                ticket,
                key,
                mut entry,
                dot,
            } => {
                node.prune(&mut entry);
                let partition = key.partition();
                if self.put(key, &entry, dot) {
                    let answer = Body::Stored { ticket };
                    self.node.send_when_durable(partition, from, answer);
                }
            }
            Body::Peeked { ticket, .. }
            | Body::Listed { ticket, .. }
            | Body::Large { ticket, .. }
            | Body::Busy { ticket }
            | Body::Begun { ticket, .. }
            | Body::Refused { ticket, .. }
            | Body::Stored { ticket } => self.coordinator.on_answer(node, from, ticket, body),
            Body::List { get, range } => listing::answer(node, from, &get, &range),
            Body::Summary { summary } => self.repair.on_summary(node, now, from, summary),
            Body::Numbered { number, echo } => {
                exchange(node, from).number = number;
                exchange(node, from).echo = echo;
            }
            Body::Retract { partition } => _ = exchange(node, from).heard.remove(&partition),
            Body::Durable { number, gaps } => summary::on_durable(node, from, number, &gaps),
            Body::Pull { pull } => summary::send_page(node, from, &pull),
            Body::Page { page } => self.repair.on_page(node, now, from, page),
            Body::Taken { partition, edition } => summary::on_taken(node, from, partition, edition),
        }
    }

    /// Joins an entry. Returns `false` if it is a hint that exceeds `max_hint_bytes`.
    fn put(&mut self, key: Key, theirs: &Entry, dot: Option<Dot>) -> bool {
        let node = &mut self.node;
        let mut entry = node.entry_naming(&key, &theirs.context);
        let floor = node.partition(key.partition()).floor();
        if entry.includes(theirs) && dot.is_none_or(|dot| floor.contains(dot)) {
            return true;
        }
        if !node.is_replica(key.partition())
            && node.hint_bytes() + weight(&key, theirs) > node.config.max_hint_bytes
        {
            self.refused_hints += 1;
            return false;
        }
        self.repair.on_values(&key, &entry, theirs);
        if planted!(node.config, DeletionAsAbsence) && entry.siblings.is_empty() {
            entry = Entry::default();
        }
        entry.join(theirs);
        node.set(key, entry, dot);
        true
    }

    fn receive_own(&mut self, now: Instant) {
        loop {
            if let Some(body) = self.node.receive_own() {
                self.receive(now, self.node.config.id, body);
            } else if core::mem::take(&mut self.node.is_stirred) {
                self.follow_members(now);
            } else {
                return;
            }
        }
    }

    fn report(&self, ticket: Ticket) -> Event {
        let status = self.status().into();
        Event::Status { ticket, status }
    }
}

/// Returns the entry that a coordinator asks for, or tells it that the entry is too large.
fn look_up(node: &mut Node, from: NodeId, get: &Get, named: &Vector) -> Option<Answer> {
    let ticket = get.ticket;
    let entry = node.entry_naming(&get.key, named);
    let bytes = entry.bytes() as u64;
    if bytes > get.max_bytes {
        node.send(from, Body::Large { ticket, bytes });
        return None;
    }

    let partition = get.key.partition();
    let was_filled = node.stored.filled.contains(&partition);
    let agrees = get.layout == node.layout;
    // A node that knows fewer than N members has filled without hearing the others.
    let is_filled = node.state(partition).is_filled && (agrees || was_filled);
    let standing = if is_filled || planted!(node.config, FillingCounts) {
        Standing::Filled
    } else if was_filled && node.waits_until.is_none() || agrees && !node.is_replica(partition) {
        Standing::Weak
    } else {
        Standing::Empty
    };
    Some(Answer {
        entry,
        named: Some(named.dots().len() as u64),
        standing,
        is_durable: node.is_durable(&get.key),
    })
}

impl Machine for Replica {
    type Command = Command;
    type Reply = Ticket;
    type Message = Message;
    type Record = Record;
    type Load = Infallible;
    type Loaded = Infallible;
    type Event = Event;

    fn call(&mut self, now: Instant, command: Command) -> Ticket {
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        match command {
            Command::Request(request) => {
                self.node.is_stirred |= !core::mem::replace(&mut self.changes.is_used, true);
                self.coordinator.start(&mut self.node, now, ticket, request);
            }
            Command::Place(layout) => {
                if let Some(list) = self.changes.ask(&self.node, layout) {
                    self.use_list(now, list);
                }
                self.follow_members(now);
                self.node.outbox.event_now(self.report(ticket));
            }
            Command::Init(limit) => {
                self.node.founds_until = self.node.founds_until.max(Some(now + limit));
                self.changes.is_used = true;
                self.follow_members(now);
                self.node.outbox.event_now(self.report(ticket));
            }
            Command::AcceptLoss => {
                self.accept_loss();
                self.node.outbox.event_now(self.report(ticket));
            }
            Command::Status => self.node.outbox.event_now(self.report(ticket)),
        }
        self.receive_own(now);
        ticket
    }

    fn step(&mut self, now: Instant, envelope: Envelope<Message>) {
        let Envelope { from, link, .. } = envelope;
        for body in envelope.message.bodies {
            if self.node.links.get(&from).is_some_and(|it| it.id == link) {
                self.receive(now, from, body);
            } else if (self.node.peers.get(&from)).is_some_and(|it| it.link == link && !it.is_shut)
            {
                self.open(now, from, body);
            }
            self.receive_own(now);
        }
    }

    fn link(&mut self, now: Instant, peer: NodeId, link: Link) {
        if peer == self.node.config.id {
            return;
        }
        self.node.peers.remove(&peer);
        self.close(now, peer);
        if let Link::Up(link) = link {
            admission::introduce(&mut self.node, peer, link);
        }
        self.receive_own(now);
    }

    /// An entry that joins the writes of all replicas must fit into a message.
    fn limit_messages(&mut self, bytes: usize) {
        let share = bytes / (self.node.config.copies.count() + 1);
        self.node.max_entry_bytes = self.node.max_entry_bytes.min(share);
    }

    fn tick(&mut self, now: Instant) {
        if self.next_upkeep <= now {
            self.next_upkeep = now + self.node.config.compare_every;
            upkeep::run(&mut self.node);
        }
        let deferred = self.changes.defers_until.take_if(|until| *until <= now);
        self.node.is_stirred |= deferred.is_some();
        self.identity.renew(&mut self.node, now);
        self.repair.tick(&mut self.node, now);
        self.coordinator.tick(&mut self.node, now);
        self.receive_own(now);
    }

    fn persisted(&mut self, now: Instant, write: WriteId) {
        self.node.persisted(write);
        self.identity.renew(&mut self.node, now);
        self.receive_own(now);
        super::checkpoint::advance(&mut self.node);
    }

    fn loaded(&mut self, _: Instant, _: LoadId, _: Option<Infallible>) {}

    fn poll(&mut self) -> Option<Output<Message, Record, Event, Infallible>> {
        self.node.flush(self.writer.mark);
        self.node.outbox.poll()
    }

    fn deadline(&self) -> Option<Wake> {
        let agreement = self.changes.defers_until.map(|at| Wake {
            at,
            why: "the next list of members",
        });
        let repair = Wake::earlier(Some(self.repair.deadline(&self.node)), agreement);
        Wake::earlier(repair, self.coordinator.deadline())
    }
}

impl Ticketed for Replica {
    fn ticket(reply: &Ticket) -> Option<Ticket> {
        Some(*reply)
    }

    /// A full queue must neither lose a layout nor make the node look stopped.
    fn is_cleanup(command: &Command) -> bool {
        matches!(
            command,
            Command::Place(_) | Command::Init(_) | Command::AcceptLoss | Command::Status
        )
    }

    fn ends(event: &Event) -> Option<Ticket> {
        match event {
            Event::Done { ticket, .. } | Event::Status { ticket, .. } => Some(*ticket),
        }
    }
}
