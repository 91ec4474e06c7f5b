//! The encoding of format version 1. If a test here fails, the format has changed.

use bytes::Bytes;
use synod_core::machine::{StorageId, Ticket};
use synod_core::replicated_log::{
    Entries, Entry, LogPosition, MemoryLog, SnapshotId, SnapshotMeta,
};
use synod_core::{Decode, Encode, ReplicatedLog as _};
use synod_testkit::formats::{self, hex, u};
use synod_zab::{
    Body, Config, Epoch, ForwardRefusal, History, Membership, Message, Notification, PeerState,
    Proposal, Round, Session, SnapshotChunk, Vote, Zab,
};

use crate::cluster::{i, n};

/// Returns several numbers.
fn us<const N: usize>(values: [u8; N]) -> String {
    values.map(u).concat()
}

const SESSION: Session = Session(5);

/// Entry 4 of epoch 2, whose first entry follows index 3: `2, 3, 4`.
fn place() -> LogPosition {
    LogPosition {
        stamp: Epoch(2).stamp(i(3)),
        index: i(4),
    }
}

const fn snapshot() -> SnapshotId {
    SnapshotId {
        origin: StorageId(7),
        index: i(8),
    }
}

/// The introduction of a node.
fn introduction() -> (Body, String) {
    let (said, bytes) = formats::introduction();
    (Body::introduction(&said), format!("0f{bytes}"))
}

fn elections() -> Vec<(Body, String)> {
    let vote = |vote, standing| {
        Body::Vote(Notification {
            round: 9,
            vote,
            standing,
        })
    };
    let some = Vote {
        epoch: Epoch(1),
        last: place(),
        leader: n(6),
    };
    vec![
        (vote(None, PeerState::Looking), format!("01{}0001", u(9))),
        (
            vote(Some(some), PeerState::Following),
            format!("01{}01{}02", u(9), us([1, 2, 3, 4, 6])),
        ),
        (vote(None, PeerState::Leading), format!("01{}0003", u(9))),
        (Body::Ask { round: 9 }, format!("02{}", u(9))),
    ]
}

fn sessions() -> Vec<(Body, String)> {
    let session = SESSION;
    let new_epoch = |before| Body::NewEpoch {
        session,
        epoch: Epoch(2),
        before,
        committed: place(),
    };
    let accepted = Epoch(1);
    let history = |current, staged| {
        Body::AckEpoch(Box::new(History {
            session,
            epoch: Epoch(2),
            current,
            last: place(),
            commit: i(3),
            ends: vec![place()],
            more: true,
            staged,
        }))
    };
    let told = format!("{}01000000{}01", us([2, 3, 4, 3]), us([2, 3, 4]));
    let meta = SnapshotMeta {
        id: snapshot(),
        stamp: place().stamp,
        config: Bytes::from_static(b"c"),
        size: 3,
    };
    let piece = SnapshotChunk {
        session,
        meta,
        offset: 1,
        chunk: Bytes::from_static(b"yz"),
    };
    let got = Body::SnapshotGot {
        session,
        id: snapshot(),
        offset: 3,
    };
    let (to, base) = (place(), i(3));
    vec![
        (
            Body::Join { session, accepted },
            format!("03{}", us([5, 1])),
        ),
        (
            new_epoch(None),
            format!("04{}00{}", us([5, 2]), us([2, 3, 4])),
        ),
        (
            new_epoch(Some(i(3))),
            format!("04{}01{}{}", us([5, 2]), u(3), us([2, 3, 4])),
        ),
        (history(None, None), format!("05{}00{told}00", us([5, 2]))),
        (
            history(Some(Epoch(1)), Some((snapshot(), 3))),
            format!("05{}01{}{told}01{}", us([5, 2]), u(1), us([7, 8, 3])),
        ),
        (
            Body::Diff { session, to },
            format!("06{}", us([5, 2, 3, 4])),
        ),
        (
            Body::Snapshot(Box::new(piece)),
            format!(
                "07{}0100000063{}02000000797a",
                us([5, 7, 8, 2, 3]),
                us([3, 1])
            ),
        ),
        (got, format!("08{}", us([5, 7, 8, 3]))),
        (
            Body::NewLeader { session, base },
            format!("09{}", us([5, 3])),
        ),
        (Body::AckLeader { session }, format!("0a{}", u(5))),
        (Body::UpToDate { session }, format!("0b{}", u(5))),
        (Body::Leave { session }, format!("0e{}", u(5))),
    ]
}

