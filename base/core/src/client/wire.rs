//! The messages between a client and a service. Format version 1; `tests/it/golden_client.rs` has
//! an example of each in hex.

use alloc::string::{String, ToString};
use core::fmt;

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{Decode, DecodeError, Encode};
use crate::machine::{LogIndex, NodeId};
use crate::replicated_log::{ReadLevel, Refusal, SessionToken};
use crate::session::{ClientId, SessionCommand};

/// The format version that this build writes, and the only one that it reads.
const VERSION: u8 = 1;

/// The number of a request of the application to its [`Client`](super::Client).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct RequestId(pub u64);

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "r{}", self.0)
    }
}

impl fmt::Debug for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// An attempt at a request, as sent to a node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ClientRequest {
    /// The request. The response repeats it.
    pub id: RequestId,
    /// The number of the attempt. The response repeats it.
    pub attempt: u32,
    /// The call.
    pub call: ClientCall,
}

/// A call of a client to a node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum ClientCall {
    /// See [`SessionCommand::Open`].
    Open {
        /// A random number, drawn by the client.
        nonce: u64,
    },
    /// See [`SessionCommand::Command`].
    Command {
        /// The session.
        client: ClientId,
        /// The sequence number.
        seq: u64,
        /// The client waits for no response with a lower number.
        below: u64,
        /// The command for the state machine.
        command: Bytes,
    },
    /// A query.
    Read {
        /// The query for the state machine.
        query: Bytes,
        /// The consistency of the read.
        level: ReadLevel,
    },
    /// See [`SessionCommand::Close`].
    Close {
        /// The session.
        client: ClientId,
    },
}

impl ClientCall {
    /// Returns the command that the node proposes to the log. `time` is the node's own clock, in ms
    /// since the Unix epoch. Returns `None` for a read, which is not proposed.
    #[must_use]
    pub fn into_command(self, time: u64) -> Option<SessionCommand> {
        match self {
            Self::Open { nonce } => Some(SessionCommand::Open { nonce, time }),
            Self::Command {
                client,
                seq,
                below,
                command,
            } => Some(SessionCommand::Command {
                client,
                seq,
                below,
                time,
                command,
            }),
            Self::Read { .. } => None,
            Self::Close { client } => Some(SessionCommand::Close { client, time }),
        }
    }
}

/// A node's response to an attempt.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ClientResponse {
    /// See [`ClientRequest::id`].
    pub id: RequestId,
    /// See [`ClientRequest::attempt`].
    pub attempt: u32,
    /// The leader, if the node knows one.
    pub leader: Option<NodeId>,
    /// The result.
    pub answer: ClientAnswer,
}

/// The result of an attempt.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum ClientAnswer {
    /// The command is committed and was passed to the state machine.
    Applied {
        /// The index of the command in the log.
        index: LogIndex,
        /// The answer of [`Sessions`](crate::Sessions): an encoded
        /// [`SessionResponse`](crate::session::SessionResponse).
        response: Bytes,
    },
    /// The answer to a query.
    Read {
        /// The last entry that was applied before the query.
        index: LogIndex,
        /// The answer of the state machine.
        response: Bytes,
    },
    /// The request had no effect and will have none. The client must ask another node.
    NotLeader,
    /// The request had no effect and will have none. The client may try again later.
    Busy,
    /// The node does not know the outcome of this attempt.
    Unknown,
    /// The request had no effect and will have none, and a retry would not help.
    Refused(String),
}

impl From<Refusal> for ClientAnswer {
    /// Converts the refusal of a command or read, immediate or later, into an answer for the
    /// client.
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NotLeader | Refusal::NoLeader | Refusal::Stopped => Self::NotLeader,
            // The node to which the request was forwarded may have accepted it.
            Refusal::TimedOut => Self::Unknown,
            Refusal::Busy { .. } | Refusal::ChangeUnderWay(_) => Self::Busy,
            Refusal::TooLarge { .. }
            | Refusal::Unsupported(_)
            | Refusal::NotASessionCommand
            | Refusal::MembersChanged
            | Refusal::StorageFull
            | Refusal::BadChange { .. } => Self::Refused(refusal.to_string()),
        }
    }
}

