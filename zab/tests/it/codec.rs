//! The codec: messages round-trip, and other bytes are refused.

use bytes::Bytes;
use proptest::prelude::*;
use synod_core::machine::{StorageId, Ticket};
use synod_core::replicated_log::{
    Entries, Entry, EntryKind, LogPosition, SnapshotId, SnapshotMeta, Stamp,
};
use synod_core::{Decode, Encode, LogIndex};
use synod_testkit::formats;
use synod_zab::{
    Body, Epoch, ForwardOutcome, ForwardRefusal, History, Message, Notification, PeerState,
    Proposal, Round, Session, SnapshotChunk, Vote,
};

use crate::cluster::{i, n};

fn small() -> impl Strategy<Value = u64> {
    prop_oneof![24 => 0_u64..8, 1 => any::<u64>(), 1 => Just(u64::MAX)]
}

fn index() -> impl Strategy<Value = LogIndex> {
    small().prop_map(LogIndex)
}

fn epoch() -> impl Strategy<Value = Epoch> {
    small().prop_map(Epoch)
}

fn round() -> impl Strategy<Value = Round> {
    small().prop_map(Round)
}

fn session() -> impl Strategy<Value = Session> {
    small().prop_map(Session)
}

fn ticket() -> impl Strategy<Value = Ticket> {
    small().prop_map(Ticket)
}

fn bytes() -> impl Strategy<Value = Bytes> {
    prop::collection::vec(any::<u8>(), 0..12).prop_map(Bytes::from)
}

fn stamp() -> impl Strategy<Value = Stamp> {
    (small(), small()).prop_map(|(epoch, base)| Epoch(epoch).stamp(i(base)))
}

fn place() -> impl Strategy<Value = LogPosition> {
    let any = (stamp(), index()).prop_map(|(stamp, index)| LogPosition { stamp, index });
    prop_oneof![4 => any, 1 => Just(LogPosition::default())]
}

fn entries() -> impl Strategy<Value = Entries> {
    let kind = prop_oneof![
        8 => Just(EntryKind::Command),
        2 => Just(EntryKind::Blank),
        1 => Just(EntryKind::Config),
    ];
    let entry = (kind, bytes()).prop_map(|(kind, payload)| Entry { kind, payload });
    let first = prop_oneof![12 => 1_u64..8, 1 => 1..u64::MAX - 9];
    (first, stamp(), prop::collection::vec(entry, 0..5))
        .prop_map(|(first, stamp, entries)| Entries::new(LogIndex(first), stamp, entries))
}

fn denial() -> impl Strategy<Value = ForwardRefusal> {
    prop_oneof![
        Just(ForwardRefusal::NotLeader),
        any::<u32>().prop_map(|limit| ForwardRefusal::Busy { limit }),
        (any::<u32>(), any::<u32>())
            .prop_map(|(len, limit)| ForwardRefusal::TooLarge { len, limit }),
        index().prop_map(ForwardRefusal::ChangeUnderWay),
    ]
}

fn id() -> impl Strategy<Value = SnapshotId> {
    (0_u64..3, index()).prop_map(|(origin, index)| SnapshotId {
        origin: StorageId(origin),
        index,
    })
}

fn piece() -> impl Strategy<Value = SnapshotChunk> {
    let meta =
        (id(), stamp(), bytes(), small()).prop_map(|(id, stamp, config, size)| SnapshotMeta {
            id,
            stamp,
            config,
            size,
        });
    (session(), meta, small(), bytes()).prop_map(|(session, meta, offset, chunk)| SnapshotChunk {
        session,
        meta,
        offset,
        chunk,
    })
}

fn notification() -> impl Strategy<Value = Notification> {
    let standing = prop_oneof![
        Just(PeerState::Looking),
        Just(PeerState::Following),
        Just(PeerState::Leading),
    ];
    let vote = (epoch(), place(), 0_u64..5).prop_map(|(epoch, last, leader)| Vote {
        epoch,
        last,
        leader: n(leader),
    });
    (small(), prop::option::of(vote), standing).prop_map(|(round, vote, standing)| Notification {
        round,
        vote,
        standing,
    })
}

