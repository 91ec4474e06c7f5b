//! The values that a server returns to its driver.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use bytes::Bytes;
use synod_core::{DecodeError, Instant};

use crate::entry::ConnectionId;
use crate::state::SessionInfo;
use crate::wire::{Opcode, SessionId, Zxid};

/// An action that the driver of a [`Server`](crate::Server) must carry out.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Propose this entry to the log. The log may lose, repeat and reorder proposals, but each loss
    /// or reordering costs a round trip.
    Propose(Bytes),
    /// Call `receive` for this connection, even without new bytes, and then `transmit`.
    Wake(ConnectionId),
    /// Close the socket now, even during a write. A last reply, if there is one, is written.
    Close(ConnectionId, CloseReason),
    /// Tell the operator that a session of any node has expired. The replay of the log at a start
    /// does not repeat this.
    Expired {
        /// The session.
        session: SessionInfo,
        /// The number of its ephemeral nodes, which are now deleted.
        ephemerals: u64,
    },
}

/// The reason why a server closes a connection.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CloseReason {
    /// The client has closed its session.
    #[error("the client has closed its session")]
    SessionClosed,
    /// The session has expired.
    #[error("the session has expired")]
    SessionExpired,
    /// The client has resumed the session on another connection.
    #[error("the session has moved to another connection")]
    SessionMoved,
    /// The client cannot resume its session, and has been told so.
    #[error("the session {0} has ended")]
    UnknownSession(SessionId),
    /// The client has a wrong password. It has been told that its session has expired.
    #[error("the password for the session {0} is wrong")]
    WrongPassword(SessionId),
    /// The client comes from another cluster, or this cluster has lost its data.
    #[error("the client has seen the zxid {seen}, but this cluster has only reached {last}")]
    ClientAhead {
        /// The zxid that the client has seen.
        seen: Zxid,
        /// The last zxid of this cluster.
        last: Zxid,
    },
    /// The connection has no session in time.
    #[error("the handshake has not ended within {0:?}")]
    HandshakeTimeout(Duration),
    /// This node cannot commit entries, so the client should try another one.
    #[error("this node has not committed an entry for too long")]
    NoQuorum,
    /// The session was one of the read-only mode, and the client can now open a real one.
    #[error("this node has a quorum again, and ends its read-only sessions")]
    QuorumReturned,
    /// This node has loaded a snapshot or has lost its origin, so it may have missed events.
    #[error("this node has lost track of its requests, and registers again")]
    Reset,
    /// A delete follows a write that a full disk has refused. The client may repeat it on a new
    /// connection.
    #[error("the disk is full, and a delete may depend on a write that was refused")]
    DiskFull,
    /// A frame is too long, or cannot be decoded.
    #[error("the request is malformed: {0}")]
    Malformed(#[from] DecodeError),
    /// The server does not know a request.
    #[error("the opcode {} is unknown", .0.0)]
    UnknownOpcode(Opcode),
    /// An auth request has an unknown scheme, or a login exceeds a limit.
    #[error(
        "the authentication has failed: the scheme must be known, a name must have at most 1024 \
         bytes, and a connection at most 32 logins"
    )]
    AuthFailed,
    /// A login by SASL has failed, for this reason.
    #[error("the SASL login has failed: {0}")]
    SaslFailed(&'static str),
    /// The client has begun a login by Kerberos.
    #[error("the client uses Kerberos, which is not supported: use DIGEST-MD5 or a certificate")]
    Kerberos,
    /// The client has sent a request without an identity of a required scheme.
    #[error("the client has not logged in with a scheme that the server requires")]
    AuthRequired,
    /// Output that cannot wait has exceeded its limit.
    #[error("the client does not read, and its output exceeds {limit_bytes} bytes")]
    NotReading {
        /// The limit.
        limit_bytes: usize,
    },
    /// The connection has too many watches.
    #[error("the connection has more than {limit} watches")]
    TooManyWatches {
        /// The limit.
        limit: usize,
    },
    /// The node owns too many sessions to open another one.
    #[error("this node owns {limit} sessions, which is the limit")]
    TooManySessions {
        /// The limit.
        limit: usize,
    },
    /// The node needs memory, and the connection is among the largest holders, with these bytes.
    #[error("the memory for clients is short, and the connection holds {0} bytes of it")]
    MemoryFull(usize),
}

