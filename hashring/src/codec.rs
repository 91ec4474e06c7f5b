//! The binary encoding of migrations and the shard map. Every message and record starts with the
//! format version, which is 1. `tests/it/plan_codec.rs` contains an example of each in hex.

use alloc::vec::Vec;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use synod_core::codec::need;
use synod_core::{Decode, DecodeError, Encode};

#[cfg(feature = "partition")]
use crate::partition::KeyRange;
use crate::{
    Epoch, HashRange, KeyHash, MAX_REPLICAS, Move, NodeId, Plan, Replicas, Route, Routes, Span,
};

pub(crate) const VERSION: u8 = 1;

synod_core::codec! {
    struct Epoch { nodes, range };
    struct Move<S> { what, before, after };

    // Clients rely on the first node of a route.
    struct Route<S>: "a route" { span, epoch, nodes },
        require |route| !route.nodes.is_empty() => "it has no nodes";

    struct Plan<S: Span>: "a plan" { moves },
        require |plan| ascend(&plan.moves, |step| &step.what) => "its moves do not ascend";

    /// The first and the last hash.
    struct HashRange: "a range of hashes" { first: KeyHash(first), last: KeyHash(last) },
        require |range| range.first <= range.last => "ends before it begins";
}

#[cfg(feature = "partition")]
synod_core::codec! {
    /// The first key, and the key after the last one.
    struct KeyRange: "a range of keys" { start, end },
        require |range| range.ends_after(&range.start) => "ends before it begins";
}

/// The bytes of a list.
impl<S: Encode> Encode for Routes<S> {
    fn encode(&self, out: &mut BytesMut) {
        (self.iter().len() as u32).encode(out);
        self.iter().for_each(|route| route.encode(out));
    }
}

impl<S: Span + Decode> Decode for Routes<S> {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let routes = Vec::<Route<S>>::decode(input)?;
        if !ascend(&routes, |route| &route.span) {
            return Err(DecodeError::Invalid {
                what: "a table of routes",
                why: "they do not ascend",
            });
        }
        let mut table = Self::default();
        if !routes.is_empty() {
            table.splice((0, 0), 0, routes);
        }
        Ok(table)
    }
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

/// Returns whether the spans of the items are in ascending order and do not overlap.
fn ascend<T, S: Span>(items: &[T], span: impl Fn(&T) -> &S) -> bool {
    items.is_sorted_by(|one, next| span(one).order(span(next)).is_lt())
}
