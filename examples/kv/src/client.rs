//! A client of the service: the machine `synod_core::Client` over TCP.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_core::client::{ClientError, ClientOutput, ClientRequest, RequestId};
use synod_core::{Client, ClientConfig, Decode as _, Encode as _, Instant, NodeId, ReadLevel};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpStream, lookup_host};
use tokio::time;

use crate::args::Addresses;
use crate::seed::fresh_seed;
use crate::store::{Answer, Change, Query, Summary};
use crate::wire::{FrameReader, Request, Response, View, write};

/// The time-out for a new connection.
const CONNECT: Duration = Duration::from_millis(500);

/// How long a client skips a node after a time-out. Otherwise it would return to a hung leader
/// during the election, and wait there for twice as long.
const SKIP: Duration = Duration::from_millis(500);

/// A connection to one node.
#[derive(Debug)]
struct Link {
    node: NodeId,
    responses: FrameReader<OwnedReadHalf>,
    to: OwnedWriteHalf,
}

impl Link {
    async fn to(node: NodeId, address: &str) -> std::io::Result<Self> {
        let stream = time::timeout(CONNECT, connect(address)).await??;
        stream.set_nodelay(true)?;
        let (from, to) = stream.into_split();
        let responses = FrameReader::new(from);
        Ok(Self {
            node,
            responses,
            to,
        })
    }
}

/// Connects to the first address of a name that answers. The addresses share the time-out equally.
async fn connect(address: &str) -> std::io::Result<TcpStream> {
    let addresses: Vec<SocketAddr> = lookup_host(address).await?.collect();
    let share = CONNECT / u32::try_from(addresses.len().max(1)).unwrap_or(u32::MAX);
    let mut failure = std::io::ErrorKind::NotFound.into();
    for address in addresses {
        match time::timeout(share, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => failure = error,
            Err(late) => failure = late.into(),
        }
    }
    Err(failure)
}

/// A client with one request at a time. Each command takes effect at most once.
#[derive(Debug)]
pub struct KvClient {
    machine: Client,
    cluster: Arc<Addresses>,
    start: time::Instant,
    /// The only connection. Requests on earlier ones have been given up.
    link: Option<Link>,
    /// Whether the last request on `link` is unanswered.
    is_waiting: bool,
    /// The node and the time of the last time-out.
    timed_out: Option<(NodeId, time::Instant)>,
}

impl KvClient {
    /// Makes a client of these nodes, with a session of its own.
    ///
    /// # Errors
    ///
    /// If `cluster` is empty.
    pub fn new(cluster: Arc<Addresses>) -> Result<Self, String> {
        let nodes = cluster.keys().copied().collect();
        let config = ClientConfig {
            backoff_min: Duration::from_millis(10),
            backoff_max: Duration::from_millis(100),
            ..ClientConfig::new(nodes, fresh_seed())
        };
        Ok(Self {
            machine: Client::new(config).map_err(|error| error.to_string())?,
            cluster,
            start: time::Instant::now(),
            link: None,
            is_waiting: false,
            timed_out: None,
        })
    }

    /// Applies a change at most once, and returns the answer.
    pub(crate) async fn change(
        &mut self,
        key: Bytes,
        change: Change,
        within: Duration,
    ) -> Result<Answer, ClientError> {
        let now = self.now();
        let command = (key, change).to_bytes();
        let submitted = self.machine.submit(now, command, now + within);
        let id = submitted.map_err(|full| ClientError::Refused(full.to_string()))?;
        let response = self.finish(id).await?;
        Answer::decode_all(response).map_err(|error| ClientError::Refused(error.to_string()))
    }

    /// Sets a key.
    ///
    /// # Errors
    ///
    /// The reason why the write was not acknowledged.
    pub async fn put(
        &mut self,
        key: Bytes,
        value: Bytes,
        within: Duration,
    ) -> Result<(), ClientError> {
        self.change(key, Change::Put(value), within).await.map(drop)
    }

    /// Returns the value of a key, if it has one.
    ///
    /// # Errors
    ///
    /// The reason why there is no answer.
    pub async fn get(
        &mut self,
        key: Bytes,
        level: ReadLevel,
        within: Duration,
    ) -> Result<Option<Bytes>, ClientError> {
        let response = self.query(Query::Get(key), level, within).await?;
        Option::decode_all(response).map_err(|error| ClientError::Refused(error.to_string()))
    }

    /// Returns the summary of the store.
    pub(crate) async fn summary(
        &mut self,
        level: ReadLevel,
        within: Duration,
    ) -> Result<Summary, ClientError> {
        let response = self.query(Query::Summary, level, within).await?;
        Summary::decode_all(response).map_err(|error| ClientError::Refused(error.to_string()))
    }

