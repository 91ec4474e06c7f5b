//! The bytes of format version 1. A change here is a change of the format.

use bytes::Bytes;
use synod_core::machine::{StorageId, Ticket};
use synod_core::replicated_log::{
    Entries, Entry, EntryKind, MemoryLog, SnapshotId, SnapshotMeta, Stamp,
};
use synod_core::replication::{ForwardRefusal, Round};
use synod_core::{Decode, Encode, LogIndex, ReplicatedLog as _};
use synod_paxos::log::{
    Accept, Body, Config, Epoch, Message, MultiPaxos, ProposalId, SlotRange, SlotSet,
    SnapshotChunk, Votes,
};
use synod_testkit::formats::{self, hex, u};

use super::cluster::{i, n};
use super::solo::b;

/// A slot with a blank, and one with a command.
const TWO: &str = "0200000001000000000001000000";

fn entries() -> Entries {
    let entries = [Entry::blank(), Entry::command("x".into())];
    Entries::new(i(4), Stamp { number: 2, node: 3 }, entries)
}

fn page() -> SlotRange {
    SlotRange {
        after: i(3),
        through: i(6),
        runs: vec![entries()],
        chosen: i(2),
        last: i(7),
    }
}

/// Returns the bytes of [`page`].
fn page_bytes() -> String {
    let run = format!("{}{}{}{TWO}78", u(4), u(2), u(3));
    format!("{}{}01000000{run}{}{}", u(3), u(6), u(2), u(7))
}

/// Returns a node's introduction and its bytes.
fn introduction() -> (Body, String) {
    let (said, bytes) = formats::introduction();
    (Body::introduction(&said), format!("0c{bytes}"))
}

fn answers() -> Vec<(Body, String)> {
    let (life, first, ticket) = (5, Ticket(6), Ticket(6));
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
    let head = format!("0d{}{}02000000", u(5), u(6));
    let answer = format!("0f{}{}", u(5), u(6));
    let mut bodies = vec![
        (
            Body::Propose {
                life,
                first,
                commands: vec!["x".into(), "".into()],
            },
            format!("0c{}{}02000000010000007800000000", u(5), u(6)),
        ),
        (Body::Read { life, ticket }, format!("0e{}{}", u(5), u(6))),
        (read_at(Ok(i(4))), format!("{answer}01{}", u(4))),
        (
            read_at(Err(ForwardRefusal::NotLeader)),
            format!("{answer}0001"),
        ),
        (
            Body::Stranger {
                known: StorageId(7),
            },
            format!("10{}", u(7)),
        ),
        (
            Body::QuorumRead {
                life,
                round: Round(6),
            },
            format!("11{}{}", u(5), u(6)),
        ),
        (
            Body::QuorumReadAt {
                life,
                round: Round(6),
                last: i(9),
                chosen: i(4),
            },
            format!("12{}{}{}{}", u(5), u(6), u(9), u(4)),
        ),
        (Body::Fill { through: i(9) }, format!("13{}", u(9))),
        (
            Body::Lease {
                round: Round(6),
                nanos: 9,
            },
            format!("14{}{}", u(6), u(9)),
        ),
        (
            Body::Granted {
                round: Round(6),
                nanos: 8,
            },
            format!("15{}{}", u(6), u(8)),
        ),
        introduction(),
    ];
    bodies.extend(formats::outcomes(&head, proposed));
    bodies
}

