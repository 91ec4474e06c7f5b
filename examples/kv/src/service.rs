//! The service of a node for its clients. A connection may have many requests under way.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use synod_core::{Change, NodeId, Refusal, Status};
use synod_node::{Handle, MembershipError, ProposeError, TransferError};
use tokio::net::tcp::OwnedWriteHalf;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::address_book::AddressBook;
use crate::args::{Addresses, one_address};
use crate::connections::{Activity, Connections, detect_dead_client, limit};
use crate::details::Details;
use crate::protocol::ProtocolName;
use crate::wire::{ATTEMPT, FrameReader, Request, Response, write};

/// The most requests under way on a connection, beyond which it is not read.
const UNDER_WAY: usize = 256;

/// How long a client may take to accept an answer before it is disconnected.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// The state that all connections share.
pub(crate) struct Service {
    pub(crate) handle: Handle,
    pub(crate) protocol: ProtocolName,
    pub(crate) leader: watch::Receiver<Option<NodeId>>,
    pub(crate) book: Arc<AddressBook>,
    /// Gives the address of a node to the transport.
    pub(crate) introduce: Box<dyn Fn(NodeId, String) -> Result<(), String> + Send + Sync>,
}

/// Serves clients, up to [`limit`] at the same time.
pub(crate) async fn accept(listener: TcpListener, service: Arc<Service>) {
    let mut connections = Connections::new(limit());
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                if connections.make_room().await {
                    let service = Arc::clone(&service);
                    connections.serve(|activity| serve(stream, service, activity));
                } else {
                    refuse(stream).await;
                }
            }
            // This may be a temporary error, such as a lack of file descriptors.
            Err(_) => sleep(Duration::from_millis(50)).await,
        }
    }
}

/// Tells a client that this node has no room. The client sends its request to another node.
async fn refuse(mut stream: TcpStream) {
    let why = "this node serves as many clients as it may, and all of them are busy";
    let refused = Response::Refused(None, why.into());
    // The buffer of a new connection has room for this answer, and a closed connection needs none.
    let _either_way = timeout(Duration::from_secs(1), write(&mut stream, &refused)).await;
}

/// Serves a connection until it ends or a request is malformed.
async fn serve(stream: TcpStream, service: Arc<Service>, activity: Arc<Activity>) {
    let _slower_at_worst = stream.set_nodelay(true);
    let _noticed_later = detect_dead_client(&stream);
    let (from, mut to) = stream.into_split();
    let mut requests = FrameReader::new(from);
    let mut under_way = FuturesUnordered::new();
    loop {
        tokio::select! {
            request = requests.next::<Request>(), if under_way.len() < UNDER_WAY => {
                let Ok(Some(request)) = request else { return };
                if let Request::Backup(level) = request && under_way.is_empty() {
                    activity.set_busy(true);
                    let mut responses = crate::backup::responses(&service.handle, level).await;
                    while let Some(response) = responses.recv().await
                        && send(&mut to, &response).await
                    {}
                    return;
                }
                let service = Arc::clone(&service);
                under_way.push(async move { service.answer(request).await });
                activity.set_busy(true);
            }
            Some(response) = under_way.next() => {
                if !send(&mut to, &response).await {
                    return;
                }
                activity.set_busy(!under_way.is_empty());
            }
        }
    }
}

/// Returns whether the client has accepted the response in time.
async fn send(to: &mut OwnedWriteHalf, response: &Response) -> bool {
    matches!(
        timeout(WRITE_TIMEOUT, write(to, response)).await,
        Ok(Ok(()))
    )
}

impl Service {
    async fn answer(&self, request: Request) -> Response {
        match request {
            Request::Client(request) => Response::Client(self.handle.serve(request).await),
            Request::Status => match self.handle.status().await {
                Ok(status) => Response::Status(status.into()),
                Err(stopped) => Response::Refused(None, stopped.to_string()),
            },
            Request::Details => match self.handle.report().await {
                Ok(report) => Response::Details(Box::new(Details::new(report, self.protocol))),
                Err(stopped) => Response::Refused(None, stopped.to_string()),
            },
            Request::Backup(_) => {
                Response::Refused(None, "a backup needs a connection of its own".into())
            }
            Request::ReadWithin {
                query,
                max_staleness_ms,
            } => {
                let bound = Duration::from_millis(max_staleness_ms);
                match self.handle.read_within(query, bound).await {
                    Ok(read) => Response::Data(read.response),
                    Err(error) => Response::Refused(None, error.to_string()),
                }
            }
            Request::Introduce(node, address) => {
                Response::done(self.add_address(node, &address).await)
            }
            Request::Forget(node) => {
                Response::done(self.store(move |all| drop(all.remove(&node))).await)
            }
            Request::AddLearner(node) => self.change(Change::AddLearner(node)).await,
            Request::RemoveLearner(node) => self.change(Change::RemoveLearner(node)).await,
            Request::Replace { old, new } => {
                progress(self.handle.replace_voter(old, new, ATTEMPT).await)
            }
            Request::Promote(node) => progress(self.handle.promote(node, ATTEMPT).await),
            Request::Demote(node) => progress(self.handle.demote(node, ATTEMPT).await),
            Request::Transfer(to) => self.transfer(to).await,
            Request::StepDown => {
                let led = self.handle.step_down(ATTEMPT).await;
                Response::done(led.map(drop).map_err(|error| error.to_string()))
            }
        }
    }

    async fn add_address(&self, node: NodeId, address: &str) -> Result<(), String> {
        // A malformed line in the file would prevent the next start.
        let (node, address) = one_address("a node", &format!("{}={address}", node.0))?;
        (self.introduce)(node, address.clone())?;
        self.store(move |all| drop(all.insert(node, address))).await
    }

    /// Changes the stored addresses on another thread, or a slow sync would delay heartbeats.
    async fn store(
        &self,
        change: impl FnOnce(&mut Addresses) + Send + 'static,
    ) -> Result<(), String> {
        let book = Arc::clone(&self.book);
        let stored = tokio::task::spawn_blocking(move || book.update(change)).await;
        stored.map_err(|error| error.to_string())?
    }

    async fn transfer(&self, to: NodeId) -> Response {
        if self.handle.leader() == Some(to) {
            return Response::Changed(None);
        }
        match self.handle.transfer(to).await {
            Ok(()) => {}
            Err(TransferError::Rejected(rejected))
                if matches!(rejected.refusal, Refusal::Unsupported(_)) =>
            {
                return Response::Refused(None, format!("{} by this protocol", rejected.refusal));
            }
            Err(error) => return Response::Unfinished(error.to_string()),
        }
        let leads = |status: &Status| status.leader == Some(to);
        match self.handle.wait_for_status(leads, ATTEMPT).await {
            Ok(_) => Response::Changed(None),
            Err(_) => Response::Unfinished(format!("node {} has not taken over", to.0)),
        }
    }

    async fn change(&self, change: Change) -> Response {
        match self.handle.reconfigure(change).await {
            Ok(index) => Response::Changed(Some(index)),
            Err(ProposeError::Unknown) => Response::Unknown,
            Err(ProposeError::Rejected(rejected)) => {
                Response::Refused(rejected.leader, rejected.refusal.to_string())
            }
            Err(other) => Response::Refused(*self.leader.borrow(), other.to_string()),
        }
    }
}

fn progress(outcome: Result<(), MembershipError>) -> Response {
    match outcome {
        Ok(()) => Response::Changed(None),
        Err(error) if error.is_transient() => Response::Unfinished(error.to_string()),
        Err(error) => Response::Refused(None, error.to_string()),
    }
}
