//! The dispatch of inputs, the coordinator and the replica.

mod admission;
mod copies;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::convert::Infallible;

use bytes::Bytes;
use synod_core::io::Ticketed;
use synod_core::journal::Journaled;
use synod_core::machine::{Envelope, Link, LinkId, LoadId, Outbox, Output, Ticket, Wake, WriteId};
use synod_core::machine::{Ghost, StorageId, entropy, mix};
use synod_core::replication::StorageGuard;
use synod_core::{Instant, Machine, NodeId};
use synod_quorum::{NodeSet, ReadWriteQuorums};

use super::config::{Config, planted};
use super::error::{Error, StartError};
use super::message::{Answer, Body, Message, OperationId, Request, Version};
use super::operation::Operation;
use super::record::{Identity, OVERHEAD_BYTES, Record, Stored};
use crate::window::Window;

const MAX_KEY_BYTES: usize = 1 << 10;
const MAX_VALUE_BYTES: usize = 1 << 20;
const MAX_OPERATIONS: usize = 1024;
/// The limit for requests that wait for the disk. A quorum does not wait for a replica whose disk
/// hangs, so without a limit that replica would collect requests until its memory is full.
const MAX_BACKLOG_BYTES: usize = 64 << 20;

/// One member of a cluster of registers: a replica of all keys, and the coordinator of the reads
/// and writes that its application requests.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Abd {
    quorums: ReadWriteQuorums,
    config: Config,
    identity: Identity,
    guard: StorageGuard,
    /// The random id of this start. It keeps tags and answers apart from those of earlier starts.
    start: u64,
    /// The write that records the admission of this node, until it is durable.
    admission: Option<WriteId>,
    /// The reason why the node has stopped.
    refusal: Option<Error>,
    /// The registers, including the writes that are not durable yet.
    stored: Stored,
    backlog_bytes: usize,
    /// The members whose requests the backlog had no room for.
    ignored: NodeSet,
    /// The open operations. All have the same time-out, so the first is the next to expire.
    operations: BTreeMap<Ticket, Operation>,
    window: Window,
    last_ticket: Ticket,
    max_value_bytes: usize,
    links: BTreeMap<NodeId, LinkId>,
    /// A note is an answer that waits for the disk, with its receiver and the size of its request.
    outbox: Outbox<Message, Record, Event, Infallible, (NodeId, Body, usize)>,
    dropped: Ghost<u64>,
    /// The time of the latest command or message.
    now: Ghost<Instant>,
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

impl Abd {
    /// Starts the member `id` from the content of its storage. All members need the same `quorums`,
    /// at every start.
    ///
    /// # Errors
    ///
    /// [`StartError`], mostly for a storage that does not fit `id` or `quorums`.
    pub fn new(
        id: NodeId,
        quorums: ReadWriteQuorums,
        config: Config,
        mut stored: Stored,
    ) -> Result<Self, StartError> {
        let random = config.seed.or_else(entropy).ok_or(StartError::NoEntropy)?;
        let random = mix(random, id.0);
        let is_repeated = planted!(config, RepeatedStart);
        let identity = admission::identify(id, &quorums, stored.identity.take(), random)?;
        let mut node = Self {
            guard: copies::guard(&identity, &mut stored, &config, random),
            identity,
            start: if is_repeated { id.0 } else { random },
            quorums,
            config,
            admission: None,
            refusal: None,
            stored,
            backlog_bytes: 0,
            ignored: NodeSet::EMPTY,
            operations: BTreeMap::new(),
            window: Window::default(),
            last_ticket: Ticket(0),
            max_value_bytes: MAX_VALUE_BYTES,
            links: BTreeMap::new(),
            outbox: Outbox::new(1),
            dropped: Ghost(0),
            now: Ghost(Instant::START),
        };
        node.write_identity();
        node.obey_guard();
        Ok(node)
    }

    /// Returns the number of ignored messages: those from other than the admitted storages of
    /// members, and requests beyond a limit or before the admission of this node.
    #[must_use]
    pub const fn dropped(&self) -> u64 {
        self.dropped.0
    }

    /// Sends the current request of an operation to those of `members` that have not answered it.
    /// An operation with a large value may have to wait for the window instead.
    fn request(&mut self, ticket: Ticket, members: NodeSet) {
        let Some(operation) = self.operations.get(&ticket).filter(|_| self.is_admitted()) else {
            return;
        };
        // An operation that has waited owes its request to all members.
        let members = if self.window.is_waiting(ticket) {
            self.members()
        } else {
            members
        };
        if !self.window.reserve(ticket, operation.len) {
            return;
        }
        let key = operation.key.clone();
        let (request, answered) = operation.request(self.window.allowance(ticket));
        for position in members - answered {
            let body = Body::Request((self.start, ticket), key.clone(), request.clone());
            // A request depends on no record: its id is random, and all peers know this storage.
            self.send_now(self.quorums.members()[position], body);
        }
    }

