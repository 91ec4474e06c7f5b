//! A network in memory whose links a test takes down and up.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::future::poll_fn;
use core::task::{Context, Poll, Waker};
use std::sync::Mutex;

use super::{lock, wait};
use crate::io::{Delivery, Transport, TransportError};
use crate::machine::{Envelope, Link, LinkId, NodeId};

/// A network in memory. Clones are the same network. [`join`](Self::join) returns the
/// [`MemTransport`] of a node. All nodes that have joined are linked with each other, except for
/// links that are [`cut`](Self::cut).
///
/// ```
/// use synod_core::{NodeId, Transport};
/// use synod_core::io::Delivery;
/// use synod_core::machine::{Envelope, Link};
/// use synod_core::mem::MemNetwork;
///
/// # futures::executor::block_on(async {
/// let network = MemNetwork::new(16);
/// let (one, two) = (network.join(NodeId(1)), network.join(NodeId(2)));
/// let mut arrived = Vec::new();
/// one.recv(&mut arrived).await?;
/// let Some(Delivery::Link(to, Link::Up(link))) = arrived.pop() else { panic!("no link") };
///
/// one.send(&mut vec![Envelope { from: NodeId(1), to, link, message: "hello" }]).await;
/// two.recv(&mut arrived).await?;
/// assert!(matches!(&arrived[..], [Delivery::Link(..), Delivery::Message(e)] if e.message == "hello"));
/// # Ok::<(), synod_core::io::TransportError>(())
/// # }).unwrap();
/// ```
pub struct MemNetwork<M>(Arc<Mutex<Net<M>>>);

struct Net<M> {
    nodes: BTreeMap<NodeId, Port<M>>,
    /// The current incarnation of each link that is up, by its two ends in order.
    links: BTreeMap<(NodeId, NodeId), LinkId>,
    /// The links that are cut, by their two ends in order.
    cut: BTreeSet<(NodeId, NodeId)>,
    /// Directions in which all messages are lost although the link is up.
    mute: BTreeSet<(NodeId, NodeId)>,
    capacity: usize,
    incarnations: u64,
    starts: u64,
    dropped: u64,
}

struct Port<M> {
    start: u64,
    arrived: VecDeque<Delivery<M>>,
    waiting: BTreeMap<NodeId, usize>,
    wakers: Vec<Waker>,
    /// Whether a driver has received something, and so knows the current links.
    has_served: bool,
}

impl<M> Clone for MemNetwork<M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<M> fmt::Debug for MemNetwork<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let net = lock(&self.0);
        f.debug_struct("MemNetwork")
            .field("nodes", &net.nodes.keys())
            .field("links", &net.links)
            .field("dropped", &net.dropped)
            .finish_non_exhaustive()
    }
}

impl<M> MemNetwork<M> {
    /// Creates a network whose links keep up to `capacity` messages in flight in each direction.
    /// Any further message gives the link a new incarnation, and the messages in flight are lost.
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        Self(Arc::new(Mutex::new(Net {
            nodes: BTreeMap::new(),
            links: BTreeMap::new(),
            cut: BTreeSet::new(),
            mute: BTreeSet::new(),
            capacity,
            incarnations: 0,
            starts: 0,
            dropped: 0,
        })))
    }

    /// Connects a node. If it was connected, this counts as a restart: its previous transport ends,
    /// and every link gets a new incarnation.
    #[must_use]
    pub fn join(&self, node: NodeId) -> MemTransport<M> {
        let mut net = lock(&self.0);
        net.leave(node);
        net.starts += 1;
        let start = net.starts;
        let port = Port {
            start,
            arrived: VecDeque::new(),
            waiting: BTreeMap::new(),
            wakers: Vec::new(),
            has_served: false,
        };
        let peers: Vec<NodeId> = net.nodes.keys().copied().collect();
        net.nodes.insert(node, port);
        for peer in peers {
            net.connect(node, peer);
        }
        MemTransport {
            network: self.clone(),
            node,
            start,
        }
    }

    /// Disconnects a node. Its transport ends, and its peers learn that their links are down.
    pub fn leave(&self, node: NodeId) {
        lock(&self.0).leave(node);
    }

    /// Takes down the link between two nodes. All messages on it are lost.
    pub fn cut(&self, one: NodeId, other: NodeId) {
        let mut net = lock(&self.0);
        net.cut.insert(ends(one, other));
        net.disconnect(one, other);
    }

    /// Brings up the link between two nodes as a new incarnation. Does nothing if it is up.
    pub fn mend(&self, one: NodeId, other: NodeId) {
        let mut net = lock(&self.0);
        net.cut.remove(&ends(one, other));
        if !net.links.contains_key(&ends(one, other)) {
            net.connect(one, other);
        }
    }

    /// Gives the link between two nodes a new incarnation, like a connection that breaks and is
    /// restored before either node notices.
    pub fn renew(&self, one: NodeId, other: NodeId) {
        lock(&self.0).connect(one, other);
    }

    /// If `lost` is set, all messages from `from` to `to` are lost although the link stays up, as
    /// with a broken router.
    pub fn mute(&self, from: NodeId, to: NodeId, lost: bool) {
        let mut net = lock(&self.0);
        if lost {
            net.mute.insert((from, to));
        } else {
            net.mute.remove(&(from, to));
        }
    }

    /// Returns the number of messages that were dropped when they were sent: on an old link or
    /// none, beyond the capacity, or in a muted direction.
    #[must_use]
    pub fn dropped(&self) -> u64 {
        lock(&self.0).dropped
    }
}

