//! The dispatch of inputs, and the coordination of reads and writes.

mod admission;
mod replica;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::convert::Infallible;

use bytes::Bytes;
use synod_core::io::Ticketed;
use synod_core::machine::{
    Envelope, Ghost, Link, LinkId, LoadId, Outbox, Output, Ticket, Wake, WriteId,
};
use synod_core::{Instant, Machine, NodeId};
use synod_quorum::NodeSet;

use super::config::Config;
use super::error::{Error, StartError};
use super::message::{
    Answer, Body, MAX_KEY_BYTES, MAX_VALUE_BYTES, Message, OVERHEAD_BYTES, OperationId,
};
use super::operation::{Operation, Progress};
use super::record::{Identity, Record, Stored};

const MAX_OPERATIONS: usize = 1024;

/// One member of a cluster of registers: a replica of all keys, and the coordinator of the reads and
/// writes that its application requests.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Abd {
    config: Config,
    identity: Identity,
    standing: Standing,
    /// The registers, including the writes that are not durable yet.
    stored: Stored,
    /// The weight of the requests whose answers wait for the disk.
    backlog_bytes: usize,
    /// The open operations. All have the same time-out, so the first is the next to expire.
    operations: BTreeMap<Ticket, Operation>,
    last_ticket: Ticket,
    max_value_bytes: usize,
    links: BTreeMap<NodeId, LinkId>,
    outbox: Outbox<Message, Record, Event, Infallible, Note>,
    dropped: Ghost<u64>,
}

/// A request to an [`Abd`]. The reply is a ticket, or an error without any effect.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// Reads the value of a key.
    Read(Bytes),
    /// Replaces the value of a key (the first field) by the second field.
    Write(Bytes, Bytes),
}

/// A notification of an [`Abd`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Event {
    /// A command has ended, with the value that it has read or written.
    Done(Ticket, Result<Option<Bytes>, Error>),
    /// A member has refused this node, which refuses all further commands with this error.
    Stopped(Error),
}

/// Whether the node may coordinate operations.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Standing {
    /// The storage is new, and only these members have admitted it.
    Joining(NodeSet),
    /// The number of this start is not durable yet. After a crash, the next start would have the
    /// same number, and repeat the tags of this one.
    Starting,
    Serving,
    Refused(Error),
}

/// An action that waits until all earlier records are durable.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Note {
    Started,
    Answer {
        to: NodeId,
        id: OperationId,
        answer: Answer,
        weight: usize,
    },
}

impl Abd {
    /// Starts a node from the content of its storage.
    ///
    /// # Errors
    ///
    /// [`StartError`], if the storage does not fit the settings.
    pub fn new(config: Config, mut stored: Stored) -> Result<Self, StartError> {
        let mut node = Self {
            identity: admission::next_start(&config, stored.identity.take())?,
            config,
            standing: Standing::Joining(NodeSet::EMPTY),
            stored,
            backlog_bytes: 0,
            operations: BTreeMap::new(),
            last_ticket: Ticket(0),
            max_value_bytes: MAX_VALUE_BYTES,
            links: BTreeMap::new(),
            outbox: Outbox::new(1),
            dropped: Ghost(0),
        };
        node.begin();
        Ok(node)
    }

    /// Returns the number of ignored messages: those from other than the admitted storages of
    /// members, and requests beyond a limit or before the admission of this node.
    #[must_use]
    pub const fn dropped(&self) -> u64 {
        self.dropped.0
    }

    /// Sends the current request of an operation to those of `members` that have not answered it.
    fn request(&mut self, ticket: Ticket, members: NodeSet) {
        let (Standing::Serving, Some(operation)) = (&self.standing, self.operations.get(&ticket))
        else {
            return;
        };
        let key = operation.key.clone();
        let (request, answered) = operation.request();
        let start = self.identity.start;
        let id = OperationId { start, ticket };
        for position in members - answered {
            let member = self.config.quorums.members()[position];
            if member == self.config.id {
                self.on_request(member, id, &key, request.clone());
            } else {
                // A request depends on no record but the number of this start, which is durable.
                self.send_now(member, Body::Request(id, key.clone(), request.clone()));
            }
        }
    }

    fn request_all(&mut self, members: NodeSet) {
        for ticket in Vec::from_iter(self.operations.keys().copied()) {
            self.request(ticket, members);
        }
    }

    fn on_answer(&mut self, from: NodeId, id: OperationId, answer: Answer) {
        let operation = self.operations.get_mut(&id.ticket);
        let operation = operation.filter(|_| id.start == self.identity.start);
        let position = self.config.quorums.reads().position(from);
        let (Some(operation), Some(position)) = (operation, position) else {
            return;
        };
        match operation.on_answer(&self.config, id, position, answer) {
            Progress::Wait => {}
            Progress::Store => self.request(id.ticket, self.members()),
            Progress::Done(result) => {
                self.operations.remove(&id.ticket);
                // Each answer was durable at its replica, also that of this node.
                self.outbox.event_now(Event::Done(id.ticket, result));
            }
        }
    }

    fn members(&self) -> NodeSet {
        self.config.quorums.reads().all()
    }

