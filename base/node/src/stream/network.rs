//! Networks: sources of byte streams.

use alloc::sync::Arc;
use std::io;

use async_trait::async_trait;
use futures::io::{AsyncRead, AsyncWrite};
use synod_core::NodeId;

/// An ordered stream of bytes in both directions, such as a TCP connection, TLS over one, or a pipe
/// in memory.
///
/// After a close, the other end reads all bytes and then the end, and what it has written until then
/// can still be read. A drop ends both directions, and may discard undelivered bytes.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + ?Sized> ByteStream for T {}

/// Any byte stream.
pub type BoxStream = Box<dyn ByteStream>;

/// A network that opens streams to peers and accepts streams from them. This crate has `TokioTcp`
/// and `AsyncIoTcp`, [`Tunnel`](crate::stream::Tunnel) for the streams of a server of the
/// application, and [`MessageNetwork`](crate::datagram::MessageNetwork) for plain messages.
/// Implement the trait for other media.
///
/// A network does not identify the peer: see [`Security`](crate::stream::Security).
#[async_trait]
pub trait Network: Send + Sync {
    /// Resolves `address` to a list of addresses. Default: `address` itself.
    ///
    /// The transport calls this before each attempt, so a name may change its addresses. It tries
    /// the addresses in order, and starts the next attempt while earlier ones have no answer yet.
    ///
    /// # Errors
    ///
    /// The name is unknown or cannot be resolved now. The transport uses the last addresses of the
    /// name, or else tries again after its backoff.
    async fn resolve(&self, address: &str) -> io::Result<Vec<String>> {
        Ok(vec![address.into()])
    }

    /// Opens a stream to the peer at `address`, which [`resolve`](Self::resolve) has returned. Each
    /// network has its own form of addresses (`host:port` for TCP). The future may be dropped while
    /// it waits. A client passes [`ANY_NODE`](crate::stream::ANY_NODE) if it expects no certain node.
    ///
    /// # Errors
    ///
    /// The error of the medium. The transport tries again after its backoff.
    async fn connect(&self, peer: NodeId, address: &str) -> io::Result<BoxStream>;

    /// Waits for the next stream that a peer opens. This must not wait for a step of that peer,
    /// or a slow one would delay the next. Pass a handshake of the medium to [`Incoming::pending`].
    ///
    /// # Errors
    ///
    /// The error of the medium. The transport reports it and calls again after a short pause.
    async fn accept(&self) -> io::Result<Incoming>;

    /// Returns the address at which this network listens, if it knows that. A server applies its
    /// rule on TLS to it, as to the addresses in its settings. Default: `None`. A wrapper should
    /// pass this on.
    fn open_address(&self) -> Option<&str> {
        None
    }
}

macro_rules! forward_network {
    ($pointer:ident) => {
        #[async_trait]
        impl<T: Network + ?Sized> Network for $pointer<T> {
            async fn resolve(&self, address: &str) -> io::Result<Vec<String>> {
                (**self).resolve(address).await
            }

            async fn connect(&self, peer: NodeId, address: &str) -> io::Result<BoxStream> {
                (**self).connect(peer, address).await
            }

            async fn accept(&self) -> io::Result<Incoming> {
                (**self).accept().await
            }

            fn open_address(&self) -> Option<&str> {
                (**self).open_address()
            }
        }
    };
}

forward_network!(Box);
forward_network!(Arc);

/// A stream that a peer has opened.
pub struct Incoming {
    /// The stream.
    pub stream: BoxStream,
    /// The address of the peer in any form, for events. During a flood of connections, those from
    /// the host of a known peer are closed last.
    pub remote: String,
}

crate::debug::opaque!(Incoming, remote);
