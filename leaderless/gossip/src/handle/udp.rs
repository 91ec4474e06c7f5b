//! UDP on tokio.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use std::io;

use tokio::net::UdpSocket;

use super::network::Network;

pub(super) struct Udp {
    socket: UdpSocket,
    pub(super) bound: SocketAddr,
}

impl Udp {
    pub(super) async fn bind(address: SocketAddr) -> io::Result<Self> {
        let socket = UdpSocket::bind(address).await?;
        let bound = socket.local_addr()?;
        Ok(Self { socket, bound })
    }

    /// Returns the address of the interface that leads to `peer`.
    pub(super) fn source_towards(&self, peer: SocketAddr) -> Option<IpAddr> {
        // To connect a UDP socket only looks up the route, and sends nothing.
        let socket = std::net::UdpSocket::bind((self.bound.ip(), 0)).ok()?;
        socket.connect(self.in_own_family(peer)).ok()?;
        Some(socket.local_addr().ok()?.ip())
    }

    const fn in_own_family(&self, address: SocketAddr) -> SocketAddr {
        match address {
            SocketAddr::V4(v4) if self.bound.is_ipv6() => {
                SocketAddr::new(IpAddr::V6(v4.ip().to_ipv6_mapped()), v4.port())
            }
            SocketAddr::V4(_) | SocketAddr::V6(_) => address,
        }
    }
}

#[async_trait::async_trait]
impl Network for Udp {
    async fn send(&self, packet: &[u8], to: SocketAddr) -> io::Result<()> {
        let to = self.in_own_family(to);
        // `send_to` also waits when the task has used up its budget in tokio, and the deadline of a
        // long batch would then drop packets for which the socket has room.
        match self.socket.try_send_to(packet, to) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.socket.send_to(packet, to).await.map(drop)
            }
            sent => sent.map(drop),
        }
    }

    async fn recv(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.socket.recv_from(buffer).await
    }

    async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        let all = tokio::net::lookup_host((host, port)).await?;
        let is_reachable = |address: &SocketAddr| address.is_ipv4() || self.bound.is_ipv6();
        Ok(all.filter(is_reachable).collect())
    }
}