fn service() -> Vec<(Body, String)> {
    let session = SESSION;
    let (first, ticket, round) = (Ticket(6), Ticket(6), Round(9));
    let entries = [Entry::blank(), Entry::command("x".into())];
    let proposal = Proposal {
        session,
        entries: Entries::new(i(4), place().stamp, entries),
        commit: i(3),
        round,
    };
    let last = i(4);
    let ack = Body::Ack {
        session,
        last,
        round,
    };
    let request = Body::Request {
        session,
        first,
        commands: vec!["x".into(), "".into()],
    };
    let requested = |outcome| Body::Requested {
        session,
        first,
        count: 2,
        outcome,
    };
    let read_at = |index| Body::ReadAt {
        session,
        ticket,
        index,
    };
    let head = format!("10{}02000000", us([5, 6]));
    let answer = format!("12{}", us([5, 6]));
    let known = StorageId(7);
    let mut bodies = vec![
        (
            Body::Propose(proposal),
            format!(
                "0c{}0200000001000000000001000000{}",
                us([5, 4, 2, 3]),
                format_args!("78{}", us([3, 9]))
            ),
        ),
        (ack, format!("0d{}", us([5, 4, 9]))),
        (
            request,
            format!("0f{}02000000010000007800000000", us([5, 6])),
        ),
        (Body::Read { session, ticket }, format!("11{}", us([5, 6]))),
        (read_at(Ok(i(4))), format!("{answer}01{}00", u(4))),
        (
            read_at(Err(ForwardRefusal::NotLeader)),
            format!("{answer}000101"),
        ),
        (Body::Stranger { known }, format!("13{}", u(7))),
        introduction(),
    ];
    bodies.extend(formats::outcomes(&head, requested));
    bodies
}

#[test]
fn the_encoding_of_each_message_is_pinned() {
    let bodies = [elections(), sessions(), service()].concat();
    let tags: std::collections::BTreeSet<_> = bodies.iter().map(|(_, hex)| &hex[..2]).collect();
    assert_eq!(tags.len(), 19, "each kind of message is listed");
    for (body, expected) in bodies {
        let generation = StorageId(1);
        let message = Message { generation, body };
        let bytes = message.to_bytes();
        assert_eq!(hex(&bytes), format!("{}{expected}", u(1)), "{message:?}");
        assert_eq!(Message::decode_all(bytes), Ok(message));
    }
}

/// Returns the first record of a node that founds a cluster of three voters and an observer.
fn state() -> Bytes {
    let config = Config::builder(n(1))
        .voters([n(1), n(2), n(3)])
        .learners([n(4)])
        .seed(42)
        .identities(synod_core::replication::IdentitySource::Seed);
    let config = config.build().unwrap();
    let empty = MemoryLog::new().restored(0);
    formats::first_state(Zab::new(config, empty, synod_core::Instant::START).unwrap())
}

#[test]
fn the_encoding_of_the_state_and_the_membership_is_pinned() {
    let state = state();
    assert_eq!(hex(&state), format!("0203{STATE}{IDENTITY}"));
    let mut found = state.slice(2 + 8 * 5 + 4..);
    let membership = Membership::decode(&mut found).unwrap();
    assert_eq!(hex(&found), IDENTITY);
    assert_eq!(
        (membership.voters(), membership.learners()),
        (&[n(1), n(2), n(3)][..], &[n(4)][..])
    );
}

/// The node, its storage (from the seed), the accepted and the current epoch, the last configuration known to be
/// committed, no known peers, and the founding configuration: version, quorums and observers.
const STATE: &str = "\
    0100000000000000\
    e1c00cfd9b40d7c1\
    000000000000000000000000000000000000000000000000\
    00000000\
    01010b0000000109010301010101000207010000000400000000000000";

/// One start and its token, no cluster key, and no starts of peers.
const IDENTITY: &str = "0100000000000000010000007a1074ae06d0672f0000000000";

#[test]
fn a_state_of_version_1_is_read() {
    let restored = formats::only_state(formats::unhex(&format!("01{STATE}")));
    let config = Config::builder(n(1)).build().unwrap();
    let log = Zab::new(config, restored, synod_core::Instant::START).unwrap();
    assert_eq!(log.status().voters, [n(1), n(2), n(3)]);
}

#[test]
fn the_report_of_an_applied_index() {
    let report = Body::applied_report(i(9));
    let golden = format!("0f{}fdffffffffffffff00000000", u(9));
    assert_eq!(hex(&report.to_bytes()), golden);
    assert_eq!(report.to_applied_report(), Some(i(9)));
    assert_eq!(report.since_protocol(), 3);
}
