//! A transport on message queues in one process, one for each node. Changes of links travel in
//! the same queue as messages, so no message follows the end of its link.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use smol::channel::{Receiver, Sender, unbounded};
use synod_core::io::{Delivery, Transport, TransportError};
use synod_core::machine::{Envelope, Link, LinkId, NodeId};

/// The length of a full queue. Its node loses its links until it has read the queue.
const CAPACITY: usize = 1024;

static NEXT_LINK: AtomicU64 = AtomicU64::new(1);

/// The connected nodes, each with its queue and the id of the links that it began. The link
/// between two nodes has the greater of their ids.
type Routes<M> = BTreeMap<NodeId, (Sender<Delivery<M>>, LinkId)>;
pub(crate) type Broker<M> = Arc<Mutex<Routes<M>>>;

pub(crate) struct Queue<M> {
    node: NodeId,
    broker: Broker<M>,
    ends: (Sender<Delivery<M>>, Receiver<Delivery<M>>),
}

impl<M> Queue<M> {
    pub(crate) fn join(broker: Broker<M>, node: NodeId) -> Self {
        let ends = unbounded();
        let queue = Self { node, broker, ends };
        queue.connect();
        queue
    }

    /// Begins new links to all connected nodes, unless this node is connected.
    fn connect(&self) {
        let mut routes = self.broker.lock().expect("no holder panics");
        if !routes.contains_key(&self.node) {
            let (own, _) = &self.ends;
            let link = LinkId(NEXT_LINK.fetch_add(1, Ordering::Relaxed));
            report(&routes, self.node, own, Link::Up(link));
            routes.insert(self.node, (own.clone(), link));
        }
    }
}

/// Ends the links of a node. It connects again after its next `recv`.
pub(crate) fn disconnect<M>(routes: &mut Routes<M>, node: NodeId) {
    if let Some((own, _)) = routes.remove(&node) {
        report(routes, node, &own, Link::Down);
    }
}

/// Reports a change of all links of a node at both ends.
fn report<M>(peers: &Routes<M>, node: NodeId, own: &Sender<Delivery<M>>, link: Link) {
    for (peer, (queue, _)) in peers {
        _ = queue.try_send(Delivery::Link(node, link));
        _ = own.try_send(Delivery::Link(*peer, link));
    }
}

#[async_trait::async_trait]
impl<M: Send> Transport<M> for Queue<M> {
    async fn send(&self, batch: &mut Vec<Envelope<M>>) {
        let mut routes = self.broker.lock().expect("no holder panics");
        for envelope in batch.drain(..) {
            if let Some((_, ours)) = routes.get(&self.node)
                && let Some((queue, theirs)) = routes.get(&envelope.to)
                && envelope.link == *ours.max(theirs)
                && envelope.to != self.node
            {
                if queue.len() < CAPACITY {
                    _ = queue.try_send(Delivery::Message(envelope));
                } else {
                    // A link has no gaps, so a message without room ends it.
                    disconnect(&mut routes, envelope.to);
                }
            }
        }
    }

    async fn recv(&self, into: &mut Vec<Delivery<M>>) -> Result<(), TransportError> {
        let (_, queue) = &self.ends;
        into.push(queue.recv().await.expect("`self` has a sender"));
        into.extend(std::iter::from_fn(|| queue.try_recv().ok()));
        self.connect();
        Ok(())
    }
}

impl<M> Drop for Queue<M> {
    fn drop(&mut self) {
        let mut routes = self.broker.lock().expect("no holder panics");
        disconnect(&mut routes, self.node);
    }
}
