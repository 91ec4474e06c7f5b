//! A blocking client that sends exactly the frames that a test asks for. It never retries or
//! reconnects, and pings only on request.

#![allow(dead_code, reason = "each test program uses a part of it")]

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_zookeeper::wire::{
    ANY_VERSION, Acl, ConnectRequest, ConnectResponse, Create, CreateFlags, ErrorCode, Id, Opcode,
    Permissions, Read, Reply, Request, Response, WatchMode, WatchedEvent, Write, Xid, Zxid,
    take_frame,
};

/// The longest wait for a server, and the session time-out that a client asks for.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The identity of `super:test`, as ZooKeeper's `DigestAuthenticationProvider` prints it.
pub(crate) const SUPER: &str = "super:D/InIHSb7yEEbrWz8b9l71RjZJU=";

/// One connection to a server.
#[derive(Debug)]
pub(crate) struct Client {
    /// The server's answer to the handshake. The session is 0 if it has expired.
    pub(crate) session: ConnectResponse,
    /// The greatest zxid of a reply.
    pub(crate) last_zxid: Zxid,
    /// The events that have arrived, each with the zxid of its frame.
    pub(crate) events: VecDeque<(Zxid, WatchedEvent)>,
    socket: TcpStream,
    input: BytesMut,
    last_xid: Xid,
    unanswered: VecDeque<(Xid, Opcode)>,
}

impl Client {
    /// Opens a new session.
    pub(crate) fn connect(server: SocketAddr) -> io::Result<Self> {
        let request = ConnectRequest {
            timeout_ms: TIMEOUT.as_millis() as i32,
            password: Bytes::from_static(&[0; 16]),
            read_only: Some(false),
            ..ConnectRequest::default()
        };
        Self::open(server, &request)
    }

    /// Resumes the session of this client on a new connection.
    pub(crate) fn resume(&self, server: SocketAddr) -> io::Result<Self> {
        Self::open(server, &resumption(&self.session, self.last_zxid))
    }

    /// Connects, sends `request` and waits for the response.
    pub(crate) fn open(server: SocketAddr, request: &ConnectRequest) -> io::Result<Self> {
        let socket = TcpStream::connect(server)?;
        socket.set_nodelay(true)?;
        let mut client = Self {
            session: ConnectResponse::default(),
            last_zxid: request.last_zxid_seen,
            events: VecDeque::new(),
            socket,
            input: BytesMut::new(),
            last_xid: Xid(0),
            unanswered: VecDeque::new(),
        };
        client.set_timeout(TIMEOUT);
        let mut frame = BytesMut::new();
        request.encode(&mut frame);
        client.send_bytes(&frame)?;
        client.session = ConnectResponse::decode(client.next_frame()?).unwrap();
        Ok(client)
    }

    /// Limits the time of each later read and write of the socket.
    pub(crate) fn set_timeout(&self, timeout: Duration) {
        self.socket.set_read_timeout(Some(timeout)).unwrap();
        self.socket.set_write_timeout(Some(timeout)).unwrap();
    }

    /// Sends a request and waits for its result. All earlier requests must have been answered.
    pub(crate) fn call(&mut self, request: &Request) -> io::Result<Result<Response, ErrorCode>> {
        assert!(self.unanswered.is_empty(), "a reply is outstanding");
        self.send(request)?;
        Ok(self.receive()?.result)
    }

    /// Like [`call`](Self::call), but pings once if the result is late, as ordinary clients do.
    pub(crate) fn call_and_ping(
        &mut self,
        request: &Request,
    ) -> io::Result<Result<Response, ErrorCode>> {
        assert!(self.unanswered.is_empty(), "a reply is outstanding");
        self.send(request)?;
        let timeout = self.socket.read_timeout()?;
        self.socket.set_read_timeout(Some(TIMEOUT / 3))?;
        let mut reply = self.receive();
        self.socket.set_read_timeout(timeout)?;
        if reply.as_ref().is_err_and(is_timeout) {
            // If the request has closed the session, the ping may fail and has no reply.
            _ = self.send(&Request::Ping);
            reply = self.receive();
            _ = self.receive();
        }
        Ok(reply?.result)
    }

    /// Sends a request without waiting.
    pub(crate) fn send(&mut self, request: &Request) -> io::Result<Xid> {
        self.last_xid.0 += 1;
        let xid = match request {
            Request::Ping => Xid::PING,
            Request::Auth { .. } => Xid::AUTH,
            _ => self.last_xid,
        };
        let mut frame = BytesMut::new();
        request.encode(xid, &mut frame);
        self.unanswered.push_back((xid, request.opcode()));
        self.send_bytes(&frame)?;
        Ok(xid)
    }

