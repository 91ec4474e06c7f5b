//! The bytes of messages and records. Frames carry the version of the first, and
//! [`Journaled::KIND`] that of the second.

use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use synod_core::journal::Journaled;
use synod_core::replication::PeerStorages;
use synod_core::{Decode, DecodeError, Encode};

use super::message::{Answer, Body, Message, OperationId, Request, Tag, Version};
use super::record::{Change, Identity, Record, Stored, detach};

/// Encodes the tag of a variant and its fields.
fn variant(tag: u8, fields: &[&dyn Encode], out: &mut BytesMut) {
    tag.encode(out);
    fields.iter().for_each(|field| field.encode(out));
}

fn take<T: Decode>(input: &mut Bytes) -> Result<T, DecodeError> {
    T::decode(input)
}

const fn unknown(what: &'static str, tag: u8) -> DecodeError {
    DecodeError::Tag { what, tag }
}

impl Encode for Message {
    fn encode(&self, out: &mut BytesMut) {
        self.storage.encode(out);
        match &self.body {
            Body::Join(quorums) => variant(1, &[quorums], out),
            Body::Admit(storage) => variant(2, &[storage], out),
            Body::LostStorage => variant(3, &[], out),
            Body::OtherQuorums => variant(4, &[], out),
            Body::Joined => variant(5, &[], out),
            Body::Request(id, key, Request::Read) => variant(6, &[id, key], out),
            Body::Request(id, key, Request::Query(len)) => variant(7, &[id, key, len], out),
            Body::Request(id, key, Request::Store(version)) => variant(8, &[id, key, version], out),
            Body::Answer(id, Answer::Holds(version)) => variant(9, &[id, version], out),
            Body::Answer(id, Answer::Full) => variant(10, &[id], out),
        }
    }
}

impl Decode for Message {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let storage = take(input)?;
        let body = match take(input)? {
            1 => Body::Join(take(input)?),
            2 => Body::Admit(take(input)?),
            3 => Body::LostStorage,
            4 => Body::OtherQuorums,
            5 => Body::Joined,
            6 => Body::Request(take(input)?, take(input)?, Request::Read),
            7 => Body::Request(take(input)?, take(input)?, Request::Query(take(input)?)),
            8 => Body::Request(take(input)?, take(input)?, Request::Store(take(input)?)),
            9 => Body::Answer(take(input)?, Answer::Holds(take(input)?)),
            10 => Body::Answer(take(input)?, Answer::Full),
            tag => return Err(unknown("a message of the register", tag)),
        };
        Ok(Self { storage, body })
    }
}

impl Encode for Record {
    fn encode(&self, out: &mut BytesMut) {
        match &self.0 {
            Change::Identity(own) => {
                variant(1, &[&own.node, &own.storage, &own.quorums, &own.start], out);
                own.peers.known().encode(out);
                own.is_admitted.encode(out);
            }
            Change::Register(key, version) => variant(2, &[key, version], out),
        }
    }
}

impl Decode for Record {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self(match take(input)? {
            1 => Change::Identity(Identity {
                node: take(input)?,
                storage: take(input)?,
                // A copy, or the identity would keep a whole snapshot in memory.
                quorums: Bytes::copy_from_slice(&Bytes::decode(input)?),
                start: take(input)?,
                peers: PeerStorages::new(Vec::decode(input)?),
                is_admitted: take(input)?,
            }),
            2 => {
                let (key, version) = detach(&Bytes::decode(input)?, take(input)?);
                Change::Register(key, version)
            }
            tag => return Err(unknown("a record of the register", tag)),
        }))
    }
}

impl Journaled for Record {
    const KIND: &str = "abd 1";
    type State = Stored;

    fn apply(self, state: &mut Stored) {
        match self.0 {
            Change::Identity(identity) => state.identity = Some(identity),
            Change::Register(key, version) => state.insert(key, version),
        }
    }

    fn records(state: &Stored) -> impl Iterator<Item = Self> {
        let identity = state.identity.clone().map(Change::Identity);
        let registers = state.registers.iter();
        let registers = registers.map(|(key, held)| Change::Register(key.clone(), held.clone()));
        identity.into_iter().chain(registers).map(Self)
    }
}

impl Encode for Version {
    fn encode(&self, out: &mut BytesMut) {
        self.tag.counter.encode(out);
        self.tag.writer.encode(out);
        self.tag.operation.encode(out);
        self.value.encode(out);
    }
}

impl Decode for Version {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let tag = Tag {
            counter: take(input)?,
            writer: take(input)?,
            operation: take(input)?,
        };
        take(input).map(|value| Self { tag, value })
    }
}

impl Encode for OperationId {
    fn encode(&self, out: &mut BytesMut) {
        (self.start, self.ticket).encode(out);
    }
}

impl Decode for OperationId {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take(input).map(|(start, ticket)| Self { start, ticket })
    }
}
