//! The encoding: golden bytes, round trips and random input.

use proptest::prelude::*;
use synod_core::machine::StorageId;
use synod_core::{Decode, Encode};
use synod_paxos::register::{Body, Configuration, Message, Record};
use synod_testkit::formats::{assert_reads_back, assert_table};

use super::hand::{Actions, Hand};

const BODIES: &str = r#"
01 02010000006b #10 #1 #7 => Prepare { key: Data(b"k"), ballot: B10.1, asked: 7 }
02 02010000006b #10 #1 #7 01 #8 #1 #3 #6 #1 01 #4 #2 01020000006162
    => Promised { key: Data(b"k"), ballot: B10.1, asked: 7, held: Vote(Vote { ballot: B8.1, epoch:
    3, state: State { version: B6.1, before: Version(B4.2), value: Some(b"ab") } }) }
02 01 #10 #1 000000000000000002 #10 #1
    => Promised { key: Configuration, ballot: B10.1, asked: 0, held: Nothing(B10.1) }
03 02010000006b #10 #1 #6 #1 01 #4 #2 01020000006162 #12 #1
    => Accept(Accept { key: Data(b"k"), ballot: B10.1, state: State { version: B6.1, before:
    Version(B4.2), value: Some(b"ab") }, next: B12.1 })
04 02010000006b #10 #1 => Accepted { key: Data(b"k"), ballot: B10.1 }
05 02010000006b01 #10 #1 02 => Refused { key: Data(b"k"), phase: One, ballot: B10.1, why: Full }
05 02010000006b02 #10 #1 01 #10 #1
    => Refused { key: Data(b"k"), phase: Two, ballot: B10.1, why: Promised(B10.1) }
06 02010000006b #10 #1 => Purge { key: Data(b"k"), ballot: B10.1 }
07 02010000006b #10 #1 => Purged { key: Data(b"k"), ballot: B10.1 }
08 00 => List { after: None }
09 0102010000006b0100000002010000006b01 #10 #1
    => Keys(Page { after: Some(Data(b"k")), keys: [Data(b"k")], end: true, floor: B10.1 })
0a => Behind
0b 0100000000000000000900000001030101010100020709000000010301010101
    0002070300000001000000000000000000000000000000020000000000000000
    0000000000000003000000000000000000000000000000000000000000000000 0000000000000000000000
    => Configuration(Configuration { epoch: 0, phases: PaxosQuorums { phase1: Quorum(majority(n1,
    n2, n3)), phase2: Quorum(majority(n1, n2, n3)), fast: None }, members: [Member { node: n1,
    since: 0 }, Member { node: n2, since: 0 }, Member { node: n3, since: 0 }], unsettled: [], floor:
    B0.0 })
0c #5 => Stranger { known: gen5 }
"#;

const RECORDS: &str = r#"
01 #1 #2 => Identity { node: n1, generation: gen2 }
02 0004000000000000 => Rounds { through: 1024 }
03 #2 #3 => Known { peer: n2, generation: gen3 }
04 0100000000000000000900000001030101010100020709000000010301010101
    0002070300000001000000000000000000000000000000020000000000000000
    0000000000000003000000000000000000000000000000000000000000000000 0000000000000000000000
    => Configuration(Configuration { epoch: 0, phases: PaxosQuorums { phase1: Quorum(majority(n1,
    n2, n3)), phase2: Quorum(majority(n1, n2, n3)), fast: None }, members: [Member { node: n1,
    since: 0 }, Member { node: n2, since: 0 }, Member { node: n3, since: 0 }], unsettled: [], floor:
    B0.0 })
05 02010000006b #2 #1 => Promise { key: Data(b"k"), ballot: B2.1 }
06 02010000006b #8 #1 #3 #6 #1 01 #4 #2 01020000006162 #10 #1
    => Vote { key: Data(b"k"), vote: Vote { ballot: B8.1, epoch: 3, state: State { version: B6.1,
    before: Version(B4.2), value: Some(b"ab") } }, promised: B10.1 }
07 02010000006b #12 #1 => Purge { key: Data(b"k"), floor: B12.1 }
08 #14 #1 => Floor { floor: B14.1 }
09 35000000 #1 01000000 #5 00 01000000 #2 #3 #4 636f7079
    => Markers(StartMarkers(StoredIdentity { starts: StorageStarts { number: 1, tokens: [5] },
    cluster: None, peers: [(n2, StorageStart { number: 3, token: 4 })], sightings: [],
    is_older_copy: true, awaits_founders: false }))
"#;

#[test]
fn a_message_keeps_its_form_for_serde() {
    let json = r#"{"generation":9,"epoch":4,"body":"Behind"}"#;
    let message: Message = serde_json::from_str(json).unwrap();
    assert_eq!(serde_json::to_string(&message).unwrap(), json);
}

#[test]
fn messages_and_records_have_their_golden_bytes() {
    for (body, _) in assert_table::<Body>(BODIES, 12) {
        for epoch in [None, Some(4)] {
            assert_reads_back(&Message {
                storage: StorageId(9),
                epoch,
                body: body.clone(),
            });
        }
    }
    assert_table::<Record>(RECORDS, 9);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(synod_testkit::cases!(48, 256)))]

    #[test]
    fn any_bytes_are_read_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = Message::decode_all(bytes.clone().into());
        let _ = Record::decode_all(bytes.clone().into());
        let _ = Configuration::decode_all(bytes.into());
    }

    /// Damaged messages from any node and in any order break no invariant.
    #[test]
    fn any_messages_are_answered_or_dropped(
        picks in prop::collection::vec((0..14_usize, any::<u16>(), any::<u8>(), 1..4_u64), 1..60),
    ) {
        let bodies = assert_table::<Body>(BODIES, 12);
        let mut hand = Hand::new(&[1, 2, 3]);
        hand.write(1, "k", "a");
        for (which, place, byte, from) in picks {
            let mut bytes = bodies[which].0.to_bytes().to_vec();
            let place = usize::from(place) % (2 * bytes.len());
            if let Some(there) = bytes.get_mut(place) {
                *there = byte;
            }
            let Ok(body) = Body::decode_all(bytes.into()) else { continue };
            hand.say(from, 1, body);
            hand.later(7);
        }
    }
}