    /// Sends bytes for which the test expects no reply.
    pub(crate) fn send_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.socket.write_all(bytes)
    }

    /// Waits for the reply to the oldest unanswered request, and queues the events before it.
    pub(crate) fn receive(&mut self) -> io::Result<Reply> {
        loop {
            if let Some(reply) = self.next_reply()? {
                return Ok(reply);
            }
        }
    }

    /// Returns the oldest queued event, or waits for one. No reply may arrive before it.
    pub(crate) fn next_event(&mut self) -> io::Result<WatchedEvent> {
        loop {
            if let Some((_, event)) = self.events.pop_front() {
                return Ok(event);
            }
            assert_eq!(self.next_reply()?, None, "a reply instead of an event");
        }
    }

    /// Waits until the server closes the connection, and drops all that arrives until then.
    /// Returns `false` after the time-out.
    pub(crate) fn is_closed(&mut self) -> bool {
        match io::copy(&mut self.socket, &mut io::sink()) {
            Ok(_) => true,
            Err(error) => !is_timeout(&error),
        }
    }

    /// Reads one frame. Returns `None` if it is an event.
    fn next_reply(&mut self) -> io::Result<Option<Reply>> {
        let reply = Reply::decode(self.next_frame()?, |xid| {
            let (expected, opcode) = self.unanswered.pop_front()?;
            assert_eq!(xid, expected, "replies have the order of their requests");
            Some(opcode)
        });
        let reply = reply.unwrap();
        if let Ok(Response::Event(event)) = reply.result {
            self.events.push_back((reply.zxid, event));
            return Ok(None);
        }
        self.last_zxid = self.last_zxid.max(reply.zxid);
        Ok(Some(reply))
    }

    fn next_frame(&mut self) -> io::Result<Bytes> {
        loop {
            if let Some(frame) = take_frame(&mut self.input, usize::MAX).unwrap() {
                return Ok(frame);
            }
            let mut buffer = [0; 8192];
            match self.socket.read(&mut buffer) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(count) => self.input.extend_from_slice(&buffer[..count]),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}

/// Returns whether the server was silent, as opposed to having closed the connection.
pub(crate) fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

/// Returns the handshake that resumes `session`.
pub(crate) fn resumption(session: &ConnectResponse, last_zxid_seen: Zxid) -> ConnectRequest {
    ConnectRequest {
        last_zxid_seen,
        timeout_ms: session.timeout_ms,
        session: session.session,
        password: session.password.clone(),
        read_only: Some(false),
    }
}

/// Returns the entry that gives all permissions to one identity.
pub(crate) fn all_for(scheme: &str, id: &str) -> Acl {
    Acl {
        permissions: Permissions::ALL,
        id: Id::new(scheme, id),
    }
}

/// Returns a node without data that is open to all.
pub(crate) fn node(path: &str, flags: CreateFlags) -> Create {
    Create {
        path: path.into(),
        data: None,
        acl: vec![Acl::anyone(Permissions::ALL)],
        flags,
    }
}

pub(crate) fn create_with_acl(path: &str, acl: &[Acl]) -> Write {
    Write::Create(Create {
        acl: acl.to_vec(),
        ..node(path, CreateFlags::PERSISTENT)
    })
}

pub(crate) fn create_container(path: &str) -> Write {
    Write::CreateContainer(node(path, CreateFlags::CONTAINER))
}

pub(crate) fn create_ttl(path: &str, ttl_ms: i64) -> Write {
    let create = node(path, CreateFlags::TTL);
    Write::CreateTtl { create, ttl_ms }
}

/// Returns a create of a node that is open to all.
pub(crate) fn create(path: &str, data: impl AsRef<[u8]>, flags: CreateFlags) -> Request {
    Request::Write(Write::Create(Create {
        data: Some(Bytes::copy_from_slice(data.as_ref())),
        ..node(path, flags)
    }))
}

pub(crate) fn set_data(path: &str, data: impl AsRef<[u8]>) -> Request {
    Request::Write(Write::SetData {
        path: path.into(),
        data: Some(Bytes::copy_from_slice(data.as_ref())),
        version: ANY_VERSION,
    })
}

pub(crate) fn delete(path: &str) -> Request {
    Request::Write(Write::Delete {
        path: path.into(),
        version: ANY_VERSION,
    })
}

pub(crate) fn exists(path: &str, watch: bool) -> Request {
    let path = path.into();
    Request::Read(Read::Exists { path, watch })
}

pub(crate) fn get_data(path: &str, watch: bool) -> Request {
    let path = path.into();
    Request::Read(Read::GetData { path, watch })
}

pub(crate) fn get_children(path: &str, watch: bool) -> Request {
    let path = path.into();
    Request::Read(Read::GetChildren { path, watch })
}

pub(crate) fn get_acl(path: &str) -> Request {
    Request::Read(Read::GetAcl { path: path.into() })
}

pub(crate) fn add_watch(path: &str, mode: WatchMode) -> Request {
    let path = path.into();
    Request::AddWatch { path, mode }
}

pub(crate) fn auth(scheme: &str, credentials: impl AsRef<[u8]>) -> Request {
    Request::Auth {
        kind: 0,
        scheme: scheme.into(),
        credentials: Bytes::copy_from_slice(credentials.as_ref()),
    }
}

pub(crate) fn reconfig(joining: &str, leaving: &str, members: &str, version: i64) -> Request {
    Request::Reconfig {
        joining: joining.into(),
        leaving: leaving.into(),
        members: members.into(),
        version,
    }
}

pub(crate) fn sync() -> Request {
    Request::Sync { path: "/".into() }
}
