//! The protocol between clients and servers. Each frame has one request or response. Responses come in any order.

mod envelope;
mod framed;
mod keep_alive;
pub(crate) mod letters;
pub(crate) mod peer_operations;
#[cfg(test)]
mod tests;
mod watchdog;

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_core::client::{ClientAnswer, ClientCall, ClientRequest, ClientResponse, RequestId};
use synod_core::codec::formats::{boxed, nanos};
use synod_core::{ClusterId, Decode, DecodeError, Encode, LogIndex, NodeId, ReadLevel};

use crate::failure::Failure;
use crate::status::{NodeDetails, NodeStatus, Roster};
use crate::verification::Verification;

pub(crate) use envelope::Message;
pub(crate) use framed::{Framed, MAX_PAYLOAD, SMALL};
pub(crate) use keep_alive::{KeepAlive, SLOW_QUERY, STILL_RUNNING};
pub(crate) use watchdog::Watchdog;

/// How long a server waits for a change before it answers a watch with `Busy`.
pub(crate) const LONG_POLL: Duration = Duration::from_secs(2);

/// How long a server works on an [`Operation`] before it answers that it is unfinished.
pub(crate) const ATTEMPT: Duration = Duration::from_secs(2);

/// The longest time for which a server works on one command to found. It outlasts the time-out of
/// an inquiry, so that the answer names a founder that is silent.
pub(crate) const FOUNDING: Duration = Duration::from_secs(15);

/// The longest wait for slow disks in one step: six syncs of 5 s.
pub(crate) const SLOW_SYNCS: Duration = Duration::from_secs(30);

/// The time-out for each chunk of a backup.
pub(crate) const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

/// The most requests that travel together.
const MAX_JOINED: u32 = 256;

/// A request of a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Request {
    Call(Call),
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
    /// Makes an empty server found its cluster, which must be this one if it is given.
    Init(Option<ClusterId>),
    /// Makes the server begin a segment once it has this entry. The response has its last entry.
    Roll(LogIndex),
    /// Makes the server replace its log up to this entry by a snapshot.
    Snapshot(LogIndex),
    /// Asks for the names of all groups on the host of the server.
    Groups,
    /// Asks for the index that a linearizable read would wait for.
    ReadIndex,
}

/// A request for the state machine, which a [`ClientResponse`] answers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Call {
    /// A request of a session.
    Session(ClientRequest),
    /// A query with bounded staleness.
    Recent(RecentQuery),
    Many(Many),
}

/// Commands, or queries of one level, that travel together. A client sends them only to a server
/// whose roster says that it takes them.
///
/// The response is [`Response::Many`], or one [`Response::Call`] that holds for all. The numbers that
/// follow `id` are reserved, one for each request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Many {
    pub(crate) id: RequestId,
    /// Whether each command must be applied after the one before it in its session.
    pub(crate) is_ordered: bool,
    pub(crate) requests: Vec<ClientRequest>,
}

impl Many {
    /// Returns the number under which the request at `position` gets a response of its own.
    pub(crate) const fn id_of(id: RequestId, position: usize) -> RequestId {
        RequestId(id.0.wrapping_add(1 + position as u64))
    }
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
    Refused(Option<NodeId>, Failure),
    Status(Box<NodeStatus>),
    /// A change of the learners may or may not take effect.
    Unknown,
    /// A change of the voters or of the leader is not complete, or a recovery cannot begin yet.
    /// The same request continues it.
    Unfinished(String),
    Details(Box<NodeDetails>),
    Chunk(Bytes),
    Roster(Box<Roster>),
    Verified(Box<Verification>),
    /// The responses to the [`Many`] with this number. Each missing one follows on its own.
    Many(RequestId, Vec<Option<ClientResponse>>),
    Groups(Vec<String>),
    /// The slow query with this number is still running.
    KeepAlive(RequestId),
}

impl Call {
    /// Returns the requests of sessions.
    pub(crate) fn requests(&self) -> &[ClientRequest] {
        match self {
            Self::Session(request) => std::slice::from_ref(request),
            Self::Many(many) => &many.requests,
            Self::Recent(_) => &[],
        }
    }

    /// Returns the query, if this is a read. Of several, it is the first.
    pub(crate) fn query(&self) -> Option<&Bytes> {
        match (self, self.requests().first().map(|it| &it.call)) {
            (Self::Recent(RecentQuery { query, .. }), _)
            | (_, Some(ClientCall::Read { query, .. })) => Some(query),
            _ => None,
        }
    }

    /// Returns the command, if this is one. Of several, it is the first.
    pub(crate) fn command(&self) -> Option<&Bytes> {
        match &self.requests().first()?.call {
            ClientCall::Command { command, .. } => Some(command),
            _ => None,
        }
    }

