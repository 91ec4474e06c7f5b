//! The loopback interface of a test: TCP, or a network in memory if the clock of the test is paused.

use std::fmt::Display;
use std::io;
use std::sync::OnceLock;

use synod::node::stream::{BoxStream, Incoming, Network, TokioTcp};
use synod::test::MemoryCluster;
use synod::{ClientBuilder, NodeId};
use synod_time::lockstep;

thread_local! {
    /// Each port is a host of this cluster. Each test has a thread of its own.
    static PORTS: &'static MemoryCluster = Box::leak(Box::new(MemoryCluster::new(0)));
}

/// Returns whether this test runs on virtual time.
pub(crate) fn is_virtual() -> bool {
    PORTS.with(|_| lockstep::is_on())
}

/// Returns the builder of a client of servers on this interface.
pub(crate) fn remote(cluster: &str, servers: impl Display) -> ClientBuilder {
    let builder = ClientBuilder::new(cluster, servers);
    match is_virtual() {
        true => builder.network(Port::at("127.0.0.1:0")),
        false => builder,
    }
}

/// A port, which is opened at the first `accept`.
pub(crate) struct Port {
    address: String,
    listener: OnceLock<TokioTcp>,
}

impl Port {
    pub(crate) fn at(address: &str) -> Self {
        Self {
            address: address.into(),
            listener: OnceLock::new(),
        }
    }

    fn in_memory(&self) -> impl Network {
        PORTS.with(|it| it.network(number(&self.address)))
    }
}

#[async_trait::async_trait]
impl Network for Port {
    async fn connect(&self, node: NodeId, address: &str) -> io::Result<BoxStream> {
        if is_virtual() {
            let host = PORTS.with(|it| it.address(number(address)));
            return self.in_memory().connect(node, &host).await;
        }
        TokioTcp::dial(address).await
    }

    async fn accept(&self) -> io::Result<Incoming> {
        if is_virtual() {
            return self.in_memory().accept().await;
        }
        if self.listener.get().is_none() {
            let listener = TokioTcp::from_std(std::net::TcpListener::bind(&self.address)?)?;
            self.listener.get_or_init(|| listener);
        }
        self.listener.get().unwrap().accept().await
    }
}

fn number(address: &str) -> u64 {
    address.rsplit_once(':').unwrap().1.parse().unwrap()
}
