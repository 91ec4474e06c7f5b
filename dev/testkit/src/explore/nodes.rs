//! The nodes and messages of a cluster by their numbers, and the steps of single nodes.

use core::any::Any;
use core::hash::{Hash, Hasher};
use core::panic::AssertUnwindSafe;
use std::collections::HashMap;
use std::panic::catch_unwind;
use std::rc::Rc;

use synod_core::NodeId;
use synod_core::machine::Envelope;

use super::driver::{Driver, Host, Message, NodeOf};
use super::hasher::Fast;
use super::table::Table;
use crate::invariant::{NO_PANIC, Violation};

/// The most nodes of a cluster.
pub const MAX_NODES: usize = 8;

/// All distinct nodes and messages that a search has met, and the steps between the nodes.
///
/// A step depends only on the node and its input. Millions of states of a cluster consist of some
/// thousand distinct nodes, so each step runs once and is then looked up.
pub struct Nodes<H: Host> {
    /// The host of all nodes.
    pub host: H,
    /// The id of the node at each place.
    pub ids: Vec<NodeId>,
    nodes: Table<NodeOf<H>>,
    views: Vec<H::View>,
    messages: Table<Envelope<Message<H>>>,
    steps: Steps<H>,
}

/// The result of each action at each node that a search has tried.
type Steps<H> = HashMap<(u32, Action<<H as Host>::Trigger>), Option<Rc<Step<H>>>, Fast>;

impl<H: Host> Nodes<H> {
    /// Creates empty tables.
    pub fn new(host: H) -> Self {
        Self {
            ids: host.ids(),
            host,
            nodes: Table::default(),
            views: Vec::new(),
            messages: Table::default(),
            steps: HashMap::default(),
        }
    }

    /// Starts all nodes for the first time. Returns their numbers, and their messages.
    pub fn found(&mut self) -> ([u32; MAX_NODES], Vec<Packet>) {
        let mut numbers = [0; MAX_NODES];
        let mut packets = Vec::new();
        for (place, id) in self.ids.clone().into_iter().enumerate() {
            let mut driver = Driver::new(&self.host, id, self.host.start(id, None));
            driver.connect();
            self.host.found(&mut driver);
            driver.drain();
            assert_eq!(driver.violation, None);
            let Driver { node, sent, .. } = driver;
            numbers[place] = self.number(id, node);
            packets.extend(sent.into_iter().map(|envelope| self.packet(envelope)));
        }
        (numbers, packets)
    }

    /// Returns the step of the node with this number. Returns `None` if the step exceeds the
    /// bounds, or does not reach the record at which the node is to crash.
    pub fn step(&mut self, node: u32, action: Action<H::Trigger>) -> Option<Rc<Step<H>>> {
        if let Some(step) = self.steps.get(&(node, action)) {
            return step.clone();
        }
        let step = self.take_step(node, action).map(Rc::new);
        self.steps.insert((node, action), step.clone());
        step
    }

    /// Returns the node with this number.
    pub fn node(&self, number: u32) -> &NodeOf<H> {
        &self.nodes[number]
    }

    /// Returns the view of the node with this number.
    pub fn view(&self, number: u32) -> &H::View {
        &self.views[number as usize]
    }

    /// Returns the message in a packet.
    pub fn envelope(&self, packet: Packet) -> &Envelope<Message<H>> {
        &self.messages[packet.number]
    }

    /// Returns the packet of a message.
    pub fn packet(&mut self, envelope: Envelope<Message<H>>) -> Packet {
        Packet {
            from: self.place(envelope.from) as u8,
            to: self.place(envelope.to) as u8,
            number: self.messages.number(envelope),
        }
    }

    /// Returns the place of a node.
    pub fn place(&self, id: NodeId) -> usize {
        self.ids.binary_search(&id).expect("the node exists")
    }

    /// Returns an action as text.
    pub fn describe(&self, action: Action<H::Trigger>) -> String {
        let input = match action.input {
            Input::Message(packet) => {
                let Envelope { from, message, .. } = self.envelope(packet);
                format!(" gets from {from} {message:?}")
            }
            Input::Trigger(trigger) => format!(" gets {trigger:?}"),
            Input::LinkUp(peer) => format!(" gets a new link to {}", self.ids[peer]),
            Input::Break(peer) => format!(" has its link to {} break", self.ids[peer]),
            Input::Nothing => String::new(),
        };
        let crash = |kept| format!(", crashes with {kept} records kept, and restarts");
        let crash = action.kept.map(crash).unwrap_or_default();
        format!("{}{input}{crash}", self.ids[action.place])
    }

    fn number(&mut self, id: NodeId, node: NodeOf<H>) -> u32 {
        let number = self.nodes.number(node);
        if number as usize == self.views.len() {
            self.views.push(self.host.view(id, &self.nodes[number]));
        }
        number
    }

