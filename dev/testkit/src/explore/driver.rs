//! One node as a value, and the driver that takes it through one step.

use core::fmt::Debug;
use core::hash::Hash;

use synod_core::machine::{Batch, Envelope, Ghost, Link, LinkId, Output, WriteId};
use synod_core::{Instant, Machine, NodeId};

use crate::invariant::Violation;

/// The incarnation of every link, also after a restart. The network decides which messages of an
/// earlier incarnation still arrive.
pub const LINK: LinkId = LinkId(1);

/// A message of a host's machine.
pub type Message<H> = <<H as Host>::Machine as Machine>::Message;
/// A record of a host's machine.
pub type Record<H> = <<H as Host>::Machine as Machine>::Record;
/// An event of a host's machine.
pub type Event<H> = <<H as Host>::Machine as Machine>::Event;
/// A load of a host's machine.
pub type Load<H> = <<H as Host>::Machine as Machine>::Load;
/// The answer to a load of a host's machine.
pub type Loaded<H> = <<H as Host>::Machine as Machine>::Loaded;
/// A node of a host.
pub type NodeOf<H> = Node<<H as Host>::Machine, <H as Host>::Disk, <H as Host>::App>;

/// The surroundings of a machine on each node: its configuration, disk and application.
///
/// The results of all methods must depend on their arguments alone, since each step runs once.
pub trait Host: Sized {
    /// The machine.
    type Machine: Machine<Message: Eq + Hash + Clone + Debug, Record: Eq + Hash + Clone>
        + Eq
        + Hash
        + Clone;
    /// The durable content of a disk.
    type Disk: Eq + Hash + Clone;
    /// The state of the application, such as its unanswered requests.
    type App: Eq + Hash + Clone;
    /// An input other than a message: a request, or a time-out.
    type Trigger: Eq + Hash + Copy + Debug;
    /// A result of a step that the invariants need, other than a message.
    type Effect;
    /// The facts about a node that the invariants need. They are computed once for each node.
    type View;

    /// Whether a crash may tear any write of a step. Otherwise it tears only the first, which
    /// leaves fewer states at each depth.
    const TEARS_LATER_WRITES: bool = true;

    /// Returns the ids of all nodes in ascending order. The index of an id is the node's *place*.
    fn ids(&self) -> Vec<NodeId>;

    /// Creates a node: with a new disk, or with the disk of the node that has crashed.
    fn start(&self, id: NodeId, crashed: Option<&NodeOf<Self>>) -> NodeOf<Self>;

