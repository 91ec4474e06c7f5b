//! Finds the IP address at which the peers reach this process.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex};

use synod_core::{Clock as _, NodeId};
use synod_node::stream::{BoxStream, Incoming, Network};

use crate::membership::{Input, Lifecycle};
use crate::runtime::{Runtime, lock};

/// The port for peers, which reports its IP address before the first byte to a peer.
pub(super) struct Locating {
    pub(super) tcp: Box<dyn Network>,
    pub(super) bound: IpAddr,
    pub(super) lifecycle: Arc<Mutex<Lifecycle>>,
    pub(super) runtime: Runtime,
}

impl Locating {
    /// Returns the address of this node on the route to `peer`. Another interface may be public.
    fn own_ip(&self, peer: &str) -> Option<IpAddr> {
        if !self.bound.is_unspecified() {
            return Some(self.bound);
        }
        let peer: SocketAddr = peer.parse().ok()?;
        let any: IpAddr = match peer {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        // This only chooses the route, and sends no packet.
        let socket = UdpSocket::bind((any, 0)).ok()?;
        socket.connect(peer).ok()?;
        let own = socket.local_addr().ok()?.ip();
        // A local proxy says nothing about the address for other machines.
        (!own.is_loopback()).then_some(own)
    }
}

#[async_trait::async_trait]
impl Network for Locating {
    async fn resolve(&self, address: &str) -> io::Result<Vec<String>> {
        self.tcp.resolve(address).await
    }

    async fn connect(&self, peer: NodeId, address: &str) -> io::Result<BoxStream> {
        let stream = self.tcp.connect(peer, address).await?;
        if let Some(ip) = self.own_ip(address) {
            lock(&self.lifecycle).handle(Input::Located(ip), self.runtime.now());
        }
        Ok(stream)
    }

    // A caller may be a stranger on any interface, so its route does not count.
    async fn accept(&self) -> io::Result<Incoming> {
        self.tcp.accept().await
    }
}