    fn take_step(&mut self, node: u32, action: Action<H::Trigger>) -> Option<Step<H>> {
        let id = self.ids[action.place];
        let unchanged = || Driver::new(&self.host, id, self.nodes[node].clone());
        let mut driver = unchanged();
        let ran = catch_unwind(AssertUnwindSafe(|| self.drive(&mut driver, action)));
        let sent_before_crash = ran.unwrap_or_else(|panic| {
            driver = unchanged();
            driver.violate(NO_PANIC, panic_text(&*panic));
            Some(0)
        })?;
        if !self.host.is_within_bounds(&driver.node, &driver.sent) {
            return None;
        }
        let Driver {
            node,
            sent,
            effects,
            violation,
            ..
        } = driver;
        Some(Step {
            node: self.number(id, node),
            sent: sent.into_iter().map(|sent| self.packet(sent)).collect(),
            sent_before_crash,
            effects,
            violation,
        })
    }

    /// Takes a node through an action. Returns the number of messages before its crash, or `None`
    /// if the crash cannot happen.
    fn drive(&self, driver: &mut Driver<'_, H>, action: Action<H::Trigger>) -> Option<usize> {
        driver.kept = action.kept;
        match action.input {
            Input::Nothing => driver.crash(action.kept?),
            // The write stays pending, and a later crash can tear it.
            _ if action.is_crash() && driver.node.is_slow => return None,
            Input::Message(packet) => self.host.receive(driver, self.envelope(packet)),
            Input::Trigger(trigger) => {
                self.host.trigger(driver, trigger);
                driver.drain();
            }
            Input::LinkUp(peer) => {
                driver.link_up(self.ids[peer]);
                driver.drain();
            }
            Input::Break(_) => {}
        }
        self.host.check(&driver.node.machine);
        let Some(kept) = driver.kept else {
            return Some(0);
        };
        // The end of the step counts as a write without records.
        if !driver.has_crashed() && !self.host.is_torn(kept, 0) {
            return None;
        }
        let sent_before_crash = driver.sent.len();
        driver.restart();
        self.host.check(&driver.node.machine);
        Some(sent_before_crash)
    }
}

fn panic_text(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.unwrap_or_else(|| panic.downcast_ref::<&str>().unwrap_or(&""))
}

/// An input at one node, possibly with a crash.
///
/// A crash and the next start are one step. No input reaches a node that is down, so a later start
/// equals an immediate one after which the node receives nothing for a while.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Action<T> {
    /// The place of the node.
    pub place: usize,
    /// The input.
    pub input: Input<T>,
    /// The number of records that become durable before the node crashes, if it crashes.
    pub kept: Option<usize>,
}

impl<T> Action<T> {
    /// Creates an action without a crash.
    pub const fn new(place: usize, input: Input<T>) -> Self {
        let kept = None;
        Self { place, input, kept }
    }

    /// Creates the arrival of a message.
    pub const fn deliver(packet: Packet) -> Self {
        Self::new(packet.to(), Input::Message(packet))
    }

    /// Creates a trigger at a node.
    pub const fn trigger(place: usize, trigger: T) -> Self {
        Self::new(place, Input::Trigger(trigger))
    }

    /// Creates a crash between two inputs, which leaves `kept` records of the pending write.
    pub fn crash(place: usize, kept: usize) -> Self {
        Self::new(place, Input::Nothing).torn(kept)
    }

    /// Returns the same action with a crash after `kept` records of its writes.
    pub fn torn(self, kept: usize) -> Self {
        let kept = Some(kept);
        Self { kept, ..self }
    }

    /// Returns whether the node crashes and restarts.
    pub const fn is_crash(&self) -> bool {
        self.kept.is_some()
    }
}

/// An input of a node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Input<T> {
    /// A message arrives.
    Message(Packet),
    /// See [`Host::Trigger`].
    Trigger(T),
    /// The node learns of a new link to the peer at this place.
    LinkUp(usize),
    /// The link to the peer at this place breaks. Neither end notices it yet.
    Break(usize),
    /// The node only crashes.
    Nothing,
}

/// A message by its number. Packets sort in the order in which the search has met their messages.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Packet {
    number: u32,
    from: u8,
    to: u8,
}

impl Packet {
    /// Returns the place of the sender.
    pub const fn from(self) -> usize {
        self.from as usize
    }

    /// Returns the place of the receiver.
    pub const fn to(self) -> usize {
        self.to as usize
    }
}

/// The number determines the rest, and a search hashes little else than packets.
impl Hash for Packet {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.number.hash(hasher);
    }
}

/// The result of an action at one node.
pub struct Step<H: Host> {
    /// The number of the node after the step.
    pub node: u32,
    /// The messages, in the order in which the node has sent them.
    pub sent: Vec<Packet>,
    /// The number of messages that the node has sent before it crashed. It is 0 without a crash.
    pub sent_before_crash: usize,
    /// The effects.
    pub effects: Vec<H::Effect>,
    /// The invariant that the node has violated by itself.
    pub violation: Option<Violation>,
}

impl<H: Host> Step<H> {
    /// Returns whether the step has neither an effect nor a violation.
    pub const fn is_unremarkable(&self) -> bool {
        self.effects.is_empty() && self.violation.is_none()
    }
}
