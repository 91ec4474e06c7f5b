//! A network on QUIC, with one connection for each stream.

use std::io;

use quinn::{Endpoint, RecvStream, SendStream};
use synod::NodeId;
use synod::node::stream::{BoxStream, Incoming, Network};
use tokio_util::compat::TokioAsyncReadCompatExt as _;

/// An endpoint with the settings for a server and a default for clients. The certificate of each
/// server has the name `synod`.
///
/// QUIC admits any client unless these settings require a certificate of it. Only then may a node
/// set `trusted_network(true)` in place of `tls`.
#[derive(Debug)]
pub struct Quic(pub Endpoint);

#[async_trait::async_trait]
impl Network for Quic {
    async fn resolve(&self, address: &str) -> io::Result<Vec<String>> {
        let found = tokio::net::lookup_host(address).await?;
        Ok(found.map(|socket| socket.to_string()).collect())
    }

    async fn connect(&self, _: NodeId, address: &str) -> io::Result<BoxStream> {
        let address = address.parse().map_err(io::Error::other)?;
        let connecting = self.0.connect(address, "synod").map_err(io::Error::other)?;
        Ok(joined(connecting.await?.open_bi().await?))
    }

    async fn accept(&self) -> io::Result<Incoming> {
        let attempt = self.0.accept().await.ok_or(io::ErrorKind::NotConnected)?;
        let remote = attempt.remote_address().to_string();
        Ok(Incoming::pending(remote, async {
            Ok(joined(attempt.await?.accept_bi().await?))
        }))
    }
}

fn joined((send, receive): (SendStream, RecvStream)) -> BoxStream {
    Box::new(tokio::io::join(receive, send).compat())
}
