//! The binary encoding of migrations and the shard map. Every message and record starts with the
//! format version, which is 1. `tests/it/plan_codec.rs` contains an example of each in hex.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use synod_core::codec::need;
use synod_core::{Decode, DecodeError, Encode};

use crate::partition::KeyRange;
use crate::{
    Epoch, HashRange, KeyHash, MAX_REPLICAS, Move, NodeId, Plan, Replicas, Route, Routes, Span,
};

pub(crate) const VERSION: u8 = 1;

synod_core::codec! {
    struct NodeId(number);
    struct Epoch { nodes, range };
    struct Move<S> { what, before, after };

    // Clients rely on the first node of a route.
    struct Route<S>: "a route" { span, epoch, nodes },
        require |route| !route.nodes.is_empty() => "it has no nodes";
}

/// The number of nodes in a byte, then their ids.
impl Encode for Replicas {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(self.len() as u8);
        self.iter().for_each(|node| node.encode(out));
    }
}

impl Decode for Replicas {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let what = "a list of replicas";
        let len = usize::from(u8::decode(input)?);
        check_len(what, len, MAX_REPLICAS)?;
        need(input, what, len * size_of::<u64>())?;
        Self::new((0..len).map(|_| NodeId(input.get_u64_le()))).map_err(|_| DecodeError::Invalid {
            what,
            why: "lists a node twice",
        })
    }
}

/// The first and the last hash.
impl Encode for HashRange {
    fn encode(&self, out: &mut BytesMut) {
        (self.first().0, self.last().0).encode(out);
    }
}

impl Decode for HashRange {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let (first, last) = Decode::decode(input)?;
        Self::new(KeyHash(first), KeyHash(last)).map_err(|_| backwards("a range of hashes"))
    }
}

/// The first key, and the key after the last one.
impl Encode for KeyRange {
    fn encode(&self, out: &mut BytesMut) {
        self.start().encode(out);
        self.end().cloned().encode(out);
    }
}

impl Decode for KeyRange {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let (start, end): (Bytes, _) = Decode::decode(input)?;
        Self::new(start, end).map_err(|_| backwards("a range of keys"))
    }
}

pub(crate) const fn check_len(
    what: &'static str,
    len: usize,
    limit: usize,
) -> Result<(), DecodeError> {
    if len > limit {
        return Err(DecodeError::TooLong {
            what,
            len: len as u64,
            limit: limit as u64,
        });
    }
    Ok(())
}

const fn backwards(what: &'static str) -> DecodeError {
    let why = "ends before it begins";
    DecodeError::Invalid { what, why }
}

impl<S: Span + Encode> Encode for Plan<S> {
    fn encode(&self, out: &mut BytesMut) {
        self.moves().encode(out);
    }
}

impl<S: Span + Decode> Decode for Plan<S> {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Self::from_moves(Decode::decode(input)?).ok_or(DecodeError::Invalid {
            what: "a plan",
            why: "its moves do not ascend",
        })
    }
}

impl<S: Span + Encode> Encode for Routes<S> {
    fn encode(&self, out: &mut BytesMut) {
        self.overlapping(&S::all()).encode(out);
    }
}

impl<S: Span + Decode> Decode for Routes<S> {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Self::from_ascending(Decode::decode(input)?).ok_or(DecodeError::Invalid {
            what: "a table of routes",
            why: "they do not ascend",
        })
    }
}
