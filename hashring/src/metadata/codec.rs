//! The binary encoding of commands, queries and answers.

use bytes::{Bytes, BytesMut};
use synod_core::{Decode, DecodeError, Encode};

use super::{Change, Command, MAX_ADDRESS, MapUpdate, Member, Query, Rejected, Response, State};
use crate::codec::{VERSION, check_len};
use crate::node::Node;
use crate::span::Span;

synod_core::codec! {
    struct Node { id, weight, zone, rack };
    struct Member { node, state, address via decode_address };
    struct Query: "a query of the shard map", version VERSION { since };

    enum State: "the state of a node" { 1 => Up, 2 => Down, 3 => Draining };

    struct Command<S>: "a command of the shard map", version VERSION {
        since, change as ChangeFormat,
    };

    enum Change<S> as ChangeFormat: "a command of the shard map" {
        1 => Begin,
        2 => Member(member),
        3 => Remove(id),
        4 => Assign(shards),
        5 => Split(span),
        6 => Merge(span),
    };

    struct MapUpdate<S> as UpdateFormat: "news of the shard map", version VERSION {
        since, version, migration, members, routes,
    };

    struct Response(outcome as OutcomeFormat);

    enum Outcome as OutcomeFormat: "an answer of the shard map", version VERSION {
        1 => Ok(version),
        2 => Err(Rejected::Changed { changed, since }),
        3 => Err(Rejected::Unknown(id)),
        4 => Err(Rejected::InUse(id)),
        5 => Err(Rejected::Nowhere),
        6 => Err(Rejected::Unordered),
        7 => Err(Rejected::Apart),
        8 => Err(Rejected::Full),
        9 => Err(Rejected::Malformed),
        10 => Err(Rejected::Weight(id)),
    };
}

type Outcome = Result<u64, Rejected>;

fn decode_address(input: &mut Bytes) -> Result<Bytes, DecodeError> {
    let address = Bytes::decode(input)?;
    check_len("the address of a node", address.len(), MAX_ADDRESS)?;
    Ok(address)
}

impl<S: Encode> Encode for MapUpdate<S> {
    fn encode(&self, out: &mut BytesMut) {
        UpdateFormat::encode(self, out);
    }
}

impl<S: Span + Decode> Decode for MapUpdate<S> {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        UpdateFormat::decode(input)
    }
}
