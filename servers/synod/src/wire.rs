//! The protocol between clients and servers. Each frame has one request or response. Responses come in any order.

mod framed;
#[cfg(test)]
mod tests;
mod watchdog;

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use synod_core::client::{ClientRequest, ClientResponse, RequestId};
use synod_core::{ClusterId, Decode, DecodeError, Encode, LogIndex, NodeId, ReadLevel};

use crate::status::{NodeDetails, NodeStatus, Roster};
use crate::verification::Verification;

pub(crate) use framed::{Framed, MAX_PAYLOAD, SMALL};
pub(crate) use watchdog::Watchdog;

/// How long a server waits for a change before it answers a watch with `Busy`.
pub(crate) const LONG_POLL: Duration = Duration::from_secs(2);

/// How long a server works on an [`Operation`] before it answers that it is unfinished.
pub(crate) const ATTEMPT: Duration = Duration::from_secs(2);

/// The time-out for each chunk of a backup.
pub(crate) const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

/// A request of a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Request {
    Call(Call),
    /// Asks whether the server is this node of this cluster.
    Hello(ClusterId, NodeId),
    Admin(Operation),
}

/// An idempotent request of an operator. Its response has no number, so a connection has one of them under way at most.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Operation {
    Status,
    /// Stores the address of a peer.
    Introduce(NodeId, String),
    AddLearner(NodeId),
    RemoveLearner(NodeId),
    /// Replaces the first node, a voter, by the second.
    Replace(NodeId, NodeId),
    Promote(NodeId),
    Demote(NodeId),
    /// Makes this voter the leader.
    Transfer(NodeId),
    /// Deletes the stored address of a former member.
    Forget(NodeId),
    /// Makes another voter the leader.
    StepDown,
    Details,
    /// Asks for a backup. The server sends each [`Response::Chunk`] and [`Response::Done`], and closes the connection.
    Backup(ReadLevel),
    Roster,
    /// Asks whether the server is a member that has applied all acknowledged commands. A refusal has the reason.
    Ready,
    /// Makes the server stop, and become a new cluster with its data at its next start.
    Recover,
    /// Asks for a comparison of the replicas at an entry after this one.
    Verify(LogIndex),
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
    /// The request was refused. The given node may be the leader; a server names itself if a retry would not help.
    Refused(Option<NodeId>, String),
    Status(Box<NodeStatus>),
    /// A change of the learners may or may not take effect.
    Unknown,
    /// A change of the voters or of the leader is not complete, for this reason. The same request continues it.
    Unfinished(String),
    Details(Box<NodeDetails>),
    Chunk(Bytes),
    Roster(Box<Roster>),
    Verified(Box<Verification>),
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
            Self::Admin(Operation::Status) => put!(out, 1),
            Self::Admin(Operation::Introduce(node, address)) => put!(out, 2, node, address),
            Self::Admin(Operation::AddLearner(node)) => put!(out, 3, node),
            Self::Admin(Operation::RemoveLearner(node)) => put!(out, 4, node),
            Self::Admin(Operation::Replace(old, new)) => put!(out, 5, old, new),
            Self::Admin(Operation::Promote(node)) => put!(out, 6, node),
            Self::Admin(Operation::Demote(node)) => put!(out, 7, node),
            Self::Admin(Operation::Transfer(node)) => put!(out, 8, node),
            Self::Admin(Operation::Forget(node)) => put!(out, 9, node),
            Self::Admin(Operation::StepDown) => put!(out, 10),
            Self::Admin(Operation::Details) => put!(out, 11),
            Self::Admin(Operation::Backup(level)) => put!(out, 12, level),
            Self::Admin(Operation::Roster) => put!(out, 13),
            Self::Admin(Operation::Ready) => put!(out, 14),
            Self::Admin(Operation::Recover) => put!(out, 15),
            Self::Admin(Operation::Verify(after)) => put!(out, 16, after),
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
            1 => Self::Admin(Operation::Status),
            2 => Self::Admin(Operation::Introduce(
                Decode::decode(input)?,
                Decode::decode(input)?,
            )),
            3 => Self::Admin(Operation::AddLearner(Decode::decode(input)?)),
            4 => Self::Admin(Operation::RemoveLearner(Decode::decode(input)?)),
            5 => Self::Admin(Operation::Replace(
                Decode::decode(input)?,
                Decode::decode(input)?,
            )),
            6 => Self::Admin(Operation::Promote(Decode::decode(input)?)),
            7 => Self::Admin(Operation::Demote(Decode::decode(input)?)),
            8 => Self::Admin(Operation::Transfer(Decode::decode(input)?)),
            9 => Self::Admin(Operation::Forget(Decode::decode(input)?)),
            10 => Self::Admin(Operation::StepDown),
            11 => Self::Admin(Operation::Details),
            12 => Self::Admin(Operation::Backup(Decode::decode(input)?)),
            13 => Self::Admin(Operation::Roster),
            14 => Self::Admin(Operation::Ready),
            15 => Self::Admin(Operation::Recover),
            16 => Self::Admin(Operation::Verify(Decode::decode(input)?)),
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
            Self::Status(status) => put!(out, 1, status),
            Self::Done(index) => put!(out, 2, index),
            Self::Refused(leader, why) => put!(out, 3, leader, why),
            Self::Unknown => put!(out, 4),
            Self::Unfinished(why) => put!(out, 5, why),
            Self::Details(details) => put!(out, 6, details),
            Self::Chunk(chunk) => put!(out, 7, chunk),
            Self::Roster(roster) => put!(out, 8, roster),
            Self::Verified(found) => put!(out, 9, found),
        }
    }
}

impl Decode for Response {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match u8::decode(input)? {
            0 => Self::Call(Decode::decode(input)?),
            1 => Self::Status(Box::new(Decode::decode(input)?)),
            2 => Self::Done(Decode::decode(input)?),
            3 => Self::Refused(Decode::decode(input)?, Decode::decode(input)?),
            4 => Self::Unknown,
            5 => Self::Unfinished(Decode::decode(input)?),
            // Skips the fields of later versions.
            6 => Self::Details(Box::new(Decode::decode(&mut std::mem::take(input))?)),
            7 => Self::Chunk(Decode::decode(input)?),
            8 => Self::Roster(Box::new(Decode::decode(&mut std::mem::take(input))?)),
            9 => Self::Verified(Box::new(Decode::decode(&mut std::mem::take(input))?)),
            tag => {
                return Err(DecodeError::Tag {
                    what: "response",
                    tag,
                });
            }
        })
    }
}
