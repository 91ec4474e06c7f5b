//! A client of ZooKeeper that pipelines requests, and does as little else as it can.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use synod_bench::{Result, ensure};
use synod_bench_servers::Cluster;
use synod_zookeeper::wire::{
    ANY_VERSION, Acl, ConnectRequest, ConnectResponse, Create, CreateFlags, Opcode, Permissions,
    Read, Reply, Request, Response, Write, Xid, take_frame,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

/// The session time-out.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// The pause after a node has refused a client. Real clients wait for up to a second.
pub const RETRY: Duration = Duration::from_millis(2);

/// The wait for a spare node that neither takes the session nor closes the connection.
const HANDSHAKE: Duration = Duration::from_secs(1);

/// Fewer than the 50 connections that a JVM's listener queues.
const CONCURRENT_HANDSHAKES: usize = 48;

type Caller = oneshot::Sender<Result<Response>>;
type Calls = mpsc::UnboundedReceiver<(Request, Caller)>;

/// A session, which pings only if it is told to.
pub struct Session(mpsc::UnboundedSender<(Request, Caller)>);

struct Connection {
    /// The request that resumes the session.
    handshake: ConnectRequest,
    socket: TcpStream,
    input: BytesMut,
    output: BytesMut,
    unanswered: VecDeque<(Xid, Opcode, Caller)>,
}

impl Session {
    /// Opens a session. When its connection ends, the open calls fail, and it moves to a spare.
    pub async fn open(server: SocketAddr, spares: Vec<SocketAddr>) -> Result<Self> {
        let handshake = ConnectRequest {
            timeout_ms: TIMEOUT.as_millis() as i32,
            password: Bytes::from_static(&[0; 16]),
            read_only: Some(false),
            ..ConnectRequest::default()
        };
        let connection = timeout(TIMEOUT, Connection::open(server, handshake)).await??;
        let (sender, calls) = mpsc::unbounded_channel();
        tokio::spawn(connection.run(calls, spares));
        Ok(Self(sender))
    }

    /// Spreads sessions over all nodes, from the leader on.
    pub async fn open_many(cluster: &Cluster, count: usize) -> Result<Vec<Self>> {
        let leader = cluster.leader().await?;
        let open = |number| Self::open(cluster.address(leader + number), Vec::new());
        let opening = stream::iter(0..count).map(open);
        opening.buffered(CONCURRENT_HANDSHAKES).try_collect().await
    }

    pub async fn create(&self, path: String, value: Bytes) -> Result<Response> {
        let create = Create {
            path,
            data: Some(value),
            acl: vec![Acl::anyone(Permissions::ALL)],
            flags: CreateFlags::PERSISTENT,
        };
        self.call(Request::Write(Write::Create(create))).await
    }

    /// Returns the new version of the node.
    pub async fn set(&self, path: String, value: Bytes) -> Result<i32> {
        let write = Write::SetData {
            path,
            data: Some(value),
            version: ANY_VERSION,
        };
        match self.call(Request::Write(write)).await? {
            Response::SetData(stat) => Ok(stat.version),
            other => Err(format!("a write was answered with {other:?}").into()),
        }
    }

    pub async fn get(&self, path: String) -> Result<Option<Bytes>> {
        let read = Read::GetData { path, watch: false };
        match self.call(Request::Read(read)).await? {
            Response::GetData { data, .. } => Ok(data),
            other => Err(format!("a read was answered with {other:?}").into()),
        }
    }

    pub async fn close(self) -> Result {
        timeout(TIMEOUT, self.call(Request::Close)).await?.map(drop)
    }

    pub async fn call(&self, request: Request) -> Result<Response> {
        let (caller, response) = oneshot::channel();
        self.0.send((request, caller)).ok();
        response.await.map_err(|_| "a session has no connection")?
    }
}

impl Connection {
    async fn open(server: SocketAddr, handshake: ConnectRequest) -> Result<Self> {
        let mut this = Self {
            handshake,
            socket: TcpStream::connect(server).await?,
            input: BytesMut::new(),
            output: BytesMut::new(),
            unanswered: VecDeque::new(),
        };
        this.socket.set_nodelay(true)?;
        this.handshake.encode(&mut this.output);

        let response = loop {
            this.exchange().await?;
            if let Some(frame) = take_frame(&mut this.input, usize::MAX)? {
                break ConnectResponse::decode(frame)?;
            }
        };
        ensure!(response.timeout_ms != 0, "the session has expired");
        this.handshake.session = response.session;
        this.handshake.password = response.password;
        Ok(this)
    }

    async fn run(mut self, mut calls: Calls, spares: Vec<SocketAddr>) -> Option<()> {
        let mut spares = spares.into_iter().cycle();
        loop {
            let error = self.serve(&mut calls).await.err()?;
            for (.., caller) in self.unanswered.drain(..) {
                caller.send(Err(error.to_string().into())).ok();
            }

            self = loop {
                let spare = spares.next().filter(|_| !calls.is_closed())?;
                match timeout(HANDSHAKE, Self::open(spare, self.handshake.clone())).await {
                    Ok(Ok(resumed)) => break resumed,
                    _ => sleep(RETRY).await,
                }
            };
        }
    }

    /// Carries calls until the session is dropped. Fails unless the replies are in their order.
    async fn serve(&mut self, calls: &mut Calls) -> Result {
        let mut batch = Vec::new();
        let mut xids = (1..).map(Xid);
        loop {
            tokio::select! {
                biased;
                count = calls.recv_many(&mut batch, usize::MAX) => if count == 0 { return Ok(()) },
                result = self.exchange() => result?,
            }

            for ((request, caller), next) in batch.drain(..).zip(&mut xids) {
                let is_ping = matches!(request, Request::Ping);
                let xid = if is_ping { Xid::PING } else { next };
                request.encode(xid, &mut self.output);
                self.unanswered.push_back((xid, request.opcode(), caller));
            }

            while let Some(frame) = take_frame(&mut self.input, usize::MAX)? {
                let &(oldest, opcode, _) = self.unanswered.front().ok_or("an unasked reply")?;
                let reply = Reply::decode(frame, |xid| (xid == oldest).then_some(opcode))?;
                self.handshake.last_zxid_seen = self.handshake.last_zxid_seen.max(reply.zxid);
                if let Some((.., caller)) = self.unanswered.pop_front() {
                    caller.send(reply.result.map_err(Into::into)).ok();
                }
            }
        }
    }

    /// Writes the queued requests until some bytes arrive.
    async fn exchange(&mut self) -> Result {
        // The room for all replies lets one system call read them.
        self.input.reserve(256 * (self.unanswered.len() + 1));
        let (mut reader, mut writer) = self.socket.split();
        loop {
            tokio::select! {
                biased;
                written = writer.write_buf(&mut self.output), if !self.output.is_empty() => written?,
                read = reader.read_buf(&mut self.input) => return match read? {
                    0 => Err("the server has closed the connection".into()),
                    _ => Ok(()),
                },
            };
        }
    }
}
