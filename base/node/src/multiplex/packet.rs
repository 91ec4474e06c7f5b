//! The messages between two multiplexers, and their bytes.

use bytes::Bytes;
use synod_core::GroupId;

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

synod_core::codec! {
    struct Packet(body), since_protocol = since_protocol;

    enum Body: "packet of a multiplexer", version VERSION {
        1 => Open(group, Token(token)),
        2 => Close(group),
        3 => Data(group, Token(token), Fragment { since_protocol, is_last, bytes }),
        4 => AckRequest,
        5 => Ack,
    };
}

fn since_protocol(packet: &Packet) -> u16 {
    match &packet.0 {
        Body::Data(_, _, fragment) => fragment.since_protocol,
        Body::Open(..) | Body::Close(_) | Body::AckRequest | Body::Ack => 1,
    }
}
