//! The protocol between clients and nodes over TCP. Each frame (`synod_core::frame`) has one
//! request or response.

use std::io;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use synod::NodeDetails;
use synod_core::client::{ClientRequest, ClientResponse};
use synod_core::frame::{frame_len, read_frame, write_frame};
use synod_core::{Decode, DecodeError, Encode, GroupId, LogIndex, NodeId, ReadLevel, Status};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The longest request or response, in bytes.
pub(crate) const LIMIT: usize = 4 << 20;

/// How long a node works on a request before it answers [`Response::Unfinished`].
pub(crate) const ATTEMPT: Duration = Duration::from_secs(2);

/// The only group.
const GROUP: GroupId = GroupId(0);

/// A request of a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Request {
    /// A command or a query.
    Client(ClientRequest),
    /// A query for the status of the node.
    Status,
    /// The address of a new node, for the address book.
    Introduce(NodeId, String),
    /// Adds a node that does not vote.
    AddLearner(NodeId),
    /// Removes a node that does not vote.
    RemoveLearner(NodeId),
    /// Replaces a voter.
    Replace { old: NodeId, new: NodeId },
    /// Makes a learner a voter.
    Promote(NodeId),
    /// Makes a voter a learner.
    Demote(NodeId),
    /// Makes this voter the leader.
    Transfer(NodeId),
    /// Deletes the stored address of a former member.
    Forget(NodeId),
    /// Makes another voter the leader.
    StepDown,
    /// A query for the details of the node's status.
    Details,
    /// Asks for a backup. The node sends it as [`Response::Data`], and then [`Response::Changed`].
    Backup(ReadLevel),
    /// A query of the store with bounded staleness.
    ReadWithin { query: Bytes, max_staleness_ms: u64 },
}

/// The response of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Response {
    Client(ClientResponse),
    Status(View),
    /// The change is complete; with its index if it is in the log.
    Changed(Option<LogIndex>),
    /// The request was refused. The given node may be the leader.
    Refused(Option<NodeId>, String),
    /// The outcome is unknown.
    Unknown,
    /// A change of the voters or of the leader is not complete, for this reason. The same request
    /// to the leader continues it.
    Unfinished(String),
    Details(Box<NodeDetails>),
    /// The answer to a query, or a chunk of a backup.
    Data(Bytes),
}

/// The status of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct View {
    /// The node.
    pub node: NodeId,
    /// Its role, in lower case.
    pub role: String,
    pub(crate) era: u64,
    /// The leader, if the node knows one.
    pub leader: Option<NodeId>,
    /// The last entry that the node knows to be committed.
    pub committed: LogIndex,
    /// The last entry in its store.
    pub applied: LogIndex,
    /// The last entry on its disk.
    pub durable: LogIndex,
    /// The last entry in its snapshot.
    pub snapshot: LogIndex,
    pub(crate) voters: Vec<NodeId>,
    pub(crate) learners: Vec<NodeId>,
}

impl From<Status> for View {
    fn from(status: Status) -> Self {
        Self {
            node: status.node,
            role: status.role.to_string(),
            era: status.era,
            leader: status.leader,
            committed: status.committed,
            applied: status.applied,
            durable: status.durable,
            snapshot: status.snapshot,
            voters: status.voters,
            learners: status.learners,
        }
    }
}

impl Encode for View {
    fn encode(&self, out: &mut BytesMut) {
        self.node.encode(out);
        self.role.encode(out);
        self.era.encode(out);
        self.leader.encode(out);
        for index in [self.committed, self.applied, self.durable, self.snapshot] {
            index.encode(out);
        }
        self.voters.encode(out);
        self.learners.encode(out);
    }
}

impl Decode for View {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            node: Decode::decode(input)?,
            role: Decode::decode(input)?,
            era: Decode::decode(input)?,
            leader: Decode::decode(input)?,
            committed: Decode::decode(input)?,
            applied: Decode::decode(input)?,
            durable: Decode::decode(input)?,
            snapshot: Decode::decode(input)?,
            voters: Decode::decode(input)?,
            learners: Decode::decode(input)?,
        })
    }
}

