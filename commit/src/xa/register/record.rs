//! The records in a store. Their bytes are those of version 0.1.0.

use alloc::format;
use alloc::string::String;

use bytes::{Bytes, BytesMut};
use synod_core::codec::formats::decode_version;
use synod_core::{Decode, DecodeError, Encode};

use crate::protocol::FORMAT;

/// The state of an acceptor: the record of one seat in one store.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Record {
    /// The highest ballot that the store has promised, or 0.
    pub promised: u64,
    /// The ballot of the value, and the number of the accept within it.
    pub accepted: (u64, u64),
    /// The encoded seat.
    pub value: Bytes,
}

/// The record that says to which log a store belongs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Identity {
    /// The random number of the log.
    pub log: u64,
    /// The position of this store from 0, and the number of stores.
    pub position: (u64, u64),
    /// Whether all stores have had their identity. A store without one has then lost its data.
    pub is_founded: bool,
}

/// Decodes a record unless it is absent. An absent record is empty, and may have any version.
///
/// # Errors
///
/// The reason why the bytes are not a record.
pub fn decode<T: Decode>(value: Bytes) -> Result<Option<T>, String> {
    let record = (!value.is_empty()).then(|| T::decode_all(value));
    (record.transpose()).map_err(|error| format!("a record is unreadable: {error}"))
}

synod_core::codec! {
    struct Record: "record of a seat", version FORMAT { promised, accepted, value };
}

impl Encode for Identity {
    fn encode(&self, out: &mut BytesMut) {
        let (position, stores) = self.position;
        ((FORMAT, self.log), ((stores, position), self.is_founded)).encode(out);
    }
}

impl Decode for Identity {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        decode_version(input, "identity of a log", FORMAT)?;
        let (log, (stores, position)) = Decode::decode(input)?;
        Ok(Self {
            log,
            position: (position, stores),
            is_founded: Decode::decode(input)?,
        })
    }
}