fn bodies() -> Vec<(Body, String)> {
    let id = SnapshotId {
        origin: StorageId(7),
        index: LogIndex(8),
    };
    let meta = SnapshotMeta {
        id,
        stamp: Stamp { number: 2, node: 3 },
        config: Bytes::from_static(b"c"),
        size: 3,
    };
    let mut held = SlotSet::up_to(i(4));
    held.add(i(6), i(7));
    held.add(i(9), i(9));
    let fetch = |votes: bool, staged| Body::Fetch {
        after: i(3),
        through: votes.then_some(i(9)),
        votes,
        staged,
    };
    let beat = Body::Beat {
        round: Round(9),
        stands: b(2, 3),
        follows: b(4, 1),
        content: true,
        priority: 7,
    };
    let accept = |entries| {
        Body::Accept(Accept {
            entries,
            chosen: i(3),
            pushed: i(2),
            round: Round(9),
            fast: None,
        })
    };
    let piece = Body::Piece(Box::new(SnapshotChunk {
        meta,
        offset: 1,
        chunk: Bytes::from_static(b"yz"),
    }));
    let mut all = vec![
        (Body::Ask { round: Round(9) }, format!("01{}", u(9))),
        (
            beat,
            format!("02{}{}{}{}{}0107000000", u(9), u(2), u(3), u(4), u(1)),
        ),
        (Body::TakeOver, "03".into()),
        (Body::Prepare { after: i(3) }, format!("04{}", u(3))),
        (Body::Promise(page()), format!("05{}", page_bytes())),
        (Body::Nack, "06".into()),
        (
            accept(entries()),
            format!(
                "07{}{}{}{TWO}78{}{}{}00",
                u(4),
                u(2),
                u(3),
                u(3),
                u(2),
                u(9)
            ),
        ),
        (
            accept(Entries::empty(i(4), Stamp { number: 2, node: 3 })),
            format!(
                "07{}{}{}00000000{}{}{}00",
                u(4),
                u(2),
                u(3),
                u(3),
                u(2),
                u(9)
            ),
        ),
        (
            Body::Accepted {
                held,
                round: Round(5),
            },
            format!("08{}02000000{}{}{}{}{}", u(4), u(6), u(7), u(9), u(9), u(5)),
        ),
        (fetch(true, None), format!("09{}01{}0100", u(3), u(9))),
        (
            fetch(false, Some((id, 5))),
            format!("09{}000001{}{}{}", u(3), u(7), u(8), u(5)),
        ),
        (Body::Page(page()), format!("0a{}", page_bytes())),
        (
            piece,
            format!(
                "0b{}{}{}{}0100000063{}{}02000000797a",
                u(7),
                u(8),
                u(2),
                u(3),
                u(3),
                u(1)
            ),
        ),
    ];
    all.extend(answers());
    all.extend(fast());
    all
}

/// Offers of "x" and of an empty command, votes for them, and the messages that follow.
fn fast() -> Vec<(Body, String)> {
    let name = ProposalId { life: 7, number: 8 };
    let named = Entry {
        kind: EntryKind::Named,
        payload: [&b"x"[..], &name.to_bytes()].concat().into(),
    };
    let offer = Entries::new(i(4), Stamp { number: 3, node: 3 }, [named, Entry::blank()]);
    let votes = vec![
        Votes {
            first: i(4),
            count: 2,
            name,
        },
        Votes {
            first: i(7),
            count: 1,
            name: ProposalId::BLANK,
        },
    ];
    vec![
        (
            Body::Offer(offer),
            format!(
                "16{}{}{}02000000031100000078{}{}0100000000",
                u(4),
                u(3),
                u(3),
                u(7),
                u(8)
            ),
        ),
        (
            Body::Voted(votes),
            format!(
                "1702000000{}02000000{}{}{}01000000{}{}",
                u(4),
                u(7),
                u(8),
                u(7),
                u(0),
                u(0)
            ),
        ),
    ]
}

#[test]
fn an_open_region_is_told_in_every_accept() {
    let accept = Body::Accept(Accept {
        entries: Entries::empty(i(4), Stamp { number: 2, node: 3 }),
        chosen: i(3),
        pushed: i(2),
        round: Round(9),
        fast: Some(i(5)),
    });
    let message = Message {
        epoch: Epoch(0),
        generation: StorageId(1),
        ballot: b(2, 3),
        body: accept,
    };
    let bytes = message.to_bytes();
    assert!(hex(&bytes).ends_with(&format!("{}01{}", u(9), u(5))));
    assert_eq!(Message::decode_all(bytes), Ok(message));
}