    fn request_all(&mut self, members: NodeSet) {
        for ticket in Vec::from_iter(self.operations.keys().copied()) {
            self.request(ticket, members);
        }
    }

    /// Sends the requests of the operations for which the window has room again.
    fn request_waiting(&mut self) {
        while let Some(ticket) = self.window.next() {
            self.request(ticket, self.members());
            if self.window.next() == Some(ticket) {
                return;
            }
        }
    }

    fn on_request(&mut self, from: NodeId, id: OperationId, key: &[u8], request: Request) {
        if self.backlog_bytes >= MAX_BACKLOG_BYTES {
            self.ignored = self.ignored | self.only(from);
            return *self.dropped += 1;
        }
        let mut size = OVERHEAD_BYTES + key.len();
        let has_room = match &request {
            Request::Read(_) => true,
            Request::Query(len) => self
                .stored
                .has_room(key, clamp(*len), self.config.limit_bytes),
            Request::Store(version) => {
                size += version.value.len();
                self.store(key, version)
            }
        };
        let mut held = self.stored.registers.get(key).cloned();
        match (request, &mut held) {
            (Request::Read(allowed), Some(held)) if held.value.len() as u64 > allowed => {
                // A length counts for no quorum, so it need not be durable.
                return self.send_now(from, Body::TooLong(id, held.value.len() as u64));
            }
            (Request::Query(_) | Request::Store(_), Some(held)) => held.value = Bytes::new(),
            (Request::Read(_), _) | (_, None) => {}
        }
        let is_full = !has_room;
        let answer = Body::Answer(id, Answer { held, is_full });
        if planted!(self.config, AnswerBeforeDisk) {
            return self.send_now(from, answer);
        }
        // The answer to a read waits as well: the reader takes it as proof of a durable copy.
        self.backlog_bytes += size;
        self.outbox.note_after((from, answer, size));
    }

    /// Replaces an earlier version. Returns `false` if there is no room for that.
    fn store(&mut self, key: &[u8], version: &Version) -> bool {
        let held = self.stored.registers.get(key);
        if held.is_some_and(|held| held.tag >= version.tag) {
            return true;
        }
        // The limit itself refuses new writes. A version that some replicas have stored needs room
        // at the others, too, or no read of its key could write it back.
        let limit = self.config.limit_bytes.saturating_mul(2);
        let has_room = self.stored.has_room(key, version.value.len(), limit);
        if has_room {
            let record = Record::register(key, version.clone());
            record.clone().apply(&mut self.stored);
            self.outbox.write(record);
            if !planted!(self.config, MarkerNotRenewed) {
                self.guard.note_write(*self.now);
                self.obey_guard();
            }
        }
        has_room
    }

    /// Repeats a read, once the window has room for the value that `from` has.
    fn on_too_long(&mut self, from: NodeId, (start, ticket): OperationId, len: usize) {
        let operation = self.operations.get_mut(&ticket);
        if let Some(operation) = operation.filter(|it| start == self.start && !it.is_storing) {
            operation.len = operation.len.max(len);
            self.request(ticket, self.only(from));
        }
    }

    fn on_answer(&mut self, from: NodeId, (start, ticket): OperationId, answer: Answer) {
        let member = self.only(from);
        let operation = self.operations.get_mut(&ticket);
        let Some(operation) = operation.filter(|_| start == self.start) else {
            return;
        };
        operation.observe(member, answer);
        let begins = operation.may_store(&self.quorums);
        if begins {
            if planted!(self.config, IgnoredTags) && operation.value.is_some() {
                operation.version = None;
            }
            let is_repeated = planted!(self.config, RepeatedTag);
            operation.become_storing((start, if is_repeated { Ticket(0) } else { ticket }));
        }
        let skips = planted!(self.config, NoWriteBack) && begins && operation.value.is_none();
        if operation.is_done(&self.quorums) || skips {
            let value = operation.version.take().map(|version| version.value);
            self.end(ticket, Ok(value));
        } else if operation.is_refused(&self.quorums) {
            let error = operation.failure(&self.quorums);
            self.end(ticket, Err(error));
        } else if begins {
            self.request(ticket, self.members());
        }
    }

    /// A result depends on no write: each answer was durable at its replica, also at this node. It
    /// only waits for the admission, to prove that this node will never need all members again.
    fn end(&mut self, ticket: Ticket, result: Result<Option<Bytes>, Error>) {
        self.operations.remove(&ticket);
        self.window.release(ticket);
        match self.admission {
            Some(_) => self.outbox.event_after(Event::Done(ticket, result)),
            None => self.outbox.event_now(Event::Done(ticket, result)),
        }
    }

