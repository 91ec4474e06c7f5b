//! The messages between a client and a service. Format version 1; `tests/it/golden_client.rs` has
//! an example of each in hex.

use alloc::string::{String, ToString};
use core::fmt;
use core::ops::Deref;

use bytes::{Bytes, BytesMut};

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

crate::debug_as_display!(RequestId);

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
    /// Returns the length of the command or the query.
    #[doc(hidden)]
    #[must_use]
    pub const fn payload_bytes(&self) -> usize {
        match self {
            Self::Command { command: it, .. } | Self::Read { query: it, .. } => it.len(),
            Self::Open { .. } | Self::Close { .. } => 0,
        }
    }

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
    Refused(Reason),
}

/// The reason why a request was refused. It converts from a text, and dereferences to that.
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct Reason {
    text: String,
    /// The kind of a server of `synod`, or 0. Neither the bytes nor the serde form have it.
    #[doc(hidden)]
    #[cfg_attr(feature = "serde", serde(skip))]
    pub code: u8,
}

impl<T: Into<String>> From<T> for Reason {
    fn from(text: T) -> Self {
        Self {
            text: text.into(),
            code: 0,
        }
    }
}

impl Deref for Reason {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.text)
    }
}

impl fmt::Debug for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.text, f)
    }
}

impl Encode for Reason {
    fn encode(&self, out: &mut BytesMut) {
        self.text.encode(out);
    }
}

impl Decode for Reason {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        String::decode(input).map(Self::from)
    }
}

impl From<Refusal> for ClientAnswer {
    /// Converts the refusal of a command or read, immediate or later, into an answer for the
    /// client.
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NotLeader
            | Refusal::NoLeader
            | Refusal::Stopped
            | Refusal::StorageGone
            | Refusal::Superseded => Self::NotLeader,
            // The node to which the request was forwarded may have accepted it.
            Refusal::TimedOut => Self::Unknown,
            Refusal::Busy { .. } | Refusal::ChangeUnderWay(_) => Self::Busy,
            Refusal::TooLarge { .. }
            | Refusal::Unsupported(_)
            | Refusal::NotASessionCommand
            | Refusal::MembersChanged
            | Refusal::StorageFull
            | Refusal::BadChange { .. } => Self::Refused(refusal.to_string().into()),
        }
    }
}

crate::codec! {
    struct RequestId(number);

    enum ReadLevel: "read level" {
        0 => Linearizable,
        1 => Lease,
        2 => Session(SessionToken(index)),
        3 => Stale,
    };

    struct ClientRequest: "client request", version VERSION { id, attempt, call as CallFormat };

    enum ClientCall as CallFormat: "client request" {
        0 => Open { nonce },
        1 => Command { client, seq, below, command },
        2 => Read { level, query },
        3 => Close { client },
    };

    struct ClientResponse: "client response", version VERSION {
        id, attempt, leader, answer as AnswerFormat,
    };

    enum ClientAnswer as AnswerFormat: "client response" {
        0 => Applied { index, response },
        1 => Read { index, response },
        2 => NotLeader,
        3 => Busy,
        4 => Unknown,
        5 => Refused(reason),
    };
}
