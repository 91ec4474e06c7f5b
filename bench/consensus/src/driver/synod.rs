//! Our own driver, with a log and a network made like those of the other services: a vector behind an
//! uncontended lock, and a peer that is reached by a function call.

use core::future::poll_fn;
use core::task::{Poll, Waker};
use core::time::Duration;
use std::sync::{Arc, Mutex, MutexGuard};

use async_trait::async_trait;
use bytes::Bytes;
use synod_bench_io::cluster::Cluster;
use synod_core::io::{Delivery, StorageError, TransportError};
use synod_core::machine::{Batch, Envelope, Link, LinkId};
use synod_core::replicated_log::{LogLoad, LogLoaded, LogRecord, Restored};
use synod_core::{NodeId, Storage, Transport};
use synod_node::ApplyOn;
use synod_raft::Message;

use super::{Service, Tally};

/// A cluster whose state machines apply on the driver's path if `INLINE`, and else on threads of their own.
#[derive(Clone)]
pub(super) struct Synod<const INLINE: bool>(Cluster);

impl<const INLINE: bool> Service for Synod<INLINE> {
    async fn start(nodes: usize) -> Self {
        let router = Router::new(nodes);
        let parts = (1..=nodes as u64).map(|id| (LogStore::default(), router.join(NodeId(id))));
        let apply_on = if INLINE {
            ApplyOn::Driver
        } else {
            ApplyOn::Thread
        };
        let cluster = Cluster::start(parts.collect(), Duration::from_millis(200), apply_on);
        Self(cluster.await.expect("the first node is elected"))
    }

    async fn propose(&self, command: Bytes) {
        let outcome = self.0.leader().propose(command).await;
        outcome.expect("the leader commits what it is given");
    }

    async fn stop(self, count: u64) -> Vec<Tally> {
        self.0.stop(count).await.expect("every node applies all")
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nobody panics while holding the lock")
}

/// The log: what was written, in order; never read again, as nothing leaves the memory of the node.
#[derive(Debug, Default)]
struct LogStore(Mutex<Vec<LogRecord>>);

#[async_trait]
impl Storage for LogStore {
    type Record = LogRecord;
    type Load = LogLoad;
    type Loaded = LogLoaded;
    type Restored = Restored;

    async fn restore(&self) -> Result<Restored, StorageError> {
        Ok(Restored::default())
    }

    async fn write(&self, records: Batch<LogRecord>) -> Result<(), StorageError> {
        lock(&self.0).extend(records);
        Ok(())
    }

    async fn load(&self, _: LogLoad) -> Result<Option<LogLoaded>, StorageError> {
        Err(StorageError::Failed("nothing is loaded".into()))
    }
}

#[derive(Debug, Default)]
struct Port {
    arrived: Vec<Delivery<Message>>,
    waker: Option<Waker>,
}

/// All nodes, `NodeId(1)` first; every link is up from the start.
#[derive(Clone, Debug)]
struct Router(Arc<Vec<Mutex<Port>>>);

const LINK: LinkId = LinkId(1);

impl Router {
    fn new(nodes: usize) -> Self {
        Self(Arc::new((0..nodes).map(|_| Mutex::default()).collect()))
    }

    /// The end of one node.
    fn join(&self, node: NodeId) -> Peer {
        let peers = (1..=self.0.len() as u64)
            .map(NodeId)
            .filter(|peer| *peer != node);
        let links = peers.map(|peer| Delivery::Link(peer, Link::Up(LINK)));
        let at = position(node);
        lock(&self.0[at]).arrived.extend(links);
        Peer {
            router: self.clone(),
            at,
        }
    }
}

fn position(node: NodeId) -> usize {
    usize::try_from(node.0 - 1).expect("as many nodes as fit into memory")
}

/// One node's end of the network.
#[derive(Debug)]
struct Peer {
    router: Router,
    at: usize,
}

#[async_trait]
impl Transport<Message> for Peer {
    async fn send(&self, batch: &mut Vec<Envelope<Message>>) {
        for envelope in batch.drain(..) {
            let mut port = lock(&self.router.0[position(envelope.to)]);
            port.arrived.push(Delivery::Message(envelope));
            let waker = port.waker.take();
            drop(port);
            if let Some(waker) = waker {
                waker.wake();
            }
        }
    }

    async fn recv(&self, into: &mut Vec<Delivery<Message>>) -> Result<(), TransportError> {
        poll_fn(|cx| {
            let mut port = lock(&self.router.0[self.at]);
            if port.arrived.is_empty() {
                port.waker = Some(cx.waker().clone());
                return Poll::Pending;
            }
            into.append(&mut port.arrived);
            Poll::Ready(Ok(()))
        })
        .await
    }
}
