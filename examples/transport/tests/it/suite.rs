//! The conformance suite for transports, on any `Network`.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod::bytes::Bytes;
use synod::core::conform::{self, Report, Violation};
use synod::core::io::TransportError;
use synod::core::{ClusterId, NodeId};
use synod::futures::stream::{AbortHandle, abortable, try_unfold};
use synod::futures::{AsyncReadExt as _, AsyncWriteExt as _};
use synod::node::clock::TokioClock;
use synod::node::stream::{
    BoxStream, Incoming, InsecurePlaintext, Network, StreamConfig, StreamTransport, byte_stream,
};

/// Runs the suite on three networks for peers. Each accepts streams at the address beside it. The
/// suite floods links, breaks them, and starts a node again on the same network.
pub(crate) async fn check_network(
    hosts: [(impl Network + 'static, String); 3],
) -> Result<Report, Violation> {
    let suite = Suite {
        hosts: hosts.map(|(network, address)| {
            let opened = Mutex::default();
            let network = Box::new(network);
            (Arc::new(Breakable { network, opened }), address)
        }),
    };
    conform::transport(suite).await
}

struct Suite {
    /// The network and the address of the nodes 1, 2 and 3.
    hosts: [(Arc<Breakable>, String); 3],
}

impl Suite {
    fn network(&self, node: NodeId) -> Arc<Breakable> {
        Arc::clone(&self.hosts[node.0 as usize - 1].0)
    }
}

#[async_trait::async_trait]
impl conform::Network for Suite {
    type Transport = StreamTransport<Bytes>;

    async fn start(&mut self, node: NodeId) -> Result<Self::Transport, TransportError> {
        // Only one end of a link dials. Two slow attempts that cross may replace a new link, which
        // the suite would take for a loss.
        let mut config = StreamConfig::builder(node, ClusterId(1)).accept_unknown(true);
        for (peer, (_, address)) in (1..node.0).zip(&self.hosts) {
            config = config.peer(NodeId(peer), address);
        }
        let config = config.build().unwrap();
        let clock = Arc::new(TokioClock::new());
        let (transport, connections) =
            StreamTransport::new(config, clock, self.network(node), InsecurePlaintext);
        tokio::spawn(connections);
        Ok(transport)
    }

    async fn break_link(&mut self, one: NodeId, other: NodeId) -> bool {
        for (from, to) in [(one, other), (other, one)] {
            let network = self.network(from);
            let opened = network.opened.lock().unwrap();
            opened
                .iter()
                .filter(|it| it.0 == to)
                .for_each(|it| it.1.abort());
        }
        true
    }

    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }
}

/// A network that can end the input of the streams that it has opened.
struct Breakable {
    network: Box<dyn Network>,
    opened: Mutex<Vec<(NodeId, AbortHandle)>>,
}

#[async_trait::async_trait]
impl Network for Breakable {
    async fn resolve(&self, address: &str) -> io::Result<Vec<String>> {
        self.network.resolve(address).await
    }

    async fn connect(&self, peer: NodeId, address: &str) -> io::Result<BoxStream> {
        let (reader, writer) = self.network.connect(peer, address).await?.split();
        let (chunks, handle) = abortable(try_unfold(reader, async |mut reader| {
            let mut chunk = vec![0; 16 << 10];
            let len = reader.read(&mut chunk).await?;
            Ok((len > 0).then(|| (Bytes::from(chunk).slice(..len), reader)))
        }));
        self.opened.lock().unwrap().push((peer, handle));
        Ok(byte_stream(chunks, writer.into_sink()))
    }

    async fn accept(&self) -> io::Result<Incoming> {
        self.network.accept().await
    }
}