impl Encode for Request {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Client(request) => {
                out.put_u8(0);
                request.encode(out);
            }
            Self::Status => out.put_u8(1),
            Self::Introduce(node, address) => {
                out.put_u8(2);
                node.encode(out);
                address.encode(out);
            }
            Self::AddLearner(node) => {
                out.put_u8(3);
                node.encode(out);
            }
            Self::RemoveLearner(node) => {
                out.put_u8(4);
                node.encode(out);
            }
            Self::Replace { old, new } => {
                out.put_u8(5);
                old.encode(out);
                new.encode(out);
            }
            Self::Promote(node) => {
                out.put_u8(6);
                node.encode(out);
            }
            Self::Demote(node) => {
                out.put_u8(7);
                node.encode(out);
            }
            Self::Transfer(node) => {
                out.put_u8(8);
                node.encode(out);
            }
            Self::Forget(node) => {
                out.put_u8(9);
                node.encode(out);
            }
            Self::StepDown => out.put_u8(10),
            Self::Details => out.put_u8(11),
            Self::Backup(level) => {
                out.put_u8(12);
                level.encode(out);
            }
            Self::ReadWithin {
                query,
                max_staleness_ms,
            } => {
                out.put_u8(13);
                query.encode(out);
                max_staleness_ms.encode(out);
            }
        }
    }
}

impl Decode for Request {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match u8::decode(input)? {
            0 => Self::Client(Decode::decode(input)?),
            1 => Self::Status,
            2 => Self::Introduce(Decode::decode(input)?, Decode::decode(input)?),
            3 => Self::AddLearner(Decode::decode(input)?),
            4 => Self::RemoveLearner(Decode::decode(input)?),
            5 => Self::Replace {
                old: Decode::decode(input)?,
                new: Decode::decode(input)?,
            },
            6 => Self::Promote(Decode::decode(input)?),
            7 => Self::Demote(Decode::decode(input)?),
            8 => Self::Transfer(Decode::decode(input)?),
            9 => Self::Forget(Decode::decode(input)?),
            10 => Self::StepDown,
            11 => Self::Details,
            12 => Self::Backup(Decode::decode(input)?),
            13 => Self::ReadWithin {
                query: Decode::decode(input)?,
                max_staleness_ms: Decode::decode(input)?,
            },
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
            Self::Client(response) => {
                out.put_u8(0);
                response.encode(out);
            }
            Self::Status(view) => {
                out.put_u8(1);
                view.encode(out);
            }
            Self::Changed(index) => {
                out.put_u8(2);
                index.encode(out);
            }
            Self::Refused(leader, why) => {
                out.put_u8(3);
                leader.encode(out);
                why.encode(out);
            }
            Self::Unknown => out.put_u8(4),
            Self::Unfinished(why) => {
                out.put_u8(5);
                why.encode(out);
            }
            Self::Details(details) => {
                out.put_u8(6);
                details.encode(out);
            }
            Self::Data(bytes) => {
                out.put_u8(7);
                bytes.encode(out);
            }
        }
    }
}

impl Decode for Response {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match u8::decode(input)? {
            0 => Self::Client(Decode::decode(input)?),
            1 => Self::Status(Decode::decode(input)?),
            2 => Self::Changed(Decode::decode(input)?),
            3 => Self::Refused(Decode::decode(input)?, Decode::decode(input)?),
            4 => Self::Unknown,
            5 => Self::Unfinished(Decode::decode(input)?),
            // Skips the fields of later versions.
            6 => Self::Details(Box::new(Decode::decode(&mut std::mem::take(input))?)),
            7 => Self::Data(Decode::decode(input)?),
            tag => {
                return Err(DecodeError::Tag {
                    what: "response",
                    tag,
                });
            }
        })
    }
}

/// A reader of frames.
#[derive(Debug)]
pub(crate) struct FrameReader<R> {
    from: R,
    input: BytesMut,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(crate) fn new(from: R) -> Self {
        Self {
            from,
            input: BytesMut::new(),
        }
    }

    /// Returns the next message; `None` at the end of the stream. Dropping the future loses no
    /// bytes.
    pub(crate) async fn next<T: Decode>(&mut self) -> io::Result<Option<T>> {
        loop {
            if let Some(total) = frame_len(&self.input, LIMIT).map_err(malformed)?
                && self.input.len() >= total
            {
                let mut frame = self.input.split_to(total).freeze();
                let (_, body) = read_frame(&mut frame, LIMIT).map_err(malformed)?;
                return T::decode_all(body).map(Some).map_err(malformed);
            }
            if self.from.read_buf(&mut self.input).await? == 0 {
                return if self.input.is_empty() {
                    Ok(None)
                } else {
                    Err(io::ErrorKind::UnexpectedEof.into())
                };
            }
        }
    }
}

fn malformed(error: DecodeError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// Writes `message` as one frame.
pub(crate) async fn write<T: Encode>(
    to: &mut (impl AsyncWrite + Unpin),
    message: &T,
) -> io::Result<()> {
    let mut out = BytesMut::new();
    write_frame(GROUP, &mut out, |out| message.encode(out));
    to.write_all(&out).await
}