fn version(input: &mut Bytes, what: &'static str) -> Result<(), DecodeError> {
    match u8::decode(input)? {
        VERSION => Ok(()),
        found => Err(DecodeError::Version {
            what,
            found,
            supported: VERSION,
        }),
    }
}

impl Encode for RequestId {
    fn encode(&self, out: &mut BytesMut) {
        self.0.encode(out);
    }
}

impl Decode for RequestId {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        u64::decode(input).map(Self)
    }
}

impl Encode for ReadLevel {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Linearizable => out.put_u8(0),
            Self::Lease => out.put_u8(1),
            Self::Session(token) => {
                out.put_u8(2);
                token.0.encode(out);
            }
            Self::Stale => out.put_u8(3),
        }
    }
}

impl Decode for ReadLevel {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match u8::decode(input)? {
            0 => Self::Linearizable,
            1 => Self::Lease,
            2 => Self::Session(SessionToken(Decode::decode(input)?)),
            3 => Self::Stale,
            tag => {
                return Err(DecodeError::Tag {
                    what: "read level",
                    tag,
                });
            }
        })
    }
}

impl Encode for ClientRequest {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(VERSION);
        self.id.encode(out);
        self.attempt.encode(out);
        match &self.call {
            ClientCall::Open { nonce } => {
                out.put_u8(0);
                nonce.encode(out);
            }
            ClientCall::Command {
                client,
                seq,
                below,
                command,
            } => {
                out.put_u8(1);
                client.encode(out);
                seq.encode(out);
                below.encode(out);
                command.encode(out);
            }
            ClientCall::Read { query, level } => {
                out.put_u8(2);
                level.encode(out);
                query.encode(out);
            }
            ClientCall::Close { client } => {
                out.put_u8(3);
                client.encode(out);
            }
        }
    }
}

impl Decode for ClientRequest {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        version(input, "client request")?;
        let id = Decode::decode(input)?;
        let attempt = Decode::decode(input)?;
        let call = match u8::decode(input)? {
            0 => ClientCall::Open {
                nonce: Decode::decode(input)?,
            },
            1 => ClientCall::Command {
                client: Decode::decode(input)?,
                seq: Decode::decode(input)?,
                below: Decode::decode(input)?,
                command: Decode::decode(input)?,
            },
            2 => ClientCall::Read {
                level: Decode::decode(input)?,
                query: Decode::decode(input)?,
            },
            3 => ClientCall::Close {
                client: Decode::decode(input)?,
            },
            tag => {
                return Err(DecodeError::Tag {
                    what: "client request",
                    tag,
                });
            }
        };
        Ok(Self { id, attempt, call })
    }
}

impl Encode for ClientResponse {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(VERSION);
        self.id.encode(out);
        self.attempt.encode(out);
        self.leader.encode(out);
        match &self.answer {
            ClientAnswer::Applied { index, response } => {
                out.put_u8(0);
                index.encode(out);
                response.encode(out);
            }
            ClientAnswer::Read { index, response } => {
                out.put_u8(1);
                index.encode(out);
                response.encode(out);
            }
            ClientAnswer::NotLeader => out.put_u8(2),
            ClientAnswer::Busy => out.put_u8(3),
            ClientAnswer::Unknown => out.put_u8(4),
            ClientAnswer::Refused(reason) => {
                out.put_u8(5);
                reason.encode(out);
            }
        }
    }
}

impl Decode for ClientResponse {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        version(input, "client response")?;
        Ok(Self {
            id: Decode::decode(input)?,
            attempt: Decode::decode(input)?,
            leader: Decode::decode(input)?,
            answer: match u8::decode(input)? {
                0 => ClientAnswer::Applied {
                    index: Decode::decode(input)?,
                    response: Decode::decode(input)?,
                },
                1 => ClientAnswer::Read {
                    index: Decode::decode(input)?,
                    response: Decode::decode(input)?,
                },
                2 => ClientAnswer::NotLeader,
                3 => ClientAnswer::Busy,
                4 => ClientAnswer::Unknown,
                5 => ClientAnswer::Refused(Decode::decode(input)?),
                tag => {
                    return Err(DecodeError::Tag {
                        what: "client response",
                        tag,
                    });
                }
            },
        })
    }
}
