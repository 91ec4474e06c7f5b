//! The encoding of messages, in format version 1. The frame around each message carries the version.
//! `tests/it/golden.rs` has each message in hex.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};
use synod_core::replication::AppliedReports;
use synod_core::{Decode, DecodeError, Encode};

use crate::message::{
    Body, History, Message, Notification, PeerState, Proposal, SnapshotChunk, Vote,
};

/// Implements the codec of a struct: its fields in this order.
macro_rules! fields {
    ($type:ident: $($field:ident),+) => {
        impl Encode for $type {
            fn encode(&self, out: &mut BytesMut) {
                $(self.$field.encode(out);)+
            }
        }

        impl Decode for $type {
            fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
                Ok(Self {
                    $($field: Decode::decode(input)?,)+
                })
            }
        }
    };
}

impl Encode for Message {
    fn encode(&self, out: &mut BytesMut) {
        self.generation.encode(out);
        self.body.encode(out);
    }

    fn since_protocol(&self) -> u16 {
        self.body.since_protocol()
    }
}

impl Decode for Message {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            generation: Decode::decode(input)?,
            body: Decode::decode(input)?,
        })
    }
}

fields!(Vote: epoch, last, leader);
fields!(Notification: round, vote, standing);
fields!(History: session, epoch, current, last, commit, ends, more, staged);
fields!(SnapshotChunk: session, meta, offset, chunk);
fields!(Proposal: session, entries, commit, round);

impl Encode for PeerState {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(match self {
            Self::Looking => 1,
            Self::Following => 2,
            Self::Leading => 3,
        });
    }
}

impl Decode for PeerState {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match u8::decode(input)? {
            1 => Ok(Self::Looking),
            2 => Ok(Self::Following),
            3 => Ok(Self::Leading),
            tag => Err(DecodeError::Tag {
                what: "standing",
                tag,
            }),
        }
    }
}

/// The tags of the messages. The tag of a removed message is never used again.
mod tag {
    pub(super) const VOTE: u8 = 1;
    pub(super) const ASK: u8 = 2;
    pub(super) const JOIN: u8 = 3;
    pub(super) const NEW_EPOCH: u8 = 4;
    pub(super) const ACK_EPOCH: u8 = 5;
    pub(super) const DIFF: u8 = 6;
    pub(super) const SNAPSHOT: u8 = 7;
    pub(super) const SNAPSHOT_GOT: u8 = 8;
    pub(super) const NEW_LEADER: u8 = 9;
    pub(super) const ACK_LEADER: u8 = 10;
    pub(super) const UP_TO_DATE: u8 = 11;
    pub(super) const PROPOSE: u8 = 12;
    pub(super) const ACK: u8 = 13;
    pub(super) const LEAVE: u8 = 14;
    pub(super) const REQUEST: u8 = 15;
    pub(super) const REQUESTED: u8 = 16;
    pub(super) const READ: u8 = 17;
    pub(super) const READ_AT: u8 = 18;
    pub(super) const STRANGER: u8 = 19;
}

/// Writes a tag, and the fields after it.
macro_rules! put {
    ($out:expr, $tag:expr, $($field:expr),+) => {{
        $out.put_u8($tag);
        $($field.encode($out);)+
    }};
}

/// Reads the fields of a variant, in this order.
macro_rules! get {
    ($input:expr, $variant:ident: $($field:ident),+) => {
        Self::$variant {
            $($field: Decode::decode($input)?,)+
        }
    };
}

impl Encode for Body {
    fn since_protocol(&self) -> u16 {
        if self.to_applied_report().is_some() {
            AppliedReports::PROTOCOL
        } else if self.to_introduction().is_some() {
            2
        } else {
            1
        }
    }

    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Vote(notification) => put!(out, tag::VOTE, notification),
            Self::Ask { round } => put!(out, tag::ASK, round),
            Self::Join { session, accepted } => put!(out, tag::JOIN, session, accepted),
            Self::NewEpoch {
                session,
                epoch,
                before,
                committed,
            } => put!(out, tag::NEW_EPOCH, session, epoch, before, committed),
            Self::AckEpoch(history) => put!(out, tag::ACK_EPOCH, **history),
            Self::Diff { session, to } => put!(out, tag::DIFF, session, to),
            Self::Snapshot(piece) => put!(out, tag::SNAPSHOT, **piece),
            Self::SnapshotGot {
                session,
                id,
                offset,
            } => put!(out, tag::SNAPSHOT_GOT, session, id, offset),
            Self::NewLeader { session, base } => put!(out, tag::NEW_LEADER, session, base),
            Self::AckLeader { session } => put!(out, tag::ACK_LEADER, session),
            Self::UpToDate { session } => put!(out, tag::UP_TO_DATE, session),
            Self::Propose(proposal) => put!(out, tag::PROPOSE, proposal),
            Self::Ack {
                session,
                last,
                round,
            } => put!(out, tag::ACK, session, last, round),
            Self::Leave { session } => put!(out, tag::LEAVE, session),
            Self::Request {
                session,
                first,
                commands,
            } => put!(out, tag::REQUEST, session, first, commands),
            Self::Requested {
                session,
                first,
                count,
                outcome,
            } => put!(out, tag::REQUESTED, session, first, count, outcome),
            Self::Read { session, ticket } => put!(out, tag::READ, session, ticket),
            Self::ReadAt {
                session,
                ticket,
                index,
            } => put!(out, tag::READ_AT, session, ticket, index.ok(), index.err()),
            Self::Stranger { known } => put!(out, tag::STRANGER, known),
        }
    }
}

impl Decode for Body {
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match u8::decode(input)? {
            tag::VOTE => Self::Vote(Decode::decode(input)?),
            tag::ASK => get!(input, Ask: round),
            tag::JOIN => get!(input, Join: session, accepted),
            tag::NEW_EPOCH => get!(input, NewEpoch: session, epoch, before, committed),
            tag::ACK_EPOCH => Self::AckEpoch(Box::new(Decode::decode(input)?)),
            tag::DIFF => get!(input, Diff: session, to),
            tag::SNAPSHOT => Self::Snapshot(Box::new(Decode::decode(input)?)),
            tag::SNAPSHOT_GOT => get!(input, SnapshotGot: session, id, offset),
            tag::NEW_LEADER => get!(input, NewLeader: session, base),
            tag::ACK_LEADER => get!(input, AckLeader: session),
            tag::UP_TO_DATE => get!(input, UpToDate: session),
            tag::PROPOSE => Self::Propose(Decode::decode(input)?),
            tag::ACK => get!(input, Ack: session, last, round),
            tag::LEAVE => get!(input, Leave: session),
            tag::REQUEST => Self::Request {
                session: Decode::decode(input)?,
                first: Decode::decode(input)?,
                commands: Vec::decode(input)?,
            },
            tag::REQUESTED => get!(input, Requested: session, first, count, outcome),
            tag::READ => get!(input, Read: session, ticket),
            tag::READ_AT => Self::ReadAt {
                session: Decode::decode(input)?,
                ticket: Decode::decode(input)?,
                index: match (Option::decode(input)?, Option::decode(input)?) {
                    (Some(index), None) => Ok(index),
                    (None, Some(denial)) => Err(denial),
                    (None, None) | (Some(_), Some(_)) => {
                        return Err(DecodeError::Invalid {
                            what: "read answer",
                            why: "is neither an index nor a refusal",
                        });
                    }
                },
            },
            tag::STRANGER => get!(input, Stranger: known),
            tag => {
                return Err(DecodeError::Tag {
                    what: "zab message",
                    tag,
                });
            }
        })
    }
}
