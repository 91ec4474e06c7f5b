//! The latency and throughput of the byte-stream transport over TCP on loopback.

#![allow(clippy::unwrap_used, reason = "a benchmark")]

#[path = "../../../dev/testkit/bench_suite/mod.rs"]
mod suite;

use std::sync::Arc;

use bytes::Bytes;
use synod_core::io::Delivery;
use synod_core::machine::{Envelope, Link, LinkId};
use synod_core::{ClusterId, NodeId, Transport};
use synod_node::clock::TokioClock;
use synod_node::stream::{InsecurePlaintext, StreamConfig, StreamTransport, TokioTcp};
use tokio::runtime::{Builder, Runtime};

struct Node {
    id: NodeId,
    transport: StreamTransport<Bytes>,
    address: String,
    link: LinkId,
    arrived: Vec<Delivery<Bytes>>,
}

impl Node {
    async fn start(id: u64) -> Self {
        let id = NodeId(id);
        let config = StreamConfig::builder(id, ClusterId(1)).accept_unknown(true);
        let network = TokioTcp::bind("127.0.0.1:0").await.unwrap();
        let address = network.local_addr().unwrap().to_string();
        let clock = Arc::new(TokioClock::new());
        let config = config.build().unwrap();
        let (transport, connections) =
            StreamTransport::new(config, clock, network, InsecurePlaintext);
        tokio::spawn(connections);
        Self {
            id,
            transport,
            address,
            link: LinkId(0),
            arrived: Vec::new(),
        }
    }

    async fn up(&mut self) {
        self.transport.recv(&mut self.arrived).await.unwrap();
        for delivery in self.arrived.drain(..) {
            if let Delivery::Link(_, Link::Up(link)) = delivery {
                self.link = link;
            }
        }
    }

    async fn send(
        &self,
        to: &Self,
        message: &Bytes,
        count: usize,
        batch: &mut Vec<Envelope<Bytes>>,
    ) {
        batch.extend((0..count).map(|_| Envelope {
            from: self.id,
            to: to.id,
            link: self.link,
            message: message.clone(),
        }));
        self.transport.send(batch).await;
    }

    /// Takes `count` messages.
    async fn take(&mut self, count: usize) {
        let mut taken = 0;
        while taken < count {
            self.transport.recv(&mut self.arrived).await.unwrap();
            for delivery in self.arrived.drain(..) {
                assert!(!matches!(delivery, Delivery::Link(..)), "the link holds");
                taken += 1;
            }
        }
    }
}

fn pair(runtime: &Runtime) -> (Node, Node) {
    runtime.block_on(async {
        let (mut one, mut two) = (Node::start(1).await, Node::start(2).await);
        one.transport.set_peer(two.id, &two.address).unwrap();
        one.up().await;
        two.up().await;
        (one, two)
    })
}

fn main() {
    let runtime = &Builder::new_current_thread().enable_all().build().unwrap();
    let mut suite = suite::Suite::new("node/stream");
    suite.case("round trip/64 B", 1, || {
        let (mut one, mut two) = pair(runtime);
        let message = Bytes::from(vec![0; 64]);
        let mut batch = Vec::new();
        move || {
            runtime.block_on(async {
                one.send(&two, &message, 1, &mut batch).await;
                two.take(1).await;
                two.send(&one, &message, 1, &mut batch).await;
                one.take(1).await;
            });
        }
    });

    for (size, count) in [(64, 1000), (4096, 1000), (1 << 20, 8)] {
        suite.case(format!("messages/{size} B"), count as u64, || {
            let (one, mut two) = pair(runtime);
            let message = Bytes::from(vec![0; size]);
            let mut batch = Vec::new();
            move || {
                runtime.block_on(async {
                    one.send(&two, &message, count, &mut batch).await;
                    two.take(count).await;
                });
            }
        });
    }
}