    fn dispatch(&mut self, from: NodeId, storage: StorageId, body: Body) {
        match body {
            Body::Introduction(said) => self.on_introduction(from, storage, &said),
            _ if self.only(from).is_empty() || self.is_older_copy() => *self.dropped += 1,
            Body::Hello(quorums, own) if quorums == self.identity.quorums => {
                self.on_hello(from, storage, own);
            }
            // The peer's storage is not recorded, so that the peer can return with a new one.
            Body::Hello(..) => self.become_refused(Error::OtherQuorums(from)),
            _ if !self.trusts(from, storage) => *self.dropped += 1,
            Body::Request(id, key, request) => self.on_request(from, id, &key, request),
            Body::Answer(id, answer) => self.on_answer(from, id, answer),
            Body::TooLong(id, len) => self.on_too_long(from, id, clamp(len)),
        }
    }

    /// Sends a message to a peer, or passes it to this node's own replica or coordinator.
    fn send_now(&mut self, to: NodeId, body: Body) {
        if to == self.identity.node {
            self.dispatch(to, self.identity.storage, body);
        } else if let Some(envelope) = self.envelope(to, body).filter(|_| !self.is_older_copy()) {
            self.outbox.send_now(envelope);
        }
    }

    fn envelope(&self, to: NodeId, body: Body) -> Option<Envelope<Message>> {
        let storage = self.identity.storage;
        Some(Envelope {
            from: self.identity.node,
            to,
            link: *self.links.get(&to)?,
            message: Message { storage, body },
        })
    }

    fn members(&self) -> NodeSet {
        self.quorums.reads().all()
    }

    /// Returns the set of `node` alone, which is empty if the node is not a member.
    fn only(&self, node: NodeId) -> NodeSet {
        self.quorums.reads().set([node])
    }
}

/// Limits a length that a peer has named to that of the longest value.
fn clamp(len: u64) -> usize {
    len.min(MAX_VALUE_BYTES as u64) as usize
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
        if let Some(refusal) = &self.refusal {
            return Err(refusal.clone());
        }
        let (key, value) = match command {
            Command::Read(key) => (key, None),
            Command::Write(key, value) => (key, Some(value)),
        };
        if key.len() > MAX_KEY_BYTES {
            return Err(Error::KeyTooLong(key.len(), MAX_KEY_BYTES));
        }
        let len = value.as_ref().map_or(0, Bytes::len);
        if len > self.max_value_bytes {
            return Err(Error::ValueTooLong(len, self.max_value_bytes));
        }
        if self.operations.len() >= MAX_OPERATIONS {
            return Err(Error::Busy(MAX_OPERATIONS));
        }
        *self.now = now;
        self.last_ticket.0 += 1;
        let operation = self.operations.entry(self.last_ticket).or_default();
        operation.key = key;
        operation.value = value;
        operation.len = len;
        operation.deadline = now + self.config.timeout;
        self.request(self.last_ticket, self.members());
        Ok(self.last_ticket)
    }

    fn step(&mut self, now: Instant, Envelope { from, message, .. }: Envelope<Message>) {
        *self.now = now;
        self.dispatch(from, message.storage, message.body);
    }

    fn link(&mut self, _: Instant, peer: NodeId, link: Link) {
        self.outbox.purge(peer);
        self.links.remove(&peer);
        if let Link::Up(link) = link {
            self.links.insert(peer, link);
            self.greet(peer);
        }
        self.guard.link(peer, self.links.contains_key(&peer));
        self.obey_guard();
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
        self.guard.tick(now);
        self.obey_guard();
        while let Some((ticket, operation)) = self.operations.first_key_value()
            && operation.deadline <= now
        {
            let error = if !self.is_admitted() {
                let others = self.members() - self.identity.admitted_by;
                Error::NotAdmitted(self.quorums.reads().nodes(others).collect())
            } else if let Some(exceeded) = self.window.refusal(*ticket) {
                Error::Congested(exceeded.limit)
            } else {
                operation.failure(&self.quorums)
            };
            self.end(*ticket, Err(error));
        }
    }

    fn persisted(&mut self, _: Instant, write: WriteId) {
        self.admission.take_if(|admission| *admission <= write);
        self.outbox.persisted(write);
    }

    fn loaded(&mut self, _: Instant, _: LoadId, _: Option<Infallible>) {}

    fn poll(&mut self) -> Option<Output<Message, Record, Event, Infallible>> {
        loop {
            self.request_waiting();
            let Some((to, answer, size)) = self.outbox.next_note() else {
                return self.outbox.poll();
            };
            self.backlog_bytes -= size;
            self.send_now(to, answer);
            if self.backlog_bytes < MAX_BACKLOG_BYTES / 2 && !self.ignored.is_empty() {
                let ignored = core::mem::take(&mut self.ignored);
                self.ask_to_repeat(ignored);
            }
        }
    }

    fn deadline(&self) -> Option<Wake> {
        let timeout = self.operations.values().next().map(|first| Wake {
            at: first.deadline,
            why: "time-out",
        });
        Wake::earlier(timeout, self.guard.deadline())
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
