//! The entries of the log, and their format.
//!
//! An entry is a version, a tag, and a [`Registration`] or a batch. A batch is a [`Header`] and
//! [`Operation`]s up to the end of the entry. Requests are stored as the client has sent them.

use alloc::string::String;
use core::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use synod_core::codec::{encode_len, need};
use synod_core::{Decode, DecodeError, Encode, NodeId};

use crate::acl::Caller;
use crate::wire::{SessionId, Zxid};

const VERSION: u8 = 1;

/// The tag of [`Operation::Requests`].
const REQUESTS: u8 = 2;

/// The length of the version, the tag and the header of a batch.
const PREFIX_BYTES: usize = 34;

/// The length from which a batch takes no further operation. A longer request is a batch by itself.
const BATCH_BYTES: usize = 256 << 10;

/// An upper bound for the prefix and one operation without its requests. Most of it is for the
/// logins of a [`Caller`].
const OVERHEAD_BYTES: usize = 64 << 10;

/// The longest list of members, which is about 400 servers. It must fit into the overhead.
pub(crate) const MAX_LIST_BYTES: usize = OVERHEAD_BYTES / 2;

/// Returns the length of the longest entry, if no request is longer than `frame_bytes`.
pub(crate) fn max_bytes(frame_bytes: usize) -> usize {
    frame_bytes.max(BATCH_BYTES) + OVERHEAD_BYTES
}

/// A command in the log.
#[derive(Debug)]
pub(crate) enum Entry {
    Registration(Registration),
    /// A header, and encoded operations.
    Batch(Header, Bytes),
}

/// A step of a batch.
#[derive(Debug)]
pub(crate) enum Operation {
    /// Opens or resumes a session.
    Handshake(Handshake),
    /// Executes consecutive requests of one connection. Each is encoded as `Bytes`.
    Requests(Sender, Bytes),
    /// Ends a session, unless it has moved to another owner.
    Expire(SessionId, Owner),
    /// Ends sessions of a silent origin.
    ExpireOrigin(Silence),
    /// Deletes empty containers and expired TTL nodes.
    Sweep,
    /// Replaces the list of members.
    List(NewList),
}

/// A source of batches: one node, from a registration to its next one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Origin {
    pub(crate) node: NodeId,
    pub(crate) generation: u64,
}

/// The connection on which a session was last opened or resumed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Owner {
    pub(crate) origin: Origin,
    pub(crate) connection: ConnectionId,
}

/// A node's request for a new origin. It takes effect only if the generation is greater than
/// all earlier ones of the node, so a late registration of a crashed start displaces nothing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Registration {
    pub(crate) origin: Origin,
    /// Tells a start whether the origin is its own. An earlier start may have asked for the
    /// same generation.
    pub(crate) nonce: u64,
}

/// The beginning of a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Header {
    pub(crate) origin: Origin,
    /// The number of earlier batches of the origin.
    pub(crate) number: u64,
    /// The wall time of all operations, in milliseconds since 1970.
    pub(crate) unix_ms: u64,
}

/// A client's request for a session.
#[derive(Clone, Debug)]
pub(crate) struct Handshake {
    pub(crate) connection: ConnectionId,
    pub(crate) timeout: Timeout,
    pub(crate) password: Password,
    pub(crate) last_zxid_seen: Zxid,
    /// The session to resume, or `None` to open one.
    pub(crate) session: Option<SessionId>,
    /// The owner of that session in the state of the proposing node.
    pub(crate) expected_owner: Option<Owner>,
}

/// The connection that has sent requests, with the settings of its node that affect them.
#[derive(Debug)]
pub(crate) struct Sender {
    pub(crate) session: SessionId,
    pub(crate) connection: ConnectionId,
    pub(crate) allows_ttl_nodes: bool,
    pub(crate) allows_reconfig: bool,
    pub(crate) enforces_quotas: bool,
    pub(crate) caller: Caller,
}

/// A list of members, which takes effect only in place of the one that it was made from.
#[derive(Debug)]
pub(crate) struct NewList {
    /// The connection whose request has led to it.
    pub(crate) connection: Option<ConnectionId>,
    pub(crate) expected_version: u64,
    pub(crate) ensemble: u64,
    pub(crate) lines: String,
}

/// The leader's finding that an origin has logged nothing for a long time.
#[derive(Debug)]
pub(crate) struct Silence {
    pub(crate) origin: Origin,
    /// The number of the batch that the leader has waited for. That batch voids the finding.
    pub(crate) next_batch: u64,
    /// The longest time-out that has passed.
    pub(crate) timeout: Timeout,
}

/// The name of a connection on its node. A [`Server`](crate::Server) never uses it again.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ConnectionId(pub u64);

/// The time-out of a session.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Timeout {
    pub(crate) millis: i32,
}

impl Timeout {
    /// Rounds `span` down, to whole milliseconds and to the range of the wire.
    pub(crate) fn new(span: Duration) -> Self {
        let millis = i32::try_from(span.as_millis()).unwrap_or(i32::MAX);
        Self { millis }
    }

