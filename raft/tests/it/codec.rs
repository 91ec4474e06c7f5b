//! The encoding of messages: every message round-trips, and other bytes are errors.

use bytes::Bytes;
use proptest::prelude::*;
use synod_core::machine::{StorageId, Ticket};
use synod_core::replicated_log::{Entries, Entry, EntryKind, SnapshotId, SnapshotMeta, Stamp};
use synod_core::{Decode, Encode, LogIndex};
use synod_raft::{
    Append, Body, ForwardOutcome, ForwardRefusal, Membership, Message, Position, Round,
    SnapshotChunk, Term,
};
use synod_testkit::formats;

fn small() -> impl Strategy<Value = u64> {
    prop_oneof![8 => 0_u64..8, 1 => any::<u64>()]
}

fn bytes() -> impl Strategy<Value = Bytes> {
    prop::collection::vec(any::<u8>(), 0..12).prop_map(Bytes::from)
}

fn position() -> impl Strategy<Value = Position> {
    (small(), small()).prop_map(|(term, index)| Position {
        term: Term(term),
        index: LogIndex(index),
    })
}

fn entries() -> impl Strategy<Value = Entries> {
    let kind = prop_oneof![
        8 => Just(EntryKind::Command),
        2 => Just(EntryKind::Blank),
        1 => Just(EntryKind::Config),
    ];
    let entry = (kind, bytes()).prop_map(|(kind, payload)| Entry { kind, payload });
    let first = prop_oneof![8 => 1_u64..8, 1 => 1..u64::MAX - 9];
    (first, small(), prop::collection::vec(entry, 0..5)).prop_map(|(first, stamp, entries)| {
        Entries::new(LogIndex(first), Stamp::of(stamp), entries)
    })
}

fn refusal() -> impl Strategy<Value = ForwardRefusal> {
    prop_oneof![
        Just(ForwardRefusal::NotLeader),
        any::<u32>().prop_map(|limit| ForwardRefusal::Busy { limit }),
        (any::<u32>(), any::<u32>())
            .prop_map(|(len, limit)| ForwardRefusal::TooLarge { len, limit }),
    ]
}

fn meta() -> impl Strategy<Value = SnapshotMeta> {
    (0_u64..3, small(), small(), bytes(), small()).prop_map(
        |(origin, index, stamp, config, size)| SnapshotMeta {
            id: SnapshotId {
                origin: StorageId(origin),
                index: LogIndex(index),
            },
            stamp: Stamp::of(stamp),
            config,
            size,
        },
    )
}

/// Any message that the format can carry. Most numbers are small, so that messages refer to the same entries.
pub(crate) fn any_body() -> impl Strategy<Value = Body> {
    let outcome = prop_oneof![
        small().prop_map(|index| ForwardOutcome::Accepted(LogIndex(index))),
        refusal().prop_map(ForwardOutcome::Refused),
        Just(ForwardOutcome::Unknown),
    ];
    let index = prop_oneof![
        small().prop_map(|index| Ok(LogIndex(index))),
        refusal().prop_map(Err),
    ];
    prop_oneof![
        (any::<bool>(), position()).prop_map(|(pre, last)| Body::Vote { pre, last }),
        (any::<bool>(), small(), any::<bool>()).prop_map(|(pre, candidacy, granted)| Body::Voted {
            pre,
            candidacy: Term(candidacy),
            granted,
        }),
        (small(), entries(), small(), small()).prop_map(|(before, entries, commit, round)| {
            Body::Append(Append {
                before: Term(before),
                entries,
                commit: LogIndex(commit),
                round: Round(round),
            })
        }),
        (small(), small()).prop_map(|(matched, round)| Body::Appended {
            matched: LogIndex(matched),
            round: Round(round),
        }),
        (small(), position(), small()).prop_map(|(asked, hint, round)| Body::Conflict {
            asked: LogIndex(asked),
            hint,
            round: Round(round),
        }),
        (meta(), small(), bytes(), small()).prop_map(|(meta, offset, chunk, round)| {
            Body::Snapshot(Box::new(SnapshotChunk {
                meta,
                offset,
                chunk,
                round: Round(round),
            }))
        }),
        (meta(), small(), small()).prop_map(|(meta, offset, round)| Body::SnapshotGot {
            id: meta.id,
            offset,
            round: Round(round),
        }),
        (small(), small(), prop::collection::vec(bytes(), 0..4)).prop_map(
            |(life, first, commands)| Body::Propose {
                life,
                first: Ticket(first),
                commands,
            }
        ),
        (small(), small(), any::<u32>(), outcome).prop_map(|(life, first, count, outcome)| {
            Body::Proposed {
                life,
                first: Ticket(first),
                count,
                outcome,
            }
        }),
        (small(), small()).prop_map(|(life, ticket)| Body::Read {
            life,
            ticket: Ticket(ticket),
        }),
        (small(), small(), index).prop_map(|(life, ticket, index)| Body::ReadAt {
            life,
            ticket: Ticket(ticket),
            index,
        }),
        small().prop_map(|known| Body::Stranger {
            known: StorageId(known),
        }),
    ]
}

fn message() -> impl Strategy<Value = Message> {
    (any::<u64>(), any::<u64>(), any_body()).prop_map(|(generation, term, body)| Message {
        generation: StorageId(generation),
        term: Term(term),
        body,
    })
}

proptest! {
    #[test]
    fn every_message_round_trips(message in message()) {
        prop_assert_eq!(Message::decode_all(message.to_bytes()), Ok(message));
    }

    #[test]
    fn bytes_are_a_message_or_a_typed_error(input in prop::collection::vec(any::<u8>(), 0..200)) {
        formats::assert_refused_or_canonical::<Message>(&input);
    }

    #[test]
    fn a_damaged_message_is_another_one_or_an_error(
        message in message(), place in any::<prop::sample::Index>(), value in any::<u8>(),
    ) {
        formats::assert_damage_is_noticed(&message, |len| place.index(len), value);
    }

    #[test]
    fn bytes_are_a_membership_or_a_typed_error(input in prop::collection::vec(any::<u8>(), 0..60)) {
        drop(Membership::decode_all(input.into()));
    }
}
