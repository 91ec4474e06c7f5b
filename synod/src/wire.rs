//! The protocol between clients and servers. Each frame has one request or response. Responses come in any order.

mod framed;
mod watchdog;

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use synod_core::client::{ClientRequest, ClientResponse, RequestId};
use synod_core::{ClusterId, Decode, DecodeError, Encode, LogIndex, NodeId};

pub(crate) use framed::{Framed, MAX_PAYLOAD};
pub(crate) use watchdog::Watchdog;

/// How long a server waits for a change before it answers a watch with `Busy`.
pub(crate) const LONG_POLL: Duration = Duration::from_secs(2);

/// A request of a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Request {
    Call(Call),
    /// Asks whether the server is this node of this cluster.
    Hello(ClusterId, NodeId),
}

/// A request for the state machine, which a [`ClientResponse`] answers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Call {
    /// A request of a session.
    Session(ClientRequest),
    /// A query with bounded staleness.
    Recent(RecentQuery),
}

/// A query that any replica may answer if it is fresh enough.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RecentQuery {
    pub(crate) id: RequestId,
    pub(crate) query: Bytes,
    pub(crate) max_staleness: Duration,
    /// The latest entry that the client has seen.
    pub(crate) seen: LogIndex,
    /// For a watch, the [`digest`] of the answer that the client has. The server waits for another answer.
    pub(crate) unless: Option<u64>,
}

/// The response of a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Response {
    Call(ClientResponse),
    /// The request is complete; with its index if it is in the log.
    Done(Option<LogIndex>),
    /// The request was refused. The given node may be the leader.
    Refused(Option<NodeId>, String),
}

impl Call {
    /// Returns the number that the response repeats.
    pub(crate) const fn id_mut(&mut self) -> &mut RequestId {
        match self {
            Self::Session(request) => &mut request.id,
            Self::Recent(query) => &mut query.id,
        }
    }
}

/// Returns the hash by which a watch compares answers.
pub(crate) fn digest(answer: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(answer)
}

/// Writes a tag and the fields after it. A tag is never reused for another kind.
macro_rules! put {
    ($out:expr, $tag:expr $(, $field:expr)*) => {{
        $out.put_u8($tag);
        $($field.encode($out);)*
    }};
}

impl Encode for Request {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Call(Call::Session(request)) => put!(out, 0, request),
            Self::Hello(cluster, node) => put!(out, 32, cluster, node),
            Self::Call(Call::Recent(it)) => {
                let nanos = u64::try_from(it.max_staleness.as_nanos()).unwrap_or(u64::MAX);
                put!(out, 33, it.id.0, it.query, nanos, it.seen, it.unless);
            }
        }
    }
}

impl Decode for Request {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match u8::decode(input)? {
            0 => Self::Call(Call::Session(Decode::decode(input)?)),
            32 => Self::Hello(Decode::decode(input)?, Decode::decode(input)?),
            33 => Self::Call(Call::Recent(RecentQuery {
                id: RequestId(Decode::decode(input)?),
                query: Decode::decode(input)?,
                max_staleness: Duration::from_nanos(Decode::decode(input)?),
                seen: Decode::decode(input)?,
                unless: Decode::decode(input)?,
            })),
            tag => {
                return Err(DecodeError::Tag {
                    what: "request",
                    tag,
                });
            }
        })
    }
}

impl Encode for Response {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Call(response) => put!(out, 0, response),
            Self::Done(index) => put!(out, 2, index),
            Self::Refused(leader, why) => put!(out, 3, leader, why),
        }
    }
}

impl Decode for Response {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match u8::decode(input)? {
            0 => Self::Call(Decode::decode(input)?),
            2 => Self::Done(Decode::decode(input)?),
            3 => Self::Refused(Decode::decode(input)?, Decode::decode(input)?),
            tag => {
                return Err(DecodeError::Tag {
                    what: "response",
                    tag,
                });
            }
        })
    }
}
