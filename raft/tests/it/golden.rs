//! The bytes of format version 1. If a test here fails, the format has changed.

use bytes::Bytes;
use synod_core::machine::{StorageId, Ticket};
use synod_core::replicated_log::{Entries, Entry, MemoryLog, SnapshotId, SnapshotMeta, Stamp};
use synod_core::replication::IdentitySource;
use synod_core::{Decode, Encode, LogIndex, ReplicatedLog as _};
use synod_raft::{Append, Body, Config, ForwardRefusal, Message, Raft, Round, SnapshotChunk, Term};
use synod_testkit::formats::{self, hex, u};

use crate::cluster::n;
use crate::solo::{appended, at, vote, voted};

/// The introduction of a node.
fn introduction() -> (Body, String) {
    let (said, bytes) = formats::introduction();
    (Body::introduction(&said), format!("08{bytes}"))
}

fn bodies() -> Vec<(Body, String)> {
    let (life, first, ticket) = (5, Ticket(6), Ticket(6));
    let id = SnapshotId {
        origin: StorageId(7),
        index: LogIndex(8),
    };
    let meta = SnapshotMeta {
        id,
        stamp: Stamp::of(2),
        config: Bytes::from_static(b"c"),
        size: 3,
    };
    let proposed = |outcome| Body::Proposed {
        life,
        first,
        count: 2,
        outcome,
    };
    let read_at = |index| Body::ReadAt {
        life,
        ticket,
        index,
    };
    let entries = [Entry::blank(), Entry::command("x".into())];
    let head = format!("09{}{}02000000", u(5), u(6));
    let answer = format!("0b{}{}", u(5), u(6));
    let mut bodies = vec![
        (vote(true, at(4, 3)), format!("0101{}{}", u(3), u(4))),
        (vote(false, at(4, 3)), format!("0100{}{}", u(3), u(4))),
        (voted(true, 3, false), format!("0201{}00", u(3))),
        (
            Body::Append(Append {
                before: Term(1),
                entries: Entries::new(LogIndex(4), Stamp::of(2), entries),
                commit: LogIndex(3),
                round: Round(9),
            }),
            format!(
                "03{}{}{}{}0200000001000000000001000000{}",
                u(1),
                u(4),
                u(2),
                u(0),
                format_args!("78{}{}", u(3), u(9))
            ),
        ),
        (appended(4, 9), format!("04{}{}", u(4), u(9))),
        (
            Body::Conflict {
                asked: LogIndex(4),
                hint: at(2, 1),
                round: Round(9),
            },
            format!("05{}{}{}{}", u(4), u(1), u(2), u(9)),
        ),
        (
            Body::Snapshot(Box::new(SnapshotChunk {
                meta,
                offset: 1,
                chunk: Bytes::from_static(b"yz"),
                round: Round(9),
            })),
            format!(
                "06{}{}{}{}0100000063{}{}02000000797a{}",
                u(7),
                u(8),
                u(2),
                u(0),
                u(3),
                u(1),
                u(9)
            ),
        ),
        (
            Body::SnapshotGot {
                id,
                offset: 3,
                round: Round(9),
            },
            format!("07{}{}{}{}", u(7), u(8), u(3), u(9)),
        ),
        (
            Body::Propose {
                life,
                first,
                commands: vec!["x".into(), "".into()],
            },
            format!("08{}{}02000000010000007800000000", u(5), u(6)),
        ),
        (Body::Read { life, ticket }, format!("0a{}{}", u(5), u(6))),
        (read_at(Ok(LogIndex(4))), format!("{answer}01{}00", u(4))),
        (
            read_at(Err(ForwardRefusal::NotLeader)),
            format!("{answer}000101"),
        ),
        (
            Body::Stranger {
                known: StorageId(7),
            },
            format!("0c{}", u(7)),
        ),
        introduction(),
    ];
    bodies.extend(formats::outcomes(&head, proposed));
    bodies
}

#[test]
fn messages_have_their_golden_bytes() {
    for (body, expected) in bodies() {
        let message = Message {
            generation: StorageId(1),
            term: Term(2),
            body,
        };
        let bytes = message.to_bytes();
        assert_eq!(
            hex(&bytes),
            format!("{}{}{expected}", u(1), u(2)),
            "{message:?}"
        );
        assert_eq!(Message::decode_all(bytes), Ok(message));
    }
}

/// The first record of a node that founds a cluster of three voters and a learner.
fn state() -> Bytes {
    let config = Config::builder(n(1))
        .voters([n(1), n(2), n(3)])
        .learners([n(4)])
        .seed(42)
        .identities(IdentitySource::Seed);
    let config = config.build().unwrap();
    let empty = MemoryLog::new().restored(0);
    formats::first_state(Raft::new(config, empty, synod_core::Instant::START).unwrap())
}

#[test]
fn state_and_membership_have_their_golden_bytes() {
    let state = state();
    assert_eq!(hex(&state), format!("0201{STATE}{IDENTITY}"));
    let mut found = state.slice(2 + 8 + 8 + 8 + 1 + 4..);
    let membership = synod_raft::Membership::decode(&mut found).unwrap();
    assert_eq!(hex(&found), IDENTITY);
    assert_eq!(
        (membership.voters(), membership.learners()),
        (&[n(1), n(2), n(3)][..], &[n(4)][..])
    );
    assert_eq!(
        Encode::to_bytes(&membership),
        state.slice(31..state.len() - found.len())
    );
}

/// Node, storage (from the seed), term, no vote, no peers known, the founding configuration: version, quorums,
/// learners.
const STATE: &str = "\
    0100000000000000e1c00cfd9b40d7c1000000000000000000000000000101\
    0b0000000109010301010101000207010000000400000000000000";

/// One start and its token, no key of a cluster, no peer's start.
const IDENTITY: &str = "0100000000000000010000007a1074ae06d0672f0000000000";

#[test]
fn a_state_of_version_1_is_read() {
    let restored = formats::only_state(formats::unhex(&format!("01{STATE}")));
    let config = Config::builder(n(1)).build().unwrap();
    let raft = Raft::new(config, restored, synod_core::Instant::START).unwrap();
    assert_eq!(raft.status().voters, [n(1), n(2), n(3)]);
}

#[test]
fn the_state_of_another_protocol_is_refused_by_name() {
    let mut bytes = state().to_vec();
    bytes[1] = 3;
    let restored = formats::only_state(bytes);
    let config = Config::builder(n(1)).voters([n(1)]).build().unwrap();
    let error = Raft::new(config, restored, synod_core::Instant::START).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the stored state of the node cannot be read: it was written by zab, and this node runs raft"
    );
}

#[test]
fn another_version_of_the_state_is_refused_by_name() {
    let mut bytes = state().to_vec();
    bytes[0] = 3;
    let restored = formats::only_state(bytes);
    let config = Config::builder(n(1)).voters([n(1)]).build().unwrap();
    let error = Raft::new(config, restored, synod_core::Instant::START).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the stored state of the node cannot be read: raft state has format version 3, this build reads 2"
    );
}

#[test]
fn the_report_of_an_applied_index() {
    let report = Body::applied_report(LogIndex(9));
    let golden = format!("08{}fdffffffffffffff00000000", u(9));
    assert_eq!(hex(&report.to_bytes()), golden);
    assert_eq!(report.to_applied_report(), Some(LogIndex(9)));
    assert_eq!(report.since_protocol(), 3);
}
