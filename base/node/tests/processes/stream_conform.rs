//! The conformance suite of core, over TCP, on both runtimes.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Context;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::task::AtomicWaker;
use synod_core::io::{Delivery, TransportError};
use synod_core::machine::Envelope;
use synod_core::mem::{MemNetwork, MemTransport};
use synod_core::{Clock, ClusterId, NodeId, Transport, conform};
use synod_node::stream::{InsecurePlaintext, StreamConfig, StreamTransport};
use tokio::time::timeout_at;

use crate::driver_support::Rt;
use crate::stream_pipe::{Tap, Tapped};

/// Nodes on TCP, with connections that break at the node that has dialled.
struct Factory {
    runtime: Rt,
    clock: Arc<dyn Clock>,
    addresses: BTreeMap<NodeId, String>,
    streams: Arc<Mutex<Vec<Arc<Breakable>>>>,
}

async fn conforms(runtime: Rt) {
    let factory = Factory {
        runtime,
        clock: runtime.clock(),
        addresses: BTreeMap::new(),
        streams: Arc::default(),
    };
    assert_eq!(conform::transport(factory).await.unwrap().skipped, [""; 0]);
}

#[async_trait]
impl conform::Network for Factory {
    type Transport = StreamTransport<Bytes>;

    async fn start(&mut self, node: NodeId) -> Result<Self::Transport, TransportError> {
        let (tcp, address) = self.runtime.bind().await;
        let streams = Arc::clone(&self.streams);
        let network = Tapped(tcp, move |peer| -> Arc<dyn Tap> {
            let stream = Arc::new(Breakable {
                ends: [node, peer],
                is_broken: false.into(),
                waker: AtomicWaker::new(),
            });
            streams.lock().unwrap().push(Arc::clone(&stream));
            stream
        });
        // Earlier nodes do not know the new address, so this node dials them.
        let mut config = StreamConfig::builder(node, ClusterId(1)).accept_unknown(true);
        for (peer, address) in &self.addresses {
            if *peer != node {
                config = config.peer(*peer, address);
            }
        }
        self.addresses.insert(node, address);
        let config = config.build().unwrap();
        let (transport, connections) =
            StreamTransport::new(config, Arc::clone(&self.clock), network, InsecurePlaintext);
        self.runtime.detach(Box::pin(connections));
        Ok(transport)
    }

    async fn break_link(&mut self, one: NodeId, other: NodeId) -> bool {
        for stream in self.streams.lock().unwrap().iter() {
            if stream.ends.contains(&one) && stream.ends.contains(&other) {
                stream.is_broken.store(true, Ordering::SeqCst);
                stream.waker.wake();
            }
        }
        true
    }

    async fn sleep(&self, time: Duration) {
        self.clock.sleep_until(self.clock.now() + time).await;
    }
}

struct Breakable {
    ends: [NodeId; 2],
    is_broken: AtomicBool,
    waker: AtomicWaker,
}

impl Tap for Breakable {
    fn before_read(&self, cx: &Context<'_>) -> io::Result<()> {
        self.waker.register(cx.waker());
        if self.is_broken.load(Ordering::SeqCst) {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        Ok(())
    }

    fn before_write(&self, cx: &Context<'_>) -> io::Result<bool> {
        self.before_read(cx).map(|()| true)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_contract_holds_over_tcp_on_tokio() {
    conforms(Rt::Tokio).await;
}

#[test]
fn the_contract_holds_over_tcp_on_smol() {
    smol::block_on(conforms(Rt::Smol));
}

/// All other tasks wait while the test is busy.
#[tokio::test]
async fn the_contract_holds_on_one_thread() {
    conforms(Rt::Tokio).await;
}

/// A network in memory with a delay of 50 ms.
struct Distant(MemNetwork<Bytes>);

struct Late {
    inner: MemTransport<Bytes>,
    /// The received messages, with the time of their delivery.
    waiting: Mutex<VecDeque<(tokio::time::Instant, Delivery<Bytes>)>>,
}

#[async_trait]
impl Transport<Bytes> for Late {
    async fn send(&self, batch: &mut Vec<Envelope<Bytes>>) {
        self.inner.send(batch).await;
    }

    async fn recv(&self, into: &mut Vec<Delivery<Bytes>>) -> Result<(), TransportError> {
        let mut arrived = Vec::new();
        loop {
            let due = self.waiting.lock().unwrap().front().map(|(at, _)| *at);
            let receiving = self.inner.recv(&mut arrived);
            let received = match due {
                Some(at) => timeout_at(at, receiving).await.unwrap_or(Ok(())),
                None => receiving.await,
            };
            received?;

            let now = tokio::time::Instant::now();
            let mut waiting = self.waiting.lock().unwrap();
            let at = now + Duration::from_millis(50);
            waiting.extend(arrived.drain(..).map(|delivery| (at, delivery)));
            let count = waiting.partition_point(|(at, _)| *at <= now);
            into.extend(waiting.drain(..count).map(|(_, delivery)| delivery));
            if count > 0 {
                return Ok(());
            }
        }
    }
}

#[async_trait]
impl conform::Network for Distant {
    type Transport = Late;

    async fn start(&mut self, node: NodeId) -> Result<Late, TransportError> {
        Ok(Late {
            inner: self.0.join(node),
            waiting: Mutex::default(),
        })
    }

    async fn break_link(&mut self, one: NodeId, other: NodeId) -> bool {
        self.0.renew(one, other);
        true
    }

    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_network_with_a_long_delay_conforms() {
    let network = Distant(MemNetwork::new(64));
    let report = conform::transport(network).await.unwrap();
    assert_eq!(report.skipped, [""; 0]);
}