    /// Returns the set of `node` alone, which is empty if the node is not a member.
    fn only(&self, node: NodeId) -> NodeSet {
        self.config.quorums.reads().set([node])
    }

    fn send_now(&mut self, to: NodeId, body: Body) {
        if let Some(envelope) = self.envelope(to, body) {
            self.outbox.send_now(envelope);
        }
    }

    fn envelope(&self, to: NodeId, body: Body) -> Option<Envelope<Message>> {
        let storage = self.identity.storage;
        Some(Envelope {
            from: self.config.id,
            to,
            link: *self.links.get(&to)?,
            message: Message { storage, body },
        })
    }
}

const fn check_len(what: &'static str, len: usize, limit: usize) -> Result<(), Error> {
    if len > limit {
        return Err(Error::TooLong { what, len, limit });
    }
    Ok(())
}

impl Machine for Abd {
    type Command = Command;
    type Reply = Result<Ticket, Error>;
    type Message = Message;
    type Record = Record;
    type Load = Infallible;
    type Loaded = Infallible;
    type Event = Event;

    fn call(&mut self, now: Instant, command: Command) -> Result<Ticket, Error> {
        if let Standing::Refused(error) = &self.standing {
            return Err(error.clone());
        }
        let (key, value) = match command {
            Command::Read(key) => (key, None),
            Command::Write(key, value) => (key, Some(value)),
        };
        check_len("key", key.len(), MAX_KEY_BYTES)?;
        let len = value.as_ref().map_or(0, Bytes::len);
        check_len("value", len, self.max_value_bytes)?;
        if self.operations.len() >= MAX_OPERATIONS {
            return Err(Error::Busy(MAX_OPERATIONS));
        }
        self.last_ticket.0 += 1;
        let operation = Operation::new(key, value, now + self.config.timeout);
        self.operations.insert(self.last_ticket, operation);
        self.request(self.last_ticket, self.members());
        Ok(self.last_ticket)
    }

    fn step(&mut self, _: Instant, envelope: Envelope<Message>) {
        let from = envelope.from;
        let Message { storage, body } = envelope.message;
        match body {
            Body::Join(quorums) => self.on_join(from, storage, &quorums),
            Body::Admit(admitted) => self.on_admit(from, storage, admitted),
            Body::LostStorage => self.on_refusal(Error::LostStorage(from)),
            Body::OtherQuorums => self.on_refusal(Error::OtherQuorums(from)),
            _ if !self.trusts(from, storage) => *self.dropped += 1,
            Body::Joined => self.request_all(self.only(from)),
            Body::Request(id, key, request) => self.on_request(from, id, &key, request),
            Body::Answer(id, answer) => self.on_answer(from, id, answer),
        }
    }

    /// A link loses messages only when it ends, so a new link is the only reason to send again.
    fn link(&mut self, _: Instant, peer: NodeId, link: Link) {
        self.outbox.purge(peer);
        self.links.remove(&peer);
        if let Link::Up(link) = link {
            self.links.insert(peer, link);
            self.join(peer);
            self.request_all(self.only(peer));
        }
    }

    fn limit_messages(&mut self, bytes: usize) {
        let room = bytes.saturating_sub(MAX_KEY_BYTES + OVERHEAD_BYTES);
        self.max_value_bytes = room.min(MAX_VALUE_BYTES);
    }

    fn stop_cause(event: &Event) -> Option<&dyn core::error::Error> {
        match event {
            Event::Done(..) => None,
            Event::Stopped(cause) => Some(cause),
        }
    }

    fn tick(&mut self, now: Instant) {
        while let Some(first) = self.operations.first_entry()
            && first.get().deadline <= now
        {
            let (ticket, operation) = first.remove_entry();
            let error = if let Standing::Joining(admitted) = self.standing {
                let missing = self.config.quorums.reads().nodes(self.members() - admitted);
                Error::NotAdmitted(missing.collect())
            } else {
                operation.timed_out(&self.config)
            };
            self.outbox.event_now(Event::Done(ticket, Err(error)));
        }
    }

    fn persisted(&mut self, _: Instant, write: WriteId) {
        self.outbox.persisted(write);
    }

    fn loaded(&mut self, _: Instant, _: LoadId, _: Option<Infallible>) {}

    fn poll(&mut self) -> Option<Output<Message, Record, Event, Infallible>> {
        while let Some(note) = self.outbox.next_note() {
            match note {
                Note::Started => self.become_serving(),
                Note::Answer {
                    to,
                    id,
                    answer,
                    weight,
                } => {
                    self.backlog_bytes -= weight;
                    self.answer(to, id, answer);
                }
            }
        }
        self.outbox.poll()
    }

    fn deadline(&self) -> Option<Wake> {
        let at = self.operations.values().next()?.deadline;
        let why = "time-out";
        Some(Wake { at, why })
    }
}

impl Ticketed for Abd {
    fn ticket(reply: &Self::Reply) -> Option<Ticket> {
        reply.as_ref().ok().copied()
    }

    fn ends(event: &Event) -> Option<Ticket> {
        match event {
            Event::Done(ticket, _) => Some(*ticket),
            Event::Stopped(_) => None,
        }
    }
}
