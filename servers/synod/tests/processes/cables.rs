//! The network of a [`MemoryCluster`], with a fault for each direction between two hosts.
#![allow(dead_code, reason = "the soak of `synod-kv` uses the rest")]

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::channel::mpsc;
use futures::stream::try_unfold;
use futures::{AsyncReadExt as _, AsyncWriteExt as _, StreamExt as _};
use synod::bytes::Bytes;
use synod::node::stream::{BoxStream, Incoming, Network, byte_stream};
use synod::test::MemoryCluster;
use synod::{ClientBuilder, NodeId, ServerBuilder};
use tokio::time::sleep;

/// The host of all clients.
pub(crate) const CLIENTS: u64 = 0;

/// The cluster knows the port for clients of a node as a further node, whose number is this much higher.
const CLIENT_PORT: u64 = 100;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// A connection ends at its next bytes.
    Cut,
    /// The bytes arrive only after the fault, even if their sender has given up.
    Silence,
    Delay(Duration),
}

#[derive(Clone)]
pub(crate) struct Cables {
    pub(crate) cluster: MemoryCluster,
    faults: Arc<Mutex<BTreeMap<[u64; 2], Fault>>>,
}

impl Cables {
    pub(crate) fn new(cluster: MemoryCluster) -> Self {
        let faults = Arc::default();
        Self { cluster, faults }
    }

    pub(crate) fn node(&self, node: u64) -> ServerBuilder {
        self.plugged(self.cluster.node(node), node)
    }

    /// Gives a server the ports of a host.
    pub(crate) fn plugged(&self, server: ServerBuilder, host: u64) -> ServerBuilder {
        server
            .trusted_network(true)
            .peer_network(Plug(self.clone(), host))
            .client_network(self.cluster.network(CLIENT_PORT + host))
            .clients(self.cluster.address(CLIENT_PORT + host))
    }

    /// Returns the builder of a client that knows these nodes at first.
    pub(crate) fn client(&self, nodes: impl IntoIterator<Item = u64>) -> ClientBuilder {
        let servers = nodes
            .into_iter()
            .map(|it| self.cluster.address(CLIENT_PORT + it));
        ClientBuilder::new("test", Vec::from_iter(servers).join(","))
            .network(Plug(self.clone(), CLIENTS))
    }

    pub(crate) fn set(&self, from: u64, to: u64, fault: Option<Fault>) {
        let faults = &mut self.faults.lock().unwrap();
        faults.remove(&[from, to]);
        faults.extend(fault.map(|it| ([from, to], it)));
    }

    /// Sets the fault of both directions between a host and some others.
    pub(crate) fn surround(
        &self,
        host: u64,
        others: impl IntoIterator<Item = u64>,
        fault: Option<Fault>,
    ) {
        for other in others {
            self.set(host, other, fault);
            self.set(other, host, fault);
        }
    }

    async fn pass(&self, from: u64, to: u64) -> io::Result<()> {
        let fault = || self.faults.lock().unwrap().get(&[from, to]).copied();
        while fault() == Some(Fault::Silence) {
            sleep(Duration::from_millis(20)).await;
        }
        match fault() {
            Some(Fault::Cut) => return Err(io::ErrorKind::ConnectionReset.into()),
            Some(Fault::Delay(time)) => sleep(time).await,
            Some(Fault::Silence) | None => {}
        }
        Ok(())
    }
}

/// The network as one host sees it. The host that dials applies the faults of both directions.
struct Plug(Cables, u64);

#[async_trait::async_trait]
impl Network for Plug {
    async fn connect(&self, node: NodeId, address: &str) -> io::Result<BoxStream> {
        let (cables, own) = (self.0.clone(), self.1);
        let far = address
            .split(['-', ':'])
            .nth(1)
            .unwrap()
            .parse::<u64>()
            .unwrap()
            % CLIENT_PORT;
        cables.pass(own, far).await?;
        let stream = cables.cluster.network(own).connect(node, address).await?;
        let (reader, mut writer) = stream.split();

        let (output, queue) = mpsc::channel::<Bytes>(16);
        tokio::spawn(async move {
            let mut queue = queue.ready_chunks(16);
            while let Some(chunks) = queue.next().await
                && cables.pass(own, far).await.is_ok()
            {
                writer.write_all(&chunks.concat()).await?;
            }
            writer.close().await
        });
        let state = (reader, self.0.clone(), vec![0; 64 << 10]);
        let input = try_unfold(state, move |(mut reader, cables, mut buffer)| async move {
            let length = reader.read(&mut buffer).await?;
            cables.pass(far, own).await?;
            let chunk = Bytes::copy_from_slice(&buffer[..length]);
            Ok((length > 0).then_some((chunk, (reader, cables, buffer))))
        });
        Ok(byte_stream(input, output))
    }

    async fn accept(&self) -> io::Result<Incoming> {
        self.0.cluster.network(self.1).accept().await
    }
}
