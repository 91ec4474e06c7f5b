//! Puts a transport on message queues through the conformance suite, then runs a cluster on it:
//! `cargo run -p synod-node --example custom_transport`.

#![allow(clippy::print_stdout, reason = "an example tells what it does")]

mod own_io {
    pub(crate) mod cluster;
    pub(crate) mod transport;
}

use std::time::Duration;

use own_io::cluster;
use own_io::transport::{Broker, Queue, disconnect};
use synod_core::io::TransportError;
use synod_core::mem::MemStorage;
use synod_core::{NodeId, conform};
use synod_node::Bytes;

/// The network for the conformance suite.
struct Queues(Broker<Bytes>);

#[async_trait::async_trait]
impl conform::Network for Queues {
    type Transport = Queue<Bytes>;

    async fn start(&mut self, node: NodeId) -> Result<Queue<Bytes>, TransportError> {
        Ok(Queue::join(self.0.clone(), node))
    }

    async fn break_link(&mut self, one: NodeId, _: NodeId) -> bool {
        disconnect(&mut self.0.lock().expect("no holder panics"), one);
        true
    }

    async fn sleep(&self, time: Duration) {
        smol::Timer::after(time).await;
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    smol::block_on(async {
        println!("{}", conform::transport(Queues(Broker::default())).await?);

        assert_eq!(cluster::count(|_| Ok(MemStorage::new())).await?, [100; 3]);
        println!("three nodes on the queues count 100 commands");
        Ok(())
    })
}