    async fn query(
        &mut self,
        query: Query,
        level: ReadLevel,
        within: Duration,
    ) -> Result<Bytes, ClientError> {
        let now = self.now();
        let sent = self
            .machine
            .read(now, query.to_bytes(), level, now + within);
        let id = sent.map_err(|full| ClientError::Refused(full.to_string()))?;
        self.finish(id).await
    }

    fn now(&self) -> Instant {
        Instant::START + self.start.elapsed()
    }

    /// Carries out the outputs of the machine until `id` is resolved.
    async fn finish(&mut self, id: RequestId) -> Result<Bytes, ClientError> {
        loop {
            while let Some(output) = self.machine.poll() {
                match output {
                    ClientOutput::Send { to, request } => self.send(to, request).await,
                    ClientOutput::Done {
                        id: done, response, ..
                    } if done == id => return Ok(response),
                    ClientOutput::Failed { id: failed, error } if failed == id => {
                        return Err(error);
                    }
                    // The result of a request whose future was dropped.
                    ClientOutput::Done { .. } | ClientOutput::Failed { .. } => {}
                }
            }
            self.wait().await;
        }
    }

    async fn send(&mut self, to: NodeId, request: ClientRequest) {
        let is_skipped = self
            .timed_out
            .is_some_and(|(node, at)| node == to && at.elapsed() < SKIP);
        if is_skipped && self.cluster.len() > 1 {
            return self.machine.undelivered(self.now(), to, &request);
        }
        self.is_waiting = true;
        if self.link.as_ref().is_none_or(|link| link.node != to) {
            self.link = Link::to(to, &self.cluster[&to]).await.ok();
        }
        let Some(link) = &mut self.link else {
            return self.machine.undelivered(self.now(), to, &request);
        };
        if write(&mut link.to, &Request::Client(request))
            .await
            .is_err()
        {
            self.disconnect();
        }
    }

    /// Waits for an answer, or for the deadline of the machine.
    async fn wait(&mut self) {
        let until = self.machine.deadline().map(|wake| wake.at);
        let until = self.start + until.map_or(CONNECT, |at| at.since(Instant::START));
        let Some(link) = &mut self.link else {
            time::sleep_until(until).await;
            return self.machine.tick(self.now());
        };
        let from = link.node;
        tokio::select! {
            response = link.responses.next::<Response>() => match response {
                Ok(Some(Response::Client(response))) => {
                    self.is_waiting = false;
                    self.machine.answer(self.now(), from, response);
                }
                _ => self.disconnect(),
            },
            () = time::sleep_until(until) => {
                if std::mem::take(&mut self.is_waiting) {
                    self.timed_out = Some((from, time::Instant::now()));
                }
                self.machine.tick(self.now());
            }
        }
    }

    /// Drops the connection and tells the machine.
    fn disconnect(&mut self) {
        if let Some(link) = self.link.take() {
            self.machine.unreachable(self.now(), link.node);
        }
    }
}

/// A client for requests about a single node.
pub(crate) struct Admin(Link);

impl Admin {
    /// Connects to a node.
    pub(crate) async fn connect(node: NodeId, address: &str) -> std::io::Result<Self> {
        Link::to(node, address).await.map(Self)
    }

    /// Sends a request and waits for the answer, for at most `within`.
    pub(crate) async fn ask(
        &mut self,
        request: &Request,
        within: Duration,
    ) -> std::io::Result<Response> {
        let answered = async {
            write(&mut self.0.to, request).await?;
            self.next(within).await
        };
        time::timeout(within, answered).await?
    }

    /// Waits for the next response, for at most `within`.
    pub(crate) async fn next(&mut self, within: Duration) -> std::io::Result<Response> {
        let response = time::timeout(within, self.0.responses.next()).await??;
        response.ok_or_else(|| std::io::ErrorKind::UnexpectedEof.into())
    }

    /// Returns the status of the node.
    pub(crate) async fn view(&mut self, within: Duration) -> std::io::Result<View> {
        match self.ask(&Request::Status, within).await? {
            Response::Status(view) => Ok(view),
            other => Err(std::io::Error::other(format!("{other:?}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_hung_node_is_not_asked_again_at_once() {
        let hung = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let closing = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let nodes = [(1, hung.local_addr()), (2, closing.local_addr())];
        let nodes = nodes.map(|(id, address)| (NodeId(id), address.unwrap().to_string()));
        tokio::spawn(async move { while closing.accept().await.is_ok() {} });
        let mut client = KvClient::new(Arc::new(nodes.into())).unwrap();
        // The deadline is after the first time-out, and before the node may be asked again.
        let within = Duration::from_millis(1400);
        client
            .put("k".into(), "v".into(), within)
            .await
            .unwrap_err();
        hung.set_nonblocking(true).unwrap();
        assert_eq!(hung.incoming().map_while(Result::ok).count(), 1);
    }
}