    /// Completes the first start of a node, to omit steps that other tests cover.
    fn found(&self, _driver: &mut Driver<'_, Self>) {}

    /// Gives a trigger to the node. The driver carries out the remaining outputs afterwards.
    fn trigger(&self, driver: &mut Driver<'_, Self>, trigger: Self::Trigger);

    /// Gives a message to the node, with [`Driver::step`].
    fn receive(&self, driver: &mut Driver<'_, Self>, envelope: &Envelope<Message<Self>>) {
        driver.step(envelope.clone());
    }

    /// Sends a message of the node. A host omits the messages that it does not explore.
    fn send(&self, driver: &mut Driver<'_, Self>, envelope: Envelope<Message<Self>>) {
        driver.sent.push(envelope);
    }

    /// Checks a write when the machine requests it.
    fn check_write(&self, _driver: &mut Driver<'_, Self>, _records: &Batch<Record<Self>>) {}

    /// Applies a record to the disk, at the moment at which it is durable.
    fn store(&self, driver: &mut Driver<'_, Self>, record: Record<Self>);

    /// Answers a load.
    fn load(&self, _disk: &Self::Disk, _load: &Load<Self>) -> Option<Loaded<Self>> {
        None
    }

    /// Passes an event to the application.
    fn on_event(&self, driver: &mut Driver<'_, Self>, event: Event<Self>);

    /// Checks the machine's own invariants after a step. A panic is a violation.
    fn check(&self, machine: &Self::Machine);

    /// Returns whether the search includes a step with this result.
    fn is_within_bounds(&self, _node: &NodeOf<Self>, _sent: &[Envelope<Message<Self>>]) -> bool {
        true
    }

    /// Returns whether a crash after `kept` more records happens in a write of `len` records.
    /// By default it does not if all of them are durable: a crash after the step leaves the same
    /// disk, and the network may lose the messages that the write has released.
    fn is_torn(&self, kept: usize, len: usize) -> bool {
        kept < len
    }

    /// Returns the view of a node.
    fn view(&self, id: NodeId, node: &NodeOf<Self>) -> Self::View;
}

/// A node as one value.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Node<M: Machine, D, A> {
    /// The real machine.
    pub machine: M,
    /// The durable content of the disk.
    pub disk: D,
    /// The state of the application.
    pub app: A,
    /// The node's time. It stands still unless the host sets it.
    pub now: Instant,
    /// Whether a write stays pending until [`Driver::finish_write`]. Otherwise it is durable within
    /// the step that requests it.
    pub is_slow: bool,
    /// The pending write. Its id does not distinguish states, but the machine must get it back.
    writing: Option<(Ghost<WriteId>, Batch<M::Record>)>,
}

impl<M: Machine, D, A> Node<M, D, A> {
    /// Creates a node with a fast disk, at [`Instant::START`].
    pub const fn new(machine: M, disk: D, app: A) -> Self {
        Self {
            machine,
            disk,
            app,
            now: Instant::START,
            is_slow: false,
            writing: None,
        }
    }

    /// Returns the records of the pending write.
    pub fn writing(&self) -> Option<&Batch<M::Record>> {
        self.writing.as_ref().map(|(_, records)| records)
    }
}

/// The driver of a node during one step.
pub struct Driver<'a, H: Host> {
    host: &'a H,
    /// The id of the node.
    pub id: NodeId,
    /// The node.
    pub node: NodeOf<H>,
    /// The messages of the step so far.
    pub sent: Vec<Envelope<Message<H>>>,
    /// The effects of the step so far.
    pub effects: Vec<H::Effect>,
    pub(super) violation: Option<Violation>,
    /// The number of records that become durable before the node crashes, if it is to crash.
    pub(super) kept: Option<usize>,
    has_crashed: bool,
}

impl<'a, H: Host> Driver<'a, H> {
    pub(super) const fn new(host: &'a H, id: NodeId, node: NodeOf<H>) -> Self {
        Self {
            host,
            id,
            node,
            sent: Vec::new(),
            effects: Vec::new(),
            violation: None,
            kept: None,
            has_crashed: false,
        }
    }

    /// Gives a message to the machine, and carries out its outputs.
    pub fn step(&mut self, envelope: Envelope<Message<H>>) {
        self.node.machine.step(self.node.now, envelope);
        self.drain();
    }

    /// Gives the machine a message that the host has made up, and carries out its outputs.
    pub fn step_from(&mut self, from: NodeId, message: Message<H>) {
        self.step(Envelope {
            from,
            to: self.id,
            link: LINK,
            message,
        });
    }

    /// Fires the timers that are due, and carries out the machine's outputs.
    pub fn tick(&mut self) {
        self.node.machine.tick(self.node.now);
        self.drain();
    }

    /// Makes the pending write durable, if there is one.
    pub fn finish_write(&mut self) {
        if let Some((write, records)) = self.node.writing.take() {
            self.store(records, usize::MAX);
            self.node.machine.persisted(self.node.now, write.0);
        }
    }

    /// Reports that the node has violated `rule` by itself. The first report of a step counts.
    pub fn violate(&mut self, rule: &'static str, evidence: impl core::fmt::Display) {
        let violation = Violation::new(rule, format!("{}: {evidence}", self.id));
        self.violation.get_or_insert(violation);
    }

    /// Returns whether the node has crashed in this step. Its further outputs are lost.
    pub const fn has_crashed(&self) -> bool {
        self.has_crashed
    }

    /// Returns the ids of all other nodes.
    pub fn peers(&self) -> Vec<NodeId> {
        Vec::from_iter(self.host.ids().into_iter().filter(|id| *id != self.id))
    }

    pub(super) fn link_up(&mut self, peer: NodeId) {
        self.node.machine.link(self.node.now, peer, Link::Up(LINK));
    }

    /// Connects a node that has just started to all others.
    pub(super) fn connect(&mut self) {
        for peer in self.peers() {
            self.link_up(peer);
        }
        self.drain();
    }

    /// Crashes the node with `kept` records of its pending write on the disk, if it has so many.
    pub(super) fn crash(&mut self, kept: usize) {
        let pending = self.node.writing.take();
        let records = pending.map_or_else(Batch::new, |(_, records)| records);
        self.has_crashed = kept <= records.len();
        self.store(records, kept);
    }

    /// Starts the node again after a crash.
    pub(super) fn restart(&mut self) {
        self.node = self.host.start(self.id, Some(&self.node));
        self.kept = None;
        self.has_crashed = false;
        self.connect();
    }

    /// Carries out the machine's outputs until there are none, or the node crashes.
    pub(super) fn drain(&mut self) {
        let host = self.host;
        while !self.has_crashed
            && let Some(output) = self.node.machine.poll()
        {
            match output {
                Output::Send(envelope) => host.send(self, envelope),
                Output::Persist(write, records) => self.persist(write, records),
                Output::Load(id, load) => {
                    let answer = host.load(&self.node.disk, &load);
                    self.node.machine.loaded(self.node.now, id, answer);
                }
                Output::Event(event) => host.on_event(self, event),
            }
        }
    }

    fn persist(&mut self, write: WriteId, records: Batch<Record<H>>) {
        let host = self.host;
        host.check_write(self, &records);
        let len = records.len();
        self.node.writing = Some((Ghost(write), records));
        match self.kept {
            _ if self.node.is_slow => {}
            Some(kept) if host.is_torn(kept, len) => self.crash(kept),
            Some(_) | None => {
                self.kept = self.kept.map(|kept| match H::TEARS_LATER_WRITES {
                    true => kept - len,
                    false => usize::MAX,
                });
                self.finish_write();
            }
        }
    }

    fn store(&mut self, records: Batch<Record<H>>, count: usize) {
        let host = self.host;
        for record in records.into_iter().take(count) {
            host.store(self, record);
        }
    }
}