fn history() -> impl Strategy<Value = History> {
    let epochs = (epoch(), prop::option::of(epoch()));
    let staged = prop::option::of((id(), small()));
    let ends = prop::collection::vec(place(), 0..4);
    (
        session(),
        epochs,
        place(),
        index(),
        ends,
        any::<bool>(),
        staged,
    )
        .prop_map(
            |(session, (epoch, current), last, commit, ends, more, staged)| History {
                session,
                epoch,
                current,
                last,
                commit,
                ends,
                more,
                staged,
            },
        )
}

/// Messages of a leader.
fn leader_body() -> impl Strategy<Value = Body> {
    let outcome = prop_oneof![
        index().prop_map(ForwardOutcome::Accepted),
        denial().prop_map(ForwardOutcome::Refused),
        Just(ForwardOutcome::Unknown),
    ];
    let answer = prop_oneof![index().prop_map(Ok), denial().prop_map(Err)];
    prop_oneof![
        (session(), epoch(), prop::option::of(index()), place()).prop_map(
            |(session, epoch, before, committed)| Body::NewEpoch {
                session,
                epoch,
                before,
                committed,
            }
        ),
        (session(), place()).prop_map(|(session, to)| Body::Diff { session, to }),
        piece()
            .prop_map(|piece| Body::Snapshot(Box::new(piece)))
            .boxed(),
        (session(), index()).prop_map(|(session, base)| Body::NewLeader { session, base }),
        session().prop_map(|session| Body::UpToDate { session }),
        (session(), entries(), index(), round()).prop_map(|(session, entries, commit, round)| {
            Body::Propose(Proposal {
                session,
                entries,
                commit,
                round,
            })
        }),
        (session(), ticket(), any::<u32>(), outcome).prop_map(
            |(session, first, count, outcome)| Body::Requested {
                session,
                first,
                count,
                outcome,
            }
        ),
        (session(), ticket(), answer).prop_map(|(session, ticket, index)| Body::ReadAt {
            session,
            ticket,
            index,
        }),
    ]
}

/// Messages of a follower.
fn follower_body() -> impl Strategy<Value = Body> {
    prop_oneof![
        (session(), epoch()).prop_map(|(session, accepted)| Body::Join { session, accepted }),
        history()
            .prop_map(|history| Body::AckEpoch(Box::new(history)))
            .boxed(),
        (session(), id(), small()).prop_map(|(session, id, offset)| Body::SnapshotGot {
            session,
            id,
            offset,
        }),
        session().prop_map(|session| Body::AckLeader { session }),
        (session(), index(), round()).prop_map(|(session, last, round)| Body::Ack {
            session,
            last,
            round,
        }),
        session().prop_map(|session| Body::Leave { session }),
        (session(), ticket(), prop::collection::vec(bytes(), 0..4)).prop_map(
            |(session, first, commands)| Body::Request {
                session,
                first,
                commands,
            }
        ),
        (session(), ticket()).prop_map(|(session, ticket)| Body::Read { session, ticket }),
    ]
}

/// Any message of the format. Most numbers are small, so that different messages refer to the same entries.
pub(crate) fn any_body() -> impl Strategy<Value = Body> {
    prop_oneof![
        // Boxed, because together they are too large for the stack of a test.
        16 => leader_body().boxed(),
        16 => follower_body().boxed(),
        4 => notification().prop_map(Body::Vote).boxed(),
        2 => small().prop_map(|round| Body::Ask { round }),
        // Rare, because a node that believes this message stops.
        1 => small().prop_map(|known| Body::Stranger { known: StorageId(known) }),
    ]
}

fn message() -> impl Strategy<Value = Message> {
    (any::<u64>(), any_body()).prop_map(|(generation, body)| Message {
        generation: StorageId(generation),
        body,
    })
}

proptest! {
    #[test]
    fn every_message_round_trips(message in message()) {
        prop_assert_eq!(Message::decode_all(message.to_bytes()), Ok(message));
    }

    #[test]
    fn arbitrary_bytes_are_a_message_or_an_error(input in prop::collection::vec(any::<u8>(), 0..200)) {
        formats::assert_refused_or_canonical::<Message>(&input);
    }

    #[test]
    fn a_damaged_message_is_a_different_one_or_an_error(
        message in message(), place in any::<prop::sample::Index>(), value in any::<u8>(),
    ) {
        formats::assert_damage_is_noticed(&message, |len| place.index(len), value);
    }
}
