//! The encoding of session commands and responses in the log. Format version 1;
//! `tests/it/golden_client.rs` has an example of each in hex.

use core::fmt;

use bytes::{BufMut, Bytes, BytesMut};

use super::SessionLimits;
use crate::codec::{Decode, DecodeError, Encode};
use crate::machine::LogIndex;

/// The format version that this build writes, and the only one that it reads.
const VERSION: u8 = 1;

/// The identity of a session: the index of the command that opened it, which is never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ClientId(pub LogIndex);

impl fmt::Display for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "client{}", self.0.0)
    }
}

impl fmt::Debug for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A command for a state machine that is wrapped in [`Sessions`](crate::Sessions).
///
/// `time` is the clock of the server that proposes the command, not that of the client, in
/// milliseconds since the Unix epoch; 0 if it is unknown. Sessions expire by the latest time in the
/// log, so this time must not jump: a server whose clock is an hour fast would expire sessions that
/// were used a minute ago. `synod-node` lets it advance only by the time that has really passed
/// since earlier commands.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum SessionCommand {
    /// A command without a session. It is applied each time that it is committed.
    Plain(Bytes),
    /// Opens a session. Another command with the same nonce returns the same session, which may
    /// already have been used. The session is new only if the [`ClientId`] in the response is the
    /// index of this command.
    Open {
        /// A random number, drawn by the client.
        nonce: u64,
        /// The time of the proposal, in ms.
        time: u64,
    },
    /// A command that is applied once, however often it is committed.
    Command {
        /// The session.
        client: ClientId,
        /// The sequence number. Numbers may come in any order, but the client never reuses one.
        seq: u64,
        /// The client waits for no response with a lower number, so these need not be kept.
        below: u64,
        /// The time of the proposal, in ms.
        time: u64,
        /// The command for the state machine.
        command: Bytes,
    },
    /// Closes a session.
    Close {
        /// The session.
        client: ClientId,
        /// The time of the proposal, in ms.
        time: u64,
    },
    /// Changes the limits of the table, at the same index on all replicas.
    Limits(SessionLimits),
}

/// The response to a [`SessionCommand`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum SessionResponse {
    /// A plain command was applied.
    Plain(Bytes),
    /// The session is open.
    Opened(ClientId),
    /// The command was applied once, now or earlier, with this response.
    Done(Bytes),
    /// The command was applied once, but its response is no longer kept.
    Stale,
    /// The session does not exist, or no longer. The command was not applied now; whether an
    /// earlier copy was applied is unknown.
    Expired,
    /// The sequence number exceeds the window of the session. The command was not applied now.
    Ahead,
    /// The session is closed.
    Closed,
    /// The limits are changed.
    Limited,
    /// The bytes are not a [`SessionCommand`]. Nothing was applied.
    Malformed,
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

impl Encode for ClientId {
    fn encode(&self, out: &mut BytesMut) {
        self.0.encode(out);
    }
}

impl Decode for ClientId {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        LogIndex::decode(input).map(Self)
    }
}

impl Encode for SessionCommand {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(VERSION);
        match self {
            Self::Plain(command) => {
                out.put_u8(0);
                command.encode(out);
            }
            Self::Open { nonce, time } => {
                out.put_u8(1);
                nonce.encode(out);
                time.encode(out);
            }
            Self::Command {
                client,
                seq,
                below,
                time,
                command,
            } => {
                out.put_u8(2);
                client.encode(out);
                seq.encode(out);
                below.encode(out);
                time.encode(out);
                command.encode(out);
            }
            Self::Close { client, time } => {
                out.put_u8(3);
                client.encode(out);
                time.encode(out);
            }
            Self::Limits(limits) => {
                out.put_u8(4);
                limits.encode(out);
            }
        }
    }

    fn to_bytes(&self) -> Bytes {
        // The version, the tag, the numbers, the length and the command.
        let len = match self {
            Self::Plain(command) => 2 + 4 + command.len(),
            Self::Command { command, .. } => 2 + 4 * 8 + 4 + command.len(),
            Self::Open { .. } | Self::Close { .. } | Self::Limits(_) => 0,
        };
        encode_with_capacity(self, len)
    }
}

impl Decode for SessionCommand {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        version(input, "session command")?;
        Ok(match u8::decode(input)? {
            0 => Self::Plain(Decode::decode(input)?),
            1 => Self::Open {
                nonce: Decode::decode(input)?,
                time: Decode::decode(input)?,
            },
            2 => Self::Command {
                client: Decode::decode(input)?,
                seq: Decode::decode(input)?,
                below: Decode::decode(input)?,
                time: Decode::decode(input)?,
                command: Decode::decode(input)?,
            },
            3 => Self::Close {
                client: Decode::decode(input)?,
                time: Decode::decode(input)?,
            },
            4 => Self::Limits(Decode::decode(input)?),
            tag => {
                return Err(DecodeError::Tag {
                    what: "session command",
                    tag,
                });
            }
        })
    }
}

impl Encode for SessionResponse {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(VERSION);
        match self {
            Self::Plain(response) => {
                out.put_u8(0);
                response.encode(out);
            }
            Self::Opened(client) => {
                out.put_u8(1);
                client.encode(out);
            }
            Self::Done(response) => {
                out.put_u8(2);
                response.encode(out);
            }
            Self::Stale => out.put_u8(3),
            Self::Expired => out.put_u8(4),
            Self::Ahead => out.put_u8(5),
            Self::Closed => out.put_u8(6),
            Self::Limited => out.put_u8(7),
            Self::Malformed => out.put_u8(8),
        }
    }

    fn to_bytes(&self) -> Bytes {
        let (Self::Plain(response) | Self::Done(response)) = self else {
            return encode_with_capacity(self, 0);
        };
        encode_with_capacity(self, 2 + 4 + response.len())
    }
}

/// Encodes a value of `len` bytes with one allocation. A buffer that starts empty grows four times
/// for a command, and the log would keep its spare capacity.
fn encode_with_capacity(value: &impl Encode, len: usize) -> Bytes {
    let mut out = BytesMut::with_capacity(len);
    value.encode(&mut out);
    out.freeze()
}

impl Decode for SessionResponse {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        version(input, "session response")?;
        Ok(match u8::decode(input)? {
            0 => Self::Plain(Decode::decode(input)?),
            1 => Self::Opened(Decode::decode(input)?),
            2 => Self::Done(Decode::decode(input)?),
            3 => Self::Stale,
            4 => Self::Expired,
            5 => Self::Ahead,
            6 => Self::Closed,
            7 => Self::Limited,
            8 => Self::Malformed,
            tag => {
                return Err(DecodeError::Tag {
                    what: "session response",
                    tag,
                });
            }
        })
    }
}

impl Encode for SessionLimits {
    fn encode(&self, out: &mut BytesMut) {
        self.ttl_ms.encode(out);
        self.sessions.encode(out);
        self.window.encode(out);
        self.cached_bytes.encode(out);
    }
}

impl Decode for SessionLimits {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            ttl_ms: Decode::decode(input)?,
            sessions: Decode::decode(input)?,
            window: Decode::decode(input)?,
            cached_bytes: Decode::decode(input)?,
        })
    }
}
