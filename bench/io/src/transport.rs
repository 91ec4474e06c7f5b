//! Messages between two nodes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::{join, try_join};
use synod_bench::{Bench, Metric, Result, ensure};
use synod_core::conform::Network;
use synod_core::io::{Delivery, TransportError};
use synod_core::machine::{Envelope, Link};
use synod_core::{ClusterId, NodeId};
use synod_node::clock::TokioClock;
use synod_node::stream::{InsecurePlaintext, StreamConfig, StreamTransport, TokioTcp};

use crate::{Connect, Wire, attempt, sides};

const PASS: Duration = Duration::from_millis(150);

pub(crate) async fn compare(bench: &Bench, transports: &[(String, Connect)]) {
    let title = "Batches of messages, there and back on one thread";
    let table = bench.table("transport", title);
    // The conformance suite asks for room for 64 small messages, and for one of 1 MiB.
    for (count, size) in [(1, 64), (64, 64), (16, 4096), (1, 1 << 20)] {
        let case = format!("{count} × {size} B");
        for turn in table.turns(case, sides(transports), bench.passes(5, 2)) {
            let (name, connect) = &transports[turn.index];
            let seconds = attempt(bench, name, round_trip(connect, count, size)).await;
            let Some(seconds) = seconds else { continue };
            let mib = (2 * count * size) as f64 / f64::from(1 << 20);
            turn.record([
                (Metric::lower("round trip, µs"), seconds * 1e6),
                (Metric::higher("MiB/s"), mib / seconds),
            ]);
        }
    }
}

/// Returns the seconds of a round trip, or NaN if the transport does not take such messages.
async fn round_trip(connect: &Connect, count: usize, size: usize) -> Result<f64> {
    let (_network, wires) = connect(2).await?;
    if wires[0].max_message_bytes().is_some_and(|most| most < size) {
        return Ok(f64::NAN);
    }
    let message = Bytes::from(vec![7; size]);
    let there = envelope(&wires[0], 1, &message);
    let back = envelope(&wires[1], 2, &message);
    let (there, back) = try_join(there, back).await?;

    let start = Instant::now();
    let mut trips = 0.0;
    while start.elapsed() < PASS {
        for (from, to, envelope) in [(0, 1, &there), (1, 0, &back)] {
            let mut batch = vec![envelope.clone(); count];
            let arrival = receive(&wires[to], count, &message);
            join(wires[from].send(&mut batch), arrival).await.1?;
        }
        trips += 1.0;
    }
    Ok(start.elapsed().as_secs_f64() / trips)
}

/// Waits for the link between the nodes 1 and 2, and addresses a message to the other end.
async fn envelope(wire: &Wire, from: u64, message: &Bytes) -> Result<Envelope<Bytes>> {
    let (from, to) = (NodeId(from), NodeId(3 - from));
    wire.attach();
    loop {
        let mut arrived = Vec::new();
        wire.recv(&mut arrived).await?;
        for delivery in arrived.into_iter().rev() {
            if let Delivery::Link(peer, Link::Up(link)) = delivery
                && peer == to
            {
                return Ok(Envelope {
                    from,
                    to,
                    link,
                    message: message.clone(),
                });
            }
        }
    }
}

async fn receive(wire: &Wire, count: usize, message: &Bytes) -> Result {
    let mut arrived = Vec::with_capacity(count);
    while arrived.len() < count {
        wire.recv(&mut arrived).await?;
        arrived.retain(|delivery| matches!(delivery, Delivery::Message(_)));
    }
    let is_intact = |it: &_| matches!(it, Delivery::Message(Envelope::<Bytes> { message: it, .. }) if it == message);
    ensure!(arrived.len() == count, "a message has arrived twice");
    ensure!(arrived.iter().all(is_intact), "a message has changed");
    Ok(())
}

/// The addresses of nodes on loopback. Each node dials those that started before it.
#[derive(Default)]
pub(crate) struct Tcp(Vec<(NodeId, String)>);

#[async_trait::async_trait]
impl Network for Tcp {
    type Transport = StreamTransport<Bytes>;

    async fn start(
        &mut self,
        node: NodeId,
    ) -> std::result::Result<Self::Transport, TransportError> {
        let start = async {
            let listener = TokioTcp::bind("127.0.0.1:0").await?;
            let address = listener.local_addr()?.to_string();
            let config = StreamConfig::builder(node, ClusterId(1)).accept_unknown(true);
            let clock = Arc::new(TokioClock::new());
            let (transport, connections) =
                StreamTransport::new(config.build()?, clock, listener, InsecurePlaintext);
            tokio::spawn(connections);

            for (peer, address) in &self.0 {
                transport.set_peer(*peer, address)?;
            }
            self.0.push((node, address));
            Result::Ok(transport)
        };
        start
            .await
            .map_err(|error| TransportError(error.to_string()))
    }

    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }
}