fn ends(one: NodeId, other: NodeId) -> (NodeId, NodeId) {
    (one.min(other), one.max(other))
}

impl<M> Net<M> {
    fn leave(&mut self, node: NodeId) {
        let peers: Vec<NodeId> = self.nodes.keys().copied().collect();
        for peer in peers {
            self.disconnect(node, peer);
        }
        if let Some(mut port) = self.nodes.remove(&node) {
            port.wake();
        }
    }

    /// Creates a new incarnation if both ends are connected and the link is not cut.
    fn connect(&mut self, one: NodeId, other: NodeId) {
        let there = |node| self.nodes.contains_key(&node);
        if one == other || !there(one) || !there(other) || self.cut.contains(&ends(one, other)) {
            return;
        }
        self.incarnations += 1;
        let link = LinkId(self.incarnations);
        self.links.insert(ends(one, other), link);
        self.announce(one, other, Link::Up(link));
    }

    fn disconnect(&mut self, one: NodeId, other: NodeId) {
        if self.links.remove(&ends(one, other)).is_some() {
            self.announce(one, other, Link::Down);
        }
    }

    fn announce(&mut self, one: NodeId, other: NodeId, link: Link) {
        for (node, peer) in [(one, other), (other, one)] {
            if let Some(port) = self.nodes.get_mut(&node) {
                port.announce(peer, link);
            }
        }
    }

    fn send(&mut self, envelope: Envelope<M>) {
        let (from, to) = (envelope.from, envelope.to);
        let current = self.links.get(&ends(from, to)) == Some(&envelope.link);
        let muted = self.mute.contains(&(from, to));
        let capacity = self.capacity;
        match self.nodes.get_mut(&to) {
            Some(port) if current && !muted => {
                if port.has_room(from, capacity) {
                    port.push(envelope);
                } else {
                    self.dropped += 1;
                    self.connect(from, to);
                }
            }
            _ => self.dropped += 1,
        }
    }
}

impl<M> Port<M> {
    /// Announces a new state of the link. Messages of earlier incarnations must not arrive after
    /// it, so they are removed from the queue. This also bounds the queue if a link changes often.
    fn announce(&mut self, peer: NodeId, link: Link) {
        self.arrived.retain(|delivery| match delivery {
            Delivery::Link(node, _) => *node != peer,
            Delivery::Message(envelope) => envelope.from != peer,
        });
        self.waiting.remove(&peer);
        self.arrived.push_back(Delivery::Link(peer, link));
        self.wake();
    }

    fn has_room(&self, from: NodeId, capacity: usize) -> bool {
        self.waiting.get(&from).copied().unwrap_or(0) < capacity
    }

    fn push(&mut self, envelope: Envelope<M>) {
        *self.waiting.entry(envelope.from).or_insert(0) += 1;
        self.arrived.push_back(Delivery::Message(envelope));
        self.wake();
    }

    fn wake(&mut self) {
        self.wakers.drain(..).for_each(Waker::wake);
    }
}

/// The transport of one node in a [`MemNetwork`]. The node leaves when it is dropped.
pub struct MemTransport<M> {
    network: MemNetwork<M>,
    node: NodeId,
    start: u64,
}

impl<M> MemTransport<M> {
    /// Returns the node.
    #[must_use]
    pub const fn node(&self) -> NodeId {
        self.node
    }

    fn poll_recv(
        &self,
        context: &Context<'_>,
        into: &mut Vec<Delivery<M>>,
    ) -> Poll<Result<(), TransportError>> {
        let mut net = lock(&self.network.0);
        let port = net.nodes.get_mut(&self.node);
        let Some(port) = port.filter(|port| port.start == self.start) else {
            let why = format!("{} has left the network", self.node);
            return Poll::Ready(Err(TransportError(why)));
        };
        if port.arrived.is_empty() {
            wait(&mut port.wakers, context);
            return Poll::Pending;
        }
        into.extend(port.arrived.drain(..));
        port.waiting.clear();
        port.has_served = true;
        Poll::Ready(Ok(()))
    }
}

impl<M> fmt::Debug for MemTransport<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemTransport")
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}

impl<M> Drop for MemTransport<M> {
    fn drop(&mut self) {
        let mut net = lock(&self.network.0);
        if net.nodes.get(&self.node).map(|port| port.start) == Some(self.start) {
            net.leave(self.node);
        }
    }
}

#[async_trait::async_trait]
impl<M: Send> Transport<M> for MemTransport<M> {
    async fn send(&self, batch: &mut Vec<Envelope<M>>) {
        let mut net = lock(&self.network.0);
        let alive = net.nodes.get(&self.node).map(|port| port.start) == Some(self.start);
        for envelope in batch.drain(..) {
            if alive && envelope.from == self.node {
                net.send(envelope);
            } else {
                net.dropped += 1;
            }
        }
    }

    async fn recv(&self, into: &mut Vec<Delivery<M>>) -> Result<(), TransportError> {
        poll_fn(|context| self.poll_recv(context, into)).await
    }

    fn attach(&self) {
        let mut net = lock(&self.network.0);
        let port = net.nodes.get(&self.node);
        if port.is_none_or(|port| port.start != self.start || !port.has_served) {
            return;
        }
        let of_this = |(one, other): &(NodeId, NodeId)| *one == self.node || *other == self.node;
        let links: Vec<_> = net.links.keys().copied().filter(of_this).collect();
        for (one, other) in links {
            net.connect(one, other);
        }
    }
}
