//! Requests over TCP, from a client to a host or from one host to another. One connection carries
//! many requests at a time. Replace this file by your own HTTP or gRPC.

use std::collections::HashMap;
use std::io;
use std::sync::Mutex;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};
use synod::encoding::{decode, encode};
use synod_core::client::{ClientRequest, ClientResponse};
use synod_core::{GroupId, NodeId};
use synod_node::client::AskError;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_util::codec::{Framed, LengthDelimitedCodec};

use crate::Result;
use crate::layout::{Address, Layout};

/// The most requests that a host works on for one connection, and that wait to be sent on one.
const MAX_REQUESTS: usize = 4096;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The time without any response after which a connection is closed.
const SILENCE: Duration = Duration::from_secs(10);

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Request {
    /// A call of a client to a shard.
    Call(GroupId, ClientRequest),
    /// The same from another host. It is not forwarded again.
    Forwarded(GroupId, ClientRequest),
    Hello,
    Init(u64),
    Add(Address),
    Remove(NodeId),
    Status,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Response {
    Call(ClientResponse),
    /// The number of shards, and the hosts.
    Hello(u64, Vec<Address>),
    Done,
    Status(Box<Status>),
    /// The request is wrong, and has had no effect.
    Refused(String),
    /// The host cannot serve now. Another host may, or a later attempt.
    Unavailable(String),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Status {
    pub(crate) layout: Layout,
    /// The shards in the database of the answering host.
    pub(crate) stored: Vec<GroupId>,
    pub(crate) commits: u64,
}

/// Answers the requests on one connection until it ends.
pub(crate) async fn serve<F>(stream: TcpStream, answer: impl Fn(Request) -> F) -> io::Result<()>
where
    F: Future<Output = Response>,
{
    let (sink, frames) = framed(stream)?.split();
    let answer = &answer;
    let answers = frames.map_ok(|frame| async move {
        let (number, request): (usize, Request) = decode(&frame).map_err(io::Error::other)?;
        encode(&(number, answer(request).await)).map_err(io::Error::other)
    });
    answers
        .try_buffer_unordered(MAX_REQUESTS)
        .forward(sink)
        .await
}

/// A connection to a host, which is opened whenever a request needs it.
#[derive(Clone)]
pub(crate) struct Connection(mpsc::Sender<Call>);

/// A request, and the receiver of its response. Dropping it reports a broken connection.
type Call = (Request, oneshot::Sender<Result<Response, AskError>>);

impl Connection {
    pub(crate) fn new(address: String) -> Self {
        let (sender, mut calls) = mpsc::channel(MAX_REQUESTS);
        tokio::spawn(async move {
            while let Some(first) = calls.recv().await {
                let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(&address)).await;
                if let Ok(Ok(stream)) = stream {
                    exchange(stream, first, &mut calls).await.ok();
                    continue;
                }
                let waiting = std::iter::from_fn(|| calls.try_recv().ok());
                for (_, caller) in [first].into_iter().chain(waiting) {
                    caller.send(Err(AskError::Undelivered)).ok();
                }
            }
        });
        Self(sender)
    }

    pub(crate) async fn ask(&self, request: Request) -> Result<Response, AskError> {
        let (caller, response) = oneshot::channel();
        let sent = self.0.send((request, caller)).await;
        sent.map_err(|_| AskError::Undelivered)?;
        response.await.map_err(|_| AskError::Broken)?
    }

    /// Sends a request whose response is that of a shard.
    pub(crate) async fn call(&self, request: Request) -> Result<ClientResponse, AskError> {
        match self.ask(request).await? {
            Response::Call(response) => Ok(response),
            _ => Err(AskError::Broken),
        }
    }
}

async fn exchange(stream: TcpStream, first: Call, calls: &mut mpsc::Receiver<Call>) -> Result<()> {
    let (sink, mut frames) = framed(stream)?.split();
    let callers = Mutex::new(HashMap::new());
    let callers = || callers.lock().expect("no task panics with the lock");

    let calls = stream::iter([first]).chain(stream::poll_fn(|cx| calls.poll_recv(cx)));
    let requests = calls.enumerate().map(|(number, (request, caller))| {
        callers().insert(number, caller);
        encode(&(number, request)).map_err(io::Error::other)
    });
    let sending = async { Ok(requests.forward(sink).await?) };
    let receiving = async {
        while let Some(frame) = timeout(SILENCE, frames.try_next()).await?? {
            let (number, response): (usize, Response) = decode(&frame)?;
            let caller = callers().remove(&number).ok_or("no such request")?;
            caller.send(Ok(response)).ok();
        }
        Ok(())
    };
    tokio::select! {
        outcome = sending => outcome,
        outcome = receiving => outcome,
    }
}

fn framed(stream: TcpStream) -> io::Result<Framed<TcpStream, LengthDelimitedCodec>> {
    stream.set_nodelay(true)?;
    Ok(Framed::new(stream, LengthDelimitedCodec::new()))
}
