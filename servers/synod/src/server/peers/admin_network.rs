//! The network of [`Server::admin`](crate::Server::admin). Its streams turn each request into
//! [inquiries](crate::wire::peer_operations), and send nothing while they wait for no response.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::channel::mpsc;
use futures::stream::try_unfold;
use synod_core::{Decode as _, NodeId};
use synod_node::stream::{BoxStream, Incoming, Network, byte_stream};
use synod_time::Backoff;

use super::links::Links;
use super::peer_request::PeerRequest;
use super::replica_requests::Members;
use crate::client::peer_at;
use crate::endpoint::Endpoint;
use crate::runtime::fresh_seed;
use crate::wire::peer_operations::Progress;
use crate::wire::{Framed, Operation, Request};

/// The pauses between inquiries that bring nothing. A node that must recover stops after 200 ms.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(100));

/// The nodes of a cluster, as one of them reaches their operations.
#[derive(Clone)]
pub(crate) struct AdminNetwork {
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) links: Arc<dyn Links>,
}

#[async_trait::async_trait]
impl Network for AdminNetwork {
    async fn connect(&self, _: NodeId, address: &str) -> io::Result<BoxStream> {
        let (sender, written) = mpsc::unbounded::<Bytes>();
        let connection = Connection {
            network: self.clone(),
            node: peer_at(address).ok_or(ErrorKind::InvalidInput)?,
            requests: Framed::new(byte_stream(written.map(Ok), futures::sink::drain())),
            under_way: None,
            has_ended: false,
        };
        Ok(byte_stream(
            try_unfold(connection, Connection::read),
            sender,
        ))
    }

    async fn accept(&self) -> io::Result<Incoming> {
        Err(ErrorKind::Unsupported.into())
    }
}

impl AdminNetwork {
    /// Begins an operation on a node, and returns its number.
    async fn begin(&self, node: NodeId, operation: Operation) -> io::Result<u64> {
        let number = fresh_seed();
        self.ask(node, PeerRequest::Operation(number, operation))
            .await?;
        Ok(number)
    }

    /// Waits for the next bytes of an operation. Also returns whether they are the last ones.
    async fn fetch(&self, node: NodeId, number: u64) -> io::Result<(Bytes, bool)> {
        let mut attempt = 0;
        loop {
            let (bytes, is_last) = self.ask(node, PeerRequest::Output(number)).await?;
            if is_last || !bytes.is_empty() {
                return Ok((bytes, is_last));
            }
            self.endpoint.runtime.sleep(PAUSES.ceiling(attempt)).await;
            attempt += 1;
        }
    }

    async fn ask(&self, node: NodeId, request: PeerRequest) -> io::Result<(Bytes, bool)> {
        if self.endpoint.outcome.get().is_some() {
            let why = self.endpoint.hint();
            return Err(io::Error::new(ErrorKind::HostUnreachable, why));
        }
        let members = Members {
            endpoint: &self.endpoint,
            links: &*self.links,
        };
        let answer = members.exchange(node, request.into_bytes()).await?;
        match Progress::decode_all(answer).map_err(io::Error::other)? {
            Progress::Running(bytes) => Ok((bytes, false)),
            Progress::Ended(bytes) => Ok((bytes, true)),
            Progress::Refused(why) => Err(io::Error::new(ErrorKind::NotConnected, why)),
        }
    }
}

/// The far end of a stream to one node.
struct Connection {
    network: AdminNetwork,
    node: NodeId,
    requests: Framed,
    /// The number of the operation whose last bytes have not arrived.
    under_way: Option<u64>,
    /// Whether the stream takes no further request.
    has_ended: bool,
}

impl Connection {
    /// Returns the next bytes of a response, or `None` at the end of the stream.
    async fn read(mut self) -> io::Result<Option<(Bytes, Self)>> {
        let number = match self.under_way {
            Some(number) => number,
            None if self.has_ended => return Ok(None),
            None => {
                let Request::Admin(operation) = self.requests.receive::<Request>().await? else {
                    return Err(ErrorKind::InvalidInput.into());
                };
                self.has_ended = matches!(operation, Operation::Backup(_));
                self.network.begin(self.node, operation).await?
            }
        };
        let (bytes, is_last) = self.network.fetch(self.node, number).await?;
        // A node that stops ends its operations without a response.
        self.has_ended |= self.under_way.is_none() && bytes.is_empty();
        self.under_way = (!is_last).then_some(number);
        Ok(Some((bytes, self)))
    }
}
