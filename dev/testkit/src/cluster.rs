//! A cluster without threads, in which messages, writes and time advance only when a test says so.
//!
//! | type | purpose |
//! |---|---|
//! | [`Protocol`] | the trait that a crate implements: how a node starts, and what must hold |
//! | [`Node`] | one machine with its disk; a test can drive it alone and play its peers |
//! | [`Cluster`] | nodes with a network and a clock |
//! | [`Log`], [`LogCluster`] | the layer for replicated logs: leaders, proposals, snapshots |
//! | [`Action`] | the smallest steps of a cluster, one by one or in a random order |
//!
//! After every input and output a node checks the invariants of its machine. The cluster checks
//! that every message survives its codec, that a tick moves the deadline on, and the invariants of
//! the protocol over all nodes. The settings of a protocol and its own actions belong in the
//! tests of its crate: `paxos/tests/single/cluster.rs` is an example for a plain machine, and
//! `raft/tests/it/cluster.rs` for a log. `dev/testkit/log_suite/` has the tests of all logs.
//!
//! | fault | means | do the nodes notice? |
//! |---|---|---|
//! | lost messages | `cut`, `passes`, removal from `network` | no |
//! | late messages | `latency`, `held`, the order in `network` | no |
//! | a broken link | [`Cluster::disconnect`] | yes |
//! | a hanging disk | `stuck` | no |
//! | a suspended process | `hung` | no |
//! | a crash, a torn write | [`Cluster::crash`], [`Cluster::crash_keeping`] | yes |
//! | a lost or restored disk | [`Cluster::start`] | yes |
#![allow(missing_debug_implementations, reason = "settings are closures")]

mod action;
mod log;
mod log_cluster;
mod log_node;
mod node;
mod protocol;
mod schedule;

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use synod_core::machine::{Envelope, Link, LinkId};
use synod_core::{Instant, LogIndex, Machine, NodeId};

pub use action::Action;
pub use log::{Applied, Log, LogStart, Logs, text};
pub use log_cluster::LogCluster;
pub use log_node::{LogNode, Played};
pub use node::Node;
pub use protocol::{Effect, Event, Id, Message, Polling, Protocol, Record};

/// The shortest step of a clock, for the exact bounds of time-outs.
pub const NANO: Duration = Duration::from_nanos(1);

/// Returns the id of a node.
pub const fn n(id: u64) -> NodeId {
    NodeId(id)
}

/// Returns an index of a log.
pub const fn i(index: u64) -> LogIndex {
    LogIndex(index)
}

/// Returns a duration in milliseconds.
pub const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// A test's decision whether a message arrives.
pub type Filter<P> = Rc<dyn Fn(&Envelope<Message<P>>) -> bool>;

/// Nodes, the links between them, and a clock. Disks are fast, and links keep order and lose
/// nothing, unless a test says otherwise.
#[derive(Clone)]
pub struct Cluster<P: Protocol> {
    /// The settings of the nodes, and the state of the protocol's checks.
    pub protocol: P,
    /// When the cluster carries out the outputs of its nodes.
    pub polling: Polling,
    /// The time of all nodes.
    pub now: Instant,
    /// The nodes, including those that have crashed.
    pub nodes: BTreeMap<NodeId, Node<P>>,
    /// The peers that the test plays itself. A node that starts gets a link to each.
    pub played: Vec<NodeId>,
    /// Whether nodes that start from now on check their machines.
    pub is_checked: bool,
    /// Whether [`Protocol::check_alone`] runs after every input, too.
    pub is_thorough: bool,

    /// The messages that can be delivered now, in order.
    pub network: Vec<Envelope<Message<P>>>,
    /// The time that a message takes until it is in `network`.
    pub latency: Duration,
    /// The messages that wait for their latency, each with its time of arrival.
    pub in_transit: VecDeque<(Instant, Envelope<Message<P>>)>,
    /// The directions (from, to) in which messages are lost at their delivery.
    pub cut: Vec<(NodeId, NodeId)>,
    /// Loses the messages for which it returns `false` at their delivery.
    pub passes: Option<Filter<P>>,
    /// The directions (from, to) in which messages stay in `network`.
    pub held: Vec<(NodeId, NodeId)>,
    /// The nodes whose disks complete nothing by themselves. A restart does not end this.
    pub stuck: Vec<NodeId>,
    /// The nodes that take no steps. Their links stay up, and messages to them wait.
    pub hung: Vec<NodeId>,

    /// All messages that nodes have sent, in order.
    pub sent: Vec<Envelope<Message<P>>>,
    /// The messages of nodes that machines have received, in order, if a test asks for them.
    pub received: Option<Vec<Envelope<Message<P>>>>,
    /// All effects of all nodes and starts, in order.
    pub history: Vec<(Instant, NodeId, Effect<P>)>,

    /// The links that are up, in both directions.
    pub(crate) links: BTreeMap<(NodeId, NodeId), LinkId>,
    last_link: LinkId,
    /// The number of starts of each node.
    starts: BTreeMap<NodeId, u64>,
}

impl<P: Protocol> Cluster<P> {
    /// Creates a cluster without nodes.
    pub fn empty(protocol: P, polling: Polling) -> Self {
        Self {
            protocol,
            polling,
            now: Instant::from_millis(1),
            nodes: BTreeMap::new(),
            played: Vec::new(),
            is_checked: true,
            is_thorough: false,
            network: Vec::new(),
            latency: Duration::ZERO,
            in_transit: VecDeque::new(),
            cut: Vec::new(),
            passes: None,
            held: Vec::new(),
            stuck: Vec::new(),
            hung: Vec::new(),
            sent: Vec::new(),
            received: None,
            history: Vec::new(),
            links: BTreeMap::new(),
            last_link: LinkId(0),
            starts: BTreeMap::new(),
        }
    }

