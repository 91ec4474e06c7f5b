//! The protocol between members, and its bytes. The frame of a message has the format's version.

use alloc::boxed::Box;

use bytes::{Bytes, BytesMut};
use synod_core::machine::{StorageId, Ticket};
use synod_core::replication::Introduction;
use synod_core::{Decode, DecodeError, Encode};

/// A message between two [`Abd`](super::Abd)s.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Message {
    /// The sender's storage.
    pub(super) storage: StorageId,
    pub(super) body: Body,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Body {
    /// The sender's encoded quorums, and the storage that it has admitted for the receiver.
    Hello(Bytes, Option<StorageId>),
    /// The sender's start markers.
    Introduction(Box<Introduction>),
    /// A request for the register with this key.
    Request(OperationId, Bytes, Request),
    /// The answer to a request.
    Answer(OperationId, Answer),
    /// The length of a value that is longer than a `Read` has allowed.
    TooLong(OperationId, u64),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Answer {
    /// The version that is durable at the sender. Only the answer to a `Read` includes the value.
    pub(super) held: Option<Version>,
    /// Whether the sender lacks the room for the value of a `Query` or a `Store`.
    pub(super) is_full: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Request {
    /// Asks for the tag and the value, if the value has at most this length.
    Read(u64),
    /// Asks for the tag, and whether a value of this length has room.
    Query(u64),
    /// Replaces an earlier version, and asks for the tag.
    Store(Version),
}

/// A value with its tag.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Version {
    pub(super) tag: Tag,
    pub(super) value: Bytes,
}

/// The position of a write in the order of all writes to its key: a counter, and the write's id.
///
/// The paper breaks ties by the writer, which has one operation at a time and never restarts. Here
/// two writes of one node can find the same counter.
pub(super) type Tag = (u64, OperationId);

/// The id of a read or write: the random id of its node's start, and its ticket.
pub(super) type OperationId = (u64, Ticket);

synod_core::codec! {
    struct Message { storage, body };
    struct Version { tag, value };

    enum Body as Rows: "a message of the register" {
        ..,
        1 => Hello(quorums, admitted),
        2 => Request(id, key, Request::Read(len)),
        3 => Request(id, key, Request::Query(len)),
        4 => Request(id, key, Request::Store(version)),
        5 => Answer(id, Answer { held, is_full }),
        6 => TooLong(id, len),
    };
}

/// The id under which an introduction travels, as the value in an answer. A transport of the
/// application negotiates no version, so the format gains no tag. Tickets begin at 1.
const INTRODUCTION: OperationId = (0, Ticket(0));

impl Encode for Body {
    fn encode(&self, out: &mut BytesMut) {
        let Self::Introduction(said) = self else {
            return Rows::encode(self, out);
        };
        let held = Version {
            tag: (0, INTRODUCTION),
            value: said.to_bytes(),
        };
        let answer = Answer {
            held: Some(held),
            is_full: false,
        };
        Rows::encode(&Self::Answer(INTRODUCTION, answer), out);
    }
}

impl Decode for Body {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match Rows::decode(input)? {
            Self::Answer(
                INTRODUCTION,
                Answer {
                    held:
                        Some(Version {
                            tag: (0, INTRODUCTION),
                            value,
                        }),
                    is_full: false,
                },
            ) => Ok(Self::Introduction(Box::new(Decode::decode_all(value)?))),
            body => Ok(body),
        }
    }
}