impl CloseReason {
    /// Returns a short name of the fault, if the client has broken a rule or met a limit. It suits
    /// labels, and limits on the rate of log lines.
    #[must_use]
    pub const fn fault(&self) -> Option<&'static str> {
        match self {
            Self::SessionClosed
            | Self::SessionExpired
            | Self::SessionMoved
            | Self::UnknownSession(_)
            | Self::HandshakeTimeout(_)
            | Self::NoQuorum
            | Self::QuorumReturned
            | Self::DiskFull
            | Self::Reset => None,
            Self::WrongPassword(_) => Some("wrong_password"),
            Self::ClientAhead { .. } => Some("client_ahead"),
            Self::Malformed(_) => Some("malformed"),
            Self::UnknownOpcode(_) => Some("unknown_opcode"),
            Self::AuthFailed => Some("auth_failed"),
            Self::SaslFailed(_) => Some("sasl_failed"),
            Self::Kerberos => Some("kerberos"),
            Self::AuthRequired => Some("auth_required"),
            Self::NotReading { .. } => Some("not_reading"),
            Self::MemoryFull(_) => Some("memory_full"),
            Self::TooManyWatches { .. } => Some("too_many_watches"),
            Self::TooManySessions { .. } => Some("too_many_sessions"),
        }
    }
}

/// The reason why a server refuses a new connection.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AcceptError {
    /// The node has too many connections.
    #[error("this node has {limit} connections, which is the limit")]
    TooManyConnections {
        /// The limit.
        limit: usize,
    },
    /// The address of the client has too many connections.
    #[error("{address} has {limit} connections, which is the limit for one address")]
    TooManyFromAddress {
        /// The address.
        address: IpAddr,
        /// The limit.
        limit: usize,
    },
}

/// The counters of a server.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Statistics {
    /// The traffic of all connections, including closed ones.
    pub traffic: Traffic,
    /// The open connections.
    pub connections: usize,
    /// Their requests that have no reply yet.
    pub outstanding: usize,
    /// Their watches.
    pub watches: usize,
    /// The connections that have a watch.
    pub watchers: usize,
    /// The watched paths. A path counts once for each kind of watch on it.
    pub watched_paths: usize,
    /// The sessions of all nodes.
    pub sessions: usize,
    /// The sessions of all nodes that have expired since this node has caught up.
    pub expired_sessions: u64,
    /// The use of [`client_memory_bytes`](crate::ConfigBuilder::client_memory_bytes).
    pub client_memory_bytes: usize,
}

/// A connection, as an operator sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ConnectionInfo {
    /// The address of the client.
    pub peer: SocketAddr,
    /// The time at which the server accepted the connection.
    pub accepted: Instant,
    /// Its session, after the handshake.
    pub session: Option<SessionId>,
    /// The time-out of that session, or of the handshake.
    pub timeout: Duration,
    /// Its requests that have no reply yet.
    pub outstanding: usize,
    /// Its traffic.
    pub traffic: Traffic,
}

/// Counts of frames, and the times from the arrival of requests to the queuing of their replies.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Traffic {
    /// The frames from clients.
    pub received: u64,
    /// The frames to clients, including events.
    pub sent: u64,
    /// The requests that have a reply.
    pub answered: u64,
    /// Their shortest latency, or zero if there are none.
    pub latency_min: Duration,
    /// Their longest latency.
    pub latency_max: Duration,
    /// The sum of their latencies.
    pub latency_total: Duration,
}

impl Traffic {
    pub(super) fn count_reply(&mut self, latency: Duration) {
        self.add(&Self {
            received: 0,
            sent: 1,
            answered: 1,
            latency_min: latency,
            latency_max: latency,
            latency_total: latency,
        });
    }

    pub(super) fn add(&mut self, other: &Self) {
        if self.answered == 0 || (other.answered > 0 && other.latency_min < self.latency_min) {
            self.latency_min = other.latency_min;
        }
        self.latency_max = self.latency_max.max(other.latency_max);
        self.latency_total = self.latency_total.saturating_add(other.latency_total);
        self.received += other.received;
        self.sent += other.sent;
        self.answered += other.answered;
    }
}