    /// Starts a node on `disk`, in place of any node with this id, and links it to all running and
    /// played peers.
    pub fn start(&mut self, id: impl Id, disk: P::Disk) {
        self.start_unlinked(id, disk);
        self.connect_to_all(id);
    }

    /// Starts a node on `disk`, in place of any node with this id.
    pub fn start_unlinked(&mut self, id: impl Id, mut disk: P::Disk) {
        let id = id.node();
        let starts = self.starts.entry(id).or_default();
        synod_sim::Disk::restart(&mut disk);
        let machine = self.protocol.start(id, *starts, &disk, self.now);
        *starts += 1;
        let mut node = Node::from_parts(id, machine, disk, self.now);
        node.is_checked = self.is_checked;
        node.check();
        self.nodes.insert(id, node);
        self.after_input(id);
    }

    /// Starts a node on the durable content of its disk, or on an empty disk at its first start.
    pub fn restart(&mut self, id: impl Id) {
        let old = self.nodes.remove(&id.node());
        self.start(id, old.map(|node| node.disk).unwrap_or_default());
    }

    /// Crashes a node. Its pending writes are lost, and its links go down.
    pub fn crash(&mut self, id: impl Id) {
        self.crash_keeping(id, 0);
    }

    /// Crashes a node after the first `kept` records of its pending writes have reached the disk.
    pub fn crash_keeping(&mut self, id: impl Id, kept: usize) {
        let id = id.node();
        let records = self.node_mut(id).crash(kept);
        self.history.push((self.now, id, Effect::Stored(records)));
        for peer in self.ids().into_iter().filter(|peer| *peer != id) {
            self.disconnect(id, peer);
            if !P::OUTLIVES_LINKS {
                // A new connection is refused.
                self.disconnect(id, peer);
            }
        }
    }

    /// Replaces the link between two nodes by a new one.
    pub fn connect(&mut self, a: impl Id, b: impl Id) {
        self.last_link.0 += 1;
        self.change_link(a.node(), b.node(), Link::Up(self.last_link));
    }

    /// Gives a node new links to all running and played peers.
    pub fn connect_to_all(&mut self, id: impl Id) {
        for peer in [self.running(), self.played.clone()].concat() {
            if peer != id.node() {
                self.connect(id, peer);
            }
        }
    }

    /// Takes the link between two nodes down.
    pub fn disconnect(&mut self, a: impl Id, b: impl Id) {
        self.change_link(a.node(), b.node(), Link::Down);
    }

    /// Loses all messages between two nodes from now on. Their link stays up.
    pub fn part(&mut self, a: impl Id, b: impl Id) {
        self.cut.push((a.node(), b.node()));
        self.cut.push((b.node(), a.node()));
    }

    /// Loses all messages from and to a node from now on. Its links stay up.
    pub fn isolate(&mut self, id: impl Id) {
        for peer in self.ids().into_iter().filter(|peer| *peer != id.node()) {
            self.part(id, peer);
        }
    }

    /// Ends the loss of messages.
    pub fn heal(&mut self) {
        self.cut.clear();
        self.passes = None;
    }

    /// Lets the disk of a node work again.
    pub fn free(&mut self, id: impl Id) {
        self.stuck.retain(|stuck| *stuck != id.node());
        self.after_input(id.node());
    }

    /// Gives a node an input, such as a command of its application, and returns the reply.
    pub fn input<T>(&mut self, id: impl Id, give: impl FnOnce(&mut P::Machine, Instant) -> T) -> T {
        let node = self.node_mut(id);
        let reply = give(&mut node.machine, node.now);
        self.node(id.node()).check_input(self.is_thorough);
        self.after_input(id.node());
        reply
    }

    /// Returns the ids of all nodes.
    pub fn ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// Returns the ids of the nodes that have not crashed.
    pub fn running(&self) -> Vec<NodeId> {
        let running = self.nodes.values().filter(|node| node.up);
        running.map(|node| node.id).collect()
    }

    /// Returns a node.
    pub fn node(&self, id: impl Id) -> &Node<P> {
        &self.nodes[&id.node()]
    }

    /// Returns a node, whose clock shows the time of the cluster.
    pub fn node_mut(&mut self, id: impl Id) -> &mut Node<P> {
        let node = self.nodes.get_mut(&id.node()).expect("it has started");
        node.now = self.now;
        node
    }

    /// Returns the machine of a node. The outputs of direct calls wait for the cluster's next step.
    pub fn machine(&mut self, id: impl Id) -> &mut P::Machine {
        &mut self.node_mut(id).machine
    }

    /// Iterates over the events of all nodes and starts, in order.
    pub fn events(&self) -> impl Iterator<Item = (NodeId, &Event<P>)> {
        let history = self.history.iter();
        history.filter_map(|(_, id, effect)| Some((*id, effect.event()?)))
    }

    fn change_link(&mut self, a: NodeId, b: NodeId, link: Link) {
        let ways = [(a, b), (b, a)];
        if !P::OUTLIVES_LINKS {
            let stays = |envelope: &Envelope<_>| !ways.contains(&(envelope.from, envelope.to));
            self.network.retain(stays);
            self.in_transit.retain(|(_, envelope)| stays(envelope));
        }
        for (at, peer) in ways {
            match link {
                Link::Up(id) => self.links.insert((at, peer), id),
                Link::Down => self.links.remove(&(at, peer)),
            };
            if self.nodes.get(&at).is_some_and(|node| node.up) {
                self.input(at, |machine, now| machine.link(now, peer, link));
            }
        }
    }
}
