//! The entries that servers write for themselves.
//!
//! They are commands of a session that cannot exist. So they carry the time like any command, and a node of a release
//! without them applies nothing.

use bytes::{BufMut as _, Bytes, BytesMut};
use synod_core::client::ClientCall;
use synod_core::session::ClientId;
use synod_core::{Decode, DecodeError, Encode, LogIndex};

/// The session of all controls. A server refuses clients that claim it.
pub(crate) const SESSION: ClientId = ClientId(LogIndex::START);

/// A command for the engine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Control {
    /// Raises the version of the cluster.
    Upgrade {
        /// The version that all members have.
        common: u32,
        /// The version of a cluster that has not begun, and so need not wait for absent members.
        first: u32,
    },
    /// Applies the earliest timer, if it is due. One entry for each timer gives each command an index of its own.
    Timer,
}

impl Control {
    pub(crate) fn call(&self) -> ClientCall {
        ClientCall::Command {
            client: SESSION,
            seq: 0,
            below: 0,
            command: self.to_bytes(),
        }
    }
}

impl Encode for Control {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Upgrade { common, first } => (0_u8, (*common, *first)).encode(out),
            Self::Timer => out.put_u8(1),
        }
    }
}

impl Decode for Control {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match u8::decode(input)? {
            0 => Decode::decode(input).map(|(common, first)| Self::Upgrade { common, first }),
            1 => Ok(Self::Timer),
            tag => Err(DecodeError::Tag {
                what: "control",
                tag,
            }),
        }
    }
}