    /// Returns a response to this call that names no leader.
    pub(crate) const fn response(&self, answer: ClientAnswer) -> ClientResponse {
        let (id, attempt) = match self {
            Self::Session(request) => (request.id, request.attempt),
            Self::Recent(RecentQuery { id, .. }) | Self::Many(Many { id, .. }) => (*id, 1),
        };
        ClientResponse {
            id,
            attempt,
            leader: None,
            answer,
        }
    }

    /// Returns the number that the response repeats.
    pub(crate) const fn id_mut(&mut self) -> &mut RequestId {
        match self {
            Self::Session(request) => &mut request.id,
            Self::Recent(RecentQuery { id, .. }) | Self::Many(Many { id, .. }) => id,
        }
    }
}

/// Returns the reason to refuse a request that would end the connection of all others.
pub(crate) fn excess(request: &Bytes, limit: usize) -> Option<String> {
    let len = request.len();
    (len > limit).then(|| format!("the request has {len} bytes, the limit is {limit}"))
}

/// Does the same for a command, with the usual cause.
pub(crate) fn long_command(command: &Bytes, limit: usize) -> Option<String> {
    let advice = "in an encoded value, a `Vec<u8>` grows by about half, and `Bytes` does not";
    excess(command, limit).map(|why| format!("{why}; {advice}"))
}

pub(crate) fn result_bytes(response: &ClientResponse) -> usize {
    match &response.answer {
        ClientAnswer::Applied { response, .. } | ClientAnswer::Read { response, .. } => {
            response.len()
        }
        ClientAnswer::Refused(why) => why.len(),
        ClientAnswer::NotLeader | ClientAnswer::Busy | ClientAnswer::Unknown => 0,
    }
}

/// Returns the hash by which a watch compares answers.
pub(crate) fn digest(answer: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(answer)
}

synod_core::codec! {
    enum Request: "request" {
        0 => Call(Call::Session(request)),
        1 => Admin(Operation::Status),
        2 => Admin(Operation::Introduce(node, address)),
        3 => Admin(Operation::AddLearner(node)),
        4 => Admin(Operation::RemoveLearner(node)),
        5 => Admin(Operation::Replace(old, new)),
        6 => Admin(Operation::Promote(node)),
        7 => Admin(Operation::Demote(node)),
        8 => Admin(Operation::Transfer(node)),
        9 => Admin(Operation::Forget(node)),
        10 => Admin(Operation::StepDown),
        11 => Admin(Operation::Details),
        12 => Admin(Operation::Backup(level)),
        13 => Admin(Operation::Roster),
        14 => Admin(Operation::Ready),
        15 => Admin(Operation::Recover),
        16 => Admin(Operation::Verify(after)),
        // The tag 17 is retired.
        18 => Admin(Operation::Init(cluster)),
        19 => Admin(Operation::Roll(after)),
        20 => Admin(Operation::Snapshot(through)),
        21 => Admin(Operation::Groups),
        30 => Admin(Operation::ReadIndex),
        // The tag 32 is retired.
        33 => Call(Call::Recent(RecentQuery { id, query, max_staleness as nanos, seen, unless })),
        34 => Call(Call::Many(Many { id, is_ordered, requests via joined })),
    };

    enum Response as Rows: "response" {
        ..,
        0 => Call(response),
        1 => Status(status via boxed),
        2 => Done(index),
        3 => Refused(leader, why),
        4 => Unknown,
        5 => Unfinished(why),
        6 => Details(details via extensible),
        7 => Chunk(chunk),
        8 => Roster(roster via extensible),
        9 => Verified(found via extensible),
        10 => Many(id, responses),
        11 => Groups(names),
        // The tag 255 begins a response with tagged fields.
    };
}

/// A keep-alive travels as a `Busy` for the complement of its number, which no request has.
impl Encode for Response {
    fn encode(&self, out: &mut BytesMut) {
        let Self::KeepAlive(RequestId(id)) = self else {
            return Rows::encode(self, out);
        };
        let busy = ClientResponse {
            id: RequestId(!id),
            attempt: 1,
            leader: None,
            answer: ClientAnswer::Busy,
        };
        Rows::encode(&Self::Call(busy), out);
    }
}

impl Decode for Response {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match Rows::decode(input)? {
            Self::Call(ClientResponse {
                id: RequestId(id),
                answer: ClientAnswer::Busy,
                ..
            }) if id > u64::MAX / 2 => Self::KeepAlive(RequestId(!id)),
            response => response,
        })
    }
}

/// Decodes requests that travel together. Each takes memory, so their number has a limit.
fn joined(input: &mut Bytes) -> Result<Vec<ClientRequest>, DecodeError> {
    let count = u32::decode(&mut input.clone())?;
    if count > MAX_JOINED {
        return Err(DecodeError::TooLong {
            what: "the number of joined requests",
            len: count.into(),
            limit: MAX_JOINED.into(),
        });
    }
    Vec::decode(input)
}

/// Decodes the last value of a response. Skips the fields of later versions.
fn extensible<T: Decode>(input: &mut Bytes) -> Result<Box<T>, DecodeError> {
    boxed(&mut std::mem::take(input))
}