#[test]
fn every_message_has_these_bytes() {
    for (body, expected) in bodies() {
        let message = Message {
            generation: StorageId(1),
            ballot: b(2, 3),
            epoch: Epoch(4),
            body,
        };
        let bytes = message.to_bytes();
        let head = format!("{}{}{}{}", u(1), u(2), u(3), u(4));
        assert_eq!(hex(&bytes), format!("{head}{expected}"), "{message:?}");
        assert_eq!(Message::decode_all(bytes), Ok(message));
    }
}

/// Checks that all kinds are covered: tags 1 to 23, and no other.
#[test]
fn there_are_twenty_three_kinds() {
    let mut tags: Vec<_> = bodies()
        .iter()
        .map(|(_, hex)| hex[..2].to_owned())
        .collect();
    tags.sort();
    tags.dedup();
    let expected: Vec<_> = (1..=23).map(|tag| format!("{tag:02x}")).collect();
    assert_eq!(tags, expected);
    for tag in [0, 24, 255] {
        let bytes = [&[0; 32][..], &[tag], &[0; 40][..]].concat();
        let error = Message::decode_all(bytes.into()).unwrap_err();
        assert_eq!(
            error.to_string(),
            format!("multi-paxos message has the unknown tag {tag}")
        );
    }
}

/// Returns the first record of a node that founds a cluster of three voters and a learner.
fn state() -> Bytes {
    let config = Config::builder(n(1))
        .voters([n(1), n(2), n(3)])
        .learners([n(4)])
        .seed(42)
        .identities(synod_core::replication::IdentitySource::Seed);
    let config = config.build().unwrap();
    let empty = MemoryLog::new().restored(0);
    formats::first_state(MultiPaxos::new(config, empty, synod_core::Instant::START).unwrap())
}

#[test]
fn the_state_and_the_membership_have_these_bytes() {
    let state = state();
    assert_eq!(hex(&state), format!("0202{STATE}{IDENTITY}"));
    let mut found = state.slice(2 + 8 + 8 + 16 + 8 + 4..);
    let membership = synod_paxos::log::Membership::decode(&mut found).unwrap();
    assert_eq!(hex(&found), IDENTITY);
    assert_eq!(
        (membership.voters(), membership.learners()),
        (&[n(1), n(2), n(3)][..], &[n(4)][..])
    );
    assert_eq!(
        Encode::to_bytes(&membership),
        state.slice(46..state.len() - found.len())
    );
}

/// Node, storage id (from the seed), round and proposer of the promise, chosen index, no known
/// peers. Then the founding configuration: version, quorums of phases 1 and 2, no fast ones,
/// learners.
const STATE: &str = "\
    0100000000000000e1c00cfd9b40d7c10000000000000000000000000000000000000000000000000000\
    00000101090000000103010101010002070900000001030101010100020700010000000400000000000000";

#[test]
fn another_version_of_the_state_is_refused_by_name() {
    let mut bytes = state().to_vec();
    bytes[0] = 3;
    let restored = formats::only_state(bytes);
    let config = Config::builder(n(1)).voters([n(1)]).build().unwrap();
    let error = MultiPaxos::new(config, restored, synod_core::Instant::START).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the stored state of the multi-paxos node cannot be read: multi-paxos state has format version 3, this build reads 2"
    );
}

/// One start with its token, no cluster key, and no starts of peers.
const IDENTITY: &str = "0100000000000000010000007a1074ae06d0672f0000000000";

#[test]
fn a_state_of_version_1_is_read() {
    let restored = formats::only_state(formats::unhex(&format!("01{STATE}")));
    let config = Config::builder(n(1)).build().unwrap();
    let log = MultiPaxos::new(config, restored, synod_core::Instant::START).unwrap();
    assert_eq!(log.status().voters, [n(1), n(2), n(3)]);
}

#[test]
fn the_report_of_an_applied_index() {
    let report = Body::applied_report(i(9));
    let golden = format!("0c{}fdffffffffffffff00000000", u(9));
    assert_eq!(hex(&report.to_bytes()), golden);
    assert_eq!(report.to_applied_report(), Some(i(9)));
    assert_eq!(report.since_protocol(), 3);
}
