//! The encoding of session commands and responses in the log. Format version 1;
//! `tests/it/golden_client.rs` has an example of each in hex.

use core::fmt;

use bytes::{Bytes, BytesMut};

use super::SessionLimits;
use crate::codec::Encode;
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

crate::debug_as_display!(ClientId);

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

crate::codec! {
    struct ClientId(index);
    struct SessionLimits { ttl_ms, sessions, window, cached_bytes };

    enum SessionCommand: "session command", version VERSION {
        0 => Plain(command),
        1 => Open { nonce, time },
        2 => Command { client, seq, below, time, command },
        3 => Close { client, time },
        4 => Limits(limits),
    }, to_bytes = command_to_bytes;

    enum SessionResponse: "session response", version VERSION {
        0 => Plain(response),
        1 => Opened(client),
        2 => Done(response),
        3 => Stale,
        4 => Expired,
        5 => Ahead,
        6 => Closed,
        7 => Limited,
        8 => Malformed,
    }, to_bytes = response_to_bytes;
}

fn command_to_bytes(value: &SessionCommand) -> Bytes {
    // The version, the tag, the numbers, the length and the command.
    let len = match value {
        SessionCommand::Plain(command) => 2 + 4 + command.len(),
        SessionCommand::Command { command, .. } => 2 + 4 * 8 + 4 + command.len(),
        SessionCommand::Open { .. } | SessionCommand::Close { .. } | SessionCommand::Limits(_) => 0,
    };
    encode_with_capacity(value, len)
}

fn response_to_bytes(value: &SessionResponse) -> Bytes {
    let (SessionResponse::Plain(response) | SessionResponse::Done(response)) = value else {
        return encode_with_capacity(value, 0);
    };
    encode_with_capacity(value, 2 + 4 + response.len())
}

/// Encodes a value of `len` bytes with one allocation. A buffer that starts empty grows four times
/// for a command, and the log would keep its spare capacity.
fn encode_with_capacity(value: &impl Encode, len: usize) -> Bytes {
    let mut out = BytesMut::with_capacity(len);
    value.encode(&mut out);
    out.freeze()
}
