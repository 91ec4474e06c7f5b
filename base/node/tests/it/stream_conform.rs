//! The conformance suite of core, over TCP, on both runtimes.

use std::collections::{BTreeMap, VecDeque};
use std::future::pending;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::io::{AsyncRead, AsyncWrite};
use futures::task::AtomicWaker;
use synod_core::io::{Delivery, TransportError};
use synod_core::machine::Envelope;
use synod_core::mem::{MemNetwork, MemTransport};
use synod_core::{Clock, ClusterId, NodeId, Transport, conform};
use synod_node::clock::{AsyncIoClock, TokioClock};
use synod_node::stream::{
    AsyncIoTcp, BoxStream, Connections, Incoming, InsecurePlaintext, Network, StreamConfig,
    StreamTransport, TokioTcp,
};

/// The differences between the runtimes.
#[async_trait]
trait Runtime: Send + Sync {
    async fn bind(&self) -> io::Result<(Box<dyn Network>, String)>;
    fn clock(&self) -> Arc<dyn Clock>;
    fn spawn(&self, connections: Connections);
}

struct Tokio;

#[async_trait]
impl Runtime for Tokio {
    async fn bind(&self) -> io::Result<(Box<dyn Network>, String)> {
        let tcp = TokioTcp::bind("127.0.0.1:0").await?;
        let address = tcp.local_addr()?.to_string();
        Ok((Box::new(tcp), address))
    }

    fn clock(&self) -> Arc<dyn Clock> {
        Arc::new(TokioClock::new())
    }

    fn spawn(&self, connections: Connections) {
        tokio::spawn(connections);
    }
}

struct Smol;

#[async_trait]
impl Runtime for Smol {
    async fn bind(&self) -> io::Result<(Box<dyn Network>, String)> {
        let tcp = AsyncIoTcp::bind("127.0.0.1:0").await?;
        let address = tcp.local_addr()?.to_string();
        Ok((Box::new(tcp), address))
    }

    fn clock(&self) -> Arc<dyn Clock> {
        Arc::new(AsyncIoClock::new())
    }

    fn spawn(&self, connections: Connections) {
        smol::spawn(connections).detach();
    }
}

struct Factory<R> {
    runtime: R,
    clock: Arc<dyn Clock>,
    addresses: BTreeMap<NodeId, String>,
    streams: Streams,
}

impl<R: Runtime> Factory<R> {
    fn new(runtime: R) -> Self {
        Self {
            clock: runtime.clock(),
            runtime,
            addresses: BTreeMap::new(),
            streams: Streams::default(),
        }
    }
}

#[async_trait]
impl<R: Runtime> conform::Network for Factory<R> {
    type Transport = StreamTransport<Bytes>;

    async fn start(&mut self, node: NodeId) -> Result<Self::Transport, TransportError> {
        let bound = self.runtime.bind().await;
        let (tcp, address) = bound.map_err(|error| TransportError(error.to_string()))?;
        let streams = self.streams.clone();
        // Earlier nodes do not know the new address, so this node dials them.
        let mut config = StreamConfig::builder(node, ClusterId(1)).accept_unknown(true);
        for (peer, address) in &self.addresses {
            if *peer != node {
                config = config.peer(*peer, address);
            }
        }
        self.addresses.insert(node, address);
        let (transport, connections) = StreamTransport::new(
            config.build().unwrap(),
            Arc::clone(&self.clock),
            Breakable { node, tcp, streams },
            InsecurePlaintext,
        );
        self.runtime.spawn(connections);
        Ok(transport)
    }

    async fn break_link(&mut self, one: NodeId, other: NodeId) -> bool {
        let mut streams = self.streams.0.lock().unwrap();
        for ends in [(one, other), (other, one)] {
            for broken in streams.remove(&ends).unwrap_or_default() {
                broken.now.store(true, Ordering::SeqCst);
                broken.waker.wake();
            }
        }
        true
    }

    async fn sleep(&self, time: Duration) {
        self.clock.sleep_until(self.clock.now() + time).await;
    }
}

/// TCP with connections that can be broken by the node that has dialled.
struct Breakable {
    node: NodeId,
    tcp: Box<dyn Network>,
    streams: Streams,
}

#[derive(Clone, Default)]
struct Streams(Arc<Mutex<BTreeMap<Ends, Vec<Arc<Broken>>>>>);

/// The two nodes of a connection, the dialler first.
type Ends = (NodeId, NodeId);

#[derive(Default)]
struct Broken {
    now: AtomicBool,
    waker: AtomicWaker,
}

#[async_trait]
impl Network for Breakable {
    async fn connect(&self, peer: NodeId, address: &str) -> io::Result<BoxStream> {
        let stream = self.tcp.connect(peer, address).await?;
        let broken = Arc::new(Broken::default());
        let mut streams = self.streams.0.lock().unwrap();
        let these = streams.entry((self.node, peer)).or_default();
        these.push(Arc::clone(&broken));
        Ok(Box::new(BreakableStream { stream, broken }))
    }

    async fn accept(&self) -> io::Result<Incoming> {
        self.tcp.accept().await
    }
}

struct BreakableStream {
    stream: BoxStream,
    broken: Arc<Broken>,
}

impl BreakableStream {
    fn check(&self, cx: &Context<'_>) -> io::Result<()> {
        self.broken.waker.register(cx.waker());
        if self.broken.now.load(Ordering::SeqCst) {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        Ok(())
    }
}

impl AsyncRead for BreakableStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

impl AsyncWrite for BreakableStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(cx)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_contract_holds_over_tcp_on_tokio() {
    let report = conform::transport(Factory::new(Tokio)).await.unwrap();
    assert_eq!(report.skipped, [""; 0]);
}

#[test]
fn the_contract_holds_over_tcp_on_smol() {
    let report = smol::block_on(conform::transport(Factory::new(Smol))).unwrap();
    assert_eq!(report.skipped, [""; 0]);
}

/// All other tasks wait while the test is busy.
#[tokio::test]
async fn the_contract_holds_on_one_thread() {
    let report = conform::transport(Factory::new(Tokio)).await.unwrap();
    assert_eq!(report.skipped, [""; 0]);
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
        loop {
            let due = self.waiting.lock().unwrap().front().map(|(at, _)| *at);
            let next = async {
                match due {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => pending().await,
                }
            };
            let mut arrived = Vec::new();
            tokio::select! {
                biased;
                () = next => {
                    let mut waiting = self.waiting.lock().unwrap();
                    while let Some((at, _)) = waiting.front()
                        && *at <= tokio::time::Instant::now()
                    {
                        into.extend(waiting.pop_front().map(|(_, delivery)| delivery));
                    }
                    return Ok(());
                }
                received = self.inner.recv(&mut arrived) => {
                    received?;
                    let at = tokio::time::Instant::now() + Duration::from_millis(50);
                    let arrived = arrived.into_iter().map(|delivery| (at, delivery));
                    self.waiting.lock().unwrap().extend(arrived);
                }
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
