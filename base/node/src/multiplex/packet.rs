//! The messages between two multiplexers, and their bytes.

use bytes::{BufMut, Bytes, BytesMut};
use synod_core::{Decode, DecodeError, Encode, GroupId};

const VERSION: u8 = 1;

/// The encoded length of a packet without the bytes of its fragment, at most.
pub(super) const HEADER: usize = 25;

/// The message type of the transport that the groups of a [`Multiplexer`](super::Multiplexer)
/// share.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Packet(pub(super) Body);

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Body {
    /// The sender has the group open, with this token.
    Open(GroupId, Token),
    /// The sender has withdrawn its token.
    Close(GroupId),
    /// A fragment for the end that has this token.
    Data(GroupId, Token, Fragment),
    /// The end of a part of the sender's window.
    AckRequest,
    /// The answer to one `AckRequest`.
    Ack,
}

/// The number of one end of a group's link. A multiplexer never uses a token twice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Token(pub(super) u64);

/// An encoded message, or a part of one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Fragment {
    /// The [`Encode::since_protocol`] of the message. The shared transport withholds all fragments
    /// of the message from an older peer.
    pub(super) since_protocol: u16,
    pub(super) is_last: bool,
    pub(super) bytes: Bytes,
}

impl Body {
    /// Returns the bytes that the packet takes of a window.
    pub(super) const fn size(&self) -> usize {
        match self {
            Self::Data(_, _, fragment) => HEADER + fragment.bytes.len(),
            Self::Open(..) | Self::Close(_) | Self::AckRequest | Self::Ack => HEADER,
        }
    }
}

impl Encode for Packet {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(VERSION);
        match &self.0 {
            Body::Open(group, token) => {
                out.put_u8(1);
                (*group, token.0).encode(out);
            }
            Body::Close(group) => {
                out.put_u8(2);
                group.encode(out);
            }
            Body::Data(group, token, fragment) => {
                out.put_u8(3);
                (*group, token.0).encode(out);
                fragment.since_protocol.encode(out);
                fragment.is_last.encode(out);
                fragment.bytes.encode(out);
            }
            Body::AckRequest => out.put_u8(4),
            Body::Ack => out.put_u8(5),
        }
    }

    fn since_protocol(&self) -> u16 {
        match &self.0 {
            Body::Data(_, _, fragment) => fragment.since_protocol,
            Body::Open(..) | Body::Close(_) | Body::AckRequest | Body::Ack => 1,
        }
    }
}

impl Decode for Packet {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let what = "packet of a multiplexer";
        let found = u8::decode(input)?;
        if found != VERSION {
            return Err(DecodeError::Version {
                what,
                found,
                supported: VERSION,
            });
        }
        Ok(Self(match u8::decode(input)? {
            1 => Body::Open(GroupId::decode(input)?, Token(u64::decode(input)?)),
            2 => Body::Close(GroupId::decode(input)?),
            3 => Body::Data(
                GroupId::decode(input)?,
                Token(u64::decode(input)?),
                Fragment {
                    since_protocol: Decode::decode(input)?,
                    is_last: Decode::decode(input)?,
                    bytes: Decode::decode(input)?,
                },
            ),
            4 => Body::AckRequest,
            5 => Body::Ack,
            tag => return Err(DecodeError::Tag { what, tag }),
        }))
    }
}