    pub(crate) const fn duration(self) -> Duration {
        Duration::from_millis(self.millis.unsigned_abs() as u64)
    }
}

/// The secret with which a client resumes its session.
#[derive(Clone, Copy)]
pub(crate) struct Password(pub(crate) [u8; 16]);

impl Password {
    /// Compares the passwords as two numbers, so that the time does not tell a common prefix.
    pub(crate) const fn matches(self, other: Self) -> bool {
        u128::from_le_bytes(self.0) ^ u128::from_le_bytes(other.0) == 0
    }
}

impl core::fmt::Debug for Password {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Password(..)")
    }
}

/// A batch that still takes operations.
#[derive(Debug)]
pub(crate) struct BatchWriter {
    /// Begins with room for the prefix, which is known only when the batch is proposed.
    buffer: BytesMut,
    /// The connection of the last operation, if that has requests, and the offset of the first one.
    last_requests: Option<(ConnectionId, usize)>,
}

impl BatchWriter {
    pub(crate) fn new() -> Self {
        let mut buffer = BytesMut::with_capacity(512);
        buffer.resize(PREFIX_BYTES, 0);
        Self {
            buffer,
            last_requests: None,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.buffer.len()
    }

    /// Returns whether the batch takes an operation with `request_bytes` of requests.
    pub(crate) fn has_room(&self, request_bytes: usize) -> bool {
        self.len() + request_bytes <= BATCH_BYTES
    }

    pub(crate) fn push(&mut self, operation: &Operation) {
        self.last_requests = None;
        operation.encode(&mut self.buffer);
    }

    /// Appends a request. Consecutive requests of a connection share one [`Sender`].
    pub(crate) fn push_request(&mut self, sender: &Sender, request: &Bytes) {
        let start = match self.last_requests {
            Some((connection, start)) if connection == sender.connection => start,
            Some(_) | None => {
                REQUESTS.encode(&mut self.buffer);
                sender.encode(&mut self.buffer);
                encode_len(0, &mut self.buffer);
                self.len()
            }
        };
        self.last_requests = Some((sender.connection, start));
        request.encode(&mut self.buffer);
        let length = u32::try_from(self.len() - start).expect("a frame has at most 1 GiB");
        self.buffer[start - size_of::<u32>()..start].copy_from_slice(&length.to_le_bytes());
    }

    pub(crate) fn finish(mut self, header: Header) -> Bytes {
        let prefix = Entry::Batch(header, Bytes::new()).to_bytes();
        self.buffer[..PREFIX_BYTES].copy_from_slice(&prefix);
        self.buffer.freeze()
    }
}

/// The format of bytes that reach to the end of the entry, and so need no length.
struct Rest;

impl Rest {
    fn encode(bytes: &Bytes, out: &mut BytesMut) {
        out.extend_from_slice(bytes);
    }

    fn decode(input: &mut Bytes) -> Result<Bytes, DecodeError> {
        Ok(core::mem::take(input))
    }
}

synod_core::codec! {
    enum Entry: "an entry of ZooKeeper", version VERSION {
        1 => Registration(registration),
        2 => Batch(header, operations as Rest),
    };

    struct Origin { node, generation };
    struct Owner { origin, connection };
    struct Registration { origin, nonce };
    struct Header { origin, number, unix_ms };
    struct Handshake { connection, timeout, password, last_zxid_seen, session, expected_owner };
    struct Sender {
        session, connection, allows_ttl_nodes, allows_reconfig, enforces_quotas, caller,
    };
    struct NewList { connection, expected_version, ensemble, lines };
    struct Silence { origin, next_batch, timeout };

    enum Operation: "an operation of ZooKeeper" {
        1 => Handshake(handshake),
        REQUESTS => Requests(sender, requests),
        3 => Expire(session, owner),
        4 => ExpireOrigin(silence),
        5 => Sweep,
        6 => List(list),
    };
}

/// Encodes newtypes of numbers as an unsigned number of the same size.
macro_rules! numbers {
    ($($name:ident.$field:tt as $unsigned:ty;)*) => {$(
        impl Encode for $name {
            fn encode(&self, out: &mut BytesMut) {
                (self.$field as $unsigned).encode(out);
            }
        }

        impl Decode for $name {
            fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
                Ok(Self { $field: <$unsigned>::decode(input)? as _ })
            }
        }
    )*};
}

numbers! {
    ConnectionId.0 as u64;
    SessionId.0 as u64;
    Zxid.0 as u64;
    Timeout.millis as u32;
}

impl Encode for Password {
    fn encode(&self, out: &mut BytesMut) {
        out.extend_from_slice(&self.0);
    }
}

impl Decode for Password {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        need(input, "a password", size_of::<Self>())?;
        Ok(Self(input.get_u128_le().to_le_bytes()))
    }
}
