//! The bytes of messages and records. Each begins with its format version and a tag.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use bytes::Bytes;
use synod_core::{Decode, DecodeError, NodeId};

use super::config::MAX_OPEN;
use super::id::{Horizon, TransactionId};
use super::message::{
    Ballot, Decision, MAX_ACCEPTORS, MAX_PARTICIPANTS, Message, OnePhase, Parties, Vote, shortened,
};
use super::record::Record;

pub(crate) const FORMAT: u8 = 1;

synod_core::codec! {
    struct TransactionId { log, coordinator, start, sequence };
    struct Horizon { next, serial, open via decode_open };
    struct Parties { participants via decode_participants, acceptors via decode_acceptors };
    struct Ballot { round, leader, start };

    enum Decision: "bool" { 0 => Abort, 1 => Commit };

    enum Message: "message of atomic commit", version FORMAT {
        1 => Prepare(id, parties),
        2 => Vote(id, Vote::Yes),
        3 => Vote(id, Vote::ReadOnly),
        4 => Vote(id, Vote::No(reason via decode_reason)),
        5 => CommitAlone(id),
        6 => DecidedAlone(id, OnePhase::Committed),
        7 => DecidedAlone(id, OnePhase::RolledBack(reason via decode_reason)),
        8 => DecidedAlone(id, OnePhase::Unknown),
        9 => Prepared(id, parties),
        10 => Recover(id, parties, ballot),
        11 => Promise(id, ballot, accepted),
        12 => Accept(id, parties, ballot, decision),
        13 => Accepted(id, ballot),
        14 => Preempted(id, ballot),
        15 => Decision(id, decision),
        16 => Abort(id),
        17 => Done(id),
        18 => AllDone(id),
        19 => Forget(horizon),
        20 => Chosen(id, decision),
    };

    enum Record: "record of atomic commit", version FORMAT {
        1 => Started(first),
        2 => Committed(id, participants via decode_participants),
        3 => Closed(id),
        4 => Prepared(id, parties),
        5 => Finished(id, decision),
        6 => Resolved(id, decision),
        7 => Accepted(id, parties, promised, accepted),
        8 => AllDone(id),
        9 => Forget(horizon),
    };
}

fn ascending<T: Decode + Ord>(
    input: &mut Bytes,
    what: &'static str,
    lengths: RangeInclusive<usize>,
) -> Result<Arc<[T]>, DecodeError> {
    let list = Vec::<T>::decode(input)?;
    if !lengths.contains(&list.len()) || !list.is_sorted_by(|a, b| a < b) {
        return Err(DecodeError::Invalid {
            what,
            why: "must be in ascending order, and within their limit",
        });
    }
    Ok(list.into())
}

fn decode_participants(input: &mut Bytes) -> Result<Arc<[NodeId]>, DecodeError> {
    ascending(input, "participants", 1..=MAX_PARTICIPANTS)
}

fn decode_acceptors(input: &mut Bytes) -> Result<Arc<[NodeId]>, DecodeError> {
    ascending(input, "acceptors", 0..=MAX_ACCEPTORS)
}

fn decode_open(input: &mut Bytes) -> Result<Arc<[TransactionId]>, DecodeError> {
    ascending(input, "open transactions", 0..=MAX_OPEN)
}

fn decode_reason(input: &mut Bytes) -> Result<Arc<str>, DecodeError> {
    Ok(shortened(String::decode(input)?.into()))
}
