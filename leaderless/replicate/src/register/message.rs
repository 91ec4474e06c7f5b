//! The protocol between members, and its bytes. The frame of a message has the format's version.

use bytes::{Bytes, BytesMut};
use synod_core::machine::{StorageId, Ticket};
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

impl Encode for Message {
    fn encode(&self, out: &mut BytesMut) {
        self.storage.encode(out);
        match &self.body {
            Body::Hello(quorums, admitted) => variant(1, &[quorums, admitted], out),
            Body::Request(id, key, Request::Read(len)) => variant(2, &[id, key, len], out),
            Body::Request(id, key, Request::Query(len)) => variant(3, &[id, key, len], out),
            Body::Request(id, key, Request::Store(version)) => variant(4, &[id, key, version], out),
            Body::Answer(id, Answer { held, is_full }) => variant(5, &[id, held, is_full], out),
            Body::TooLong(id, len) => variant(6, &[id, len], out),
        }
    }
}

impl Decode for Message {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let what = "a message of the register";
        let storage = take(input)?;
        let body = match take(input)? {
            1 => Body::Hello(take(input)?, take(input)?),
            2 => Body::Request(take(input)?, take(input)?, Request::Read(take(input)?)),
            3 => Body::Request(take(input)?, take(input)?, Request::Query(take(input)?)),
            4 => Body::Request(take(input)?, take(input)?, Request::Store(take(input)?)),
            5 => Body::Answer(take(input)?, take(input)?),
            6 => Body::TooLong(take(input)?, take(input)?),
            tag => return Err(DecodeError::Tag { what, tag }),
        };
        Ok(Self { storage, body })
    }
}

impl Decode for Answer {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take(input).map(|(held, is_full)| Self { held, is_full })
    }
}

impl Encode for Version {
    fn encode(&self, out: &mut BytesMut) {
        self.tag.encode(out);
        self.value.encode(out);
    }
}

impl Decode for Version {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take(input).map(|(tag, value)| Self { tag, value })
    }
}

/// Encodes the tag of a variant and its fields.
pub(super) fn variant(tag: u8, fields: &[&dyn Encode], out: &mut BytesMut) {
    tag.encode(out);
    fields.iter().for_each(|field| field.encode(out));
}

pub(super) fn take<T: Decode>(input: &mut Bytes) -> Result<T, DecodeError> {
    T::decode(input)
}
