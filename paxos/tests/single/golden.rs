//! The bytes of format version 1. If a test here fails, the format has changed.

use synod_core::Decode;
use synod_core::machine::StorageId;
use synod_paxos::single::{Body, Message, Record};
use synod_testkit::formats::{assert_golden, assert_table, bytes_of};

const BODIES: &str = r#"
01 #4 #5 => Prepare { ballot: B4.5 }
02 #4 #5 00 => Promise { ballot: B4.5, vote: None }
02 #4 #5 01 #2 #3 #7 #8 010000007a
    => Promise { ballot: B4.5, vote: Some(Vote { ballot: B2.3, value: Value { id: v7.8, payload:
    b"z" } }) }
03 #4 #5 #7 #8 010000007a => Accept { ballot: B4.5, value: Value { id: v7.8, payload: b"z" } }
04 #4 #5 => Any { ballot: B4.5 }
05 #2 #3 #7 #8 010000007a #6 #5
    => Accepted { vote: Vote { ballot: B2.3, value: Value { id: v7.8, payload: b"z" } }, promised:
    B6.5 }
06 #4 #5 #6 #5 => Refused { ballot: B4.5, promised: B6.5 }
07 #7 #8 010000007a => Propose { value: Value { id: v7.8, payload: b"z" } }
08 #7 #8 010000007a => Chosen { value: Value { id: v7.8, payload: b"z" } }
09 => Ask
0a => Complete
0b #9 => Stranger { known: gen9 }
"#;

const RECORDS: &str = r#"
01 #1 #9 => Storage { node: n1, generation: gen9 }
02 #4 #5 => Ballot(B4.5)
03 #4 #5 => Promised(B4.5)
04 #2 #3 #7 #8 010000007a #4 #5
    => Voted { vote: Vote { ballot: B2.3, value: Value { id: v7.8, payload: b"z" } }, promised: B4.5
    }
05 #7 #8 010000007a => Chosen(Value { id: v7.8, payload: b"z" })
06 #1 #9 => Known { node: n1, generation: gen9 }
07 #9 => Fenced { known: gen9 }
08 35000000 #1 01000000 #5 00 01000000 #2 #3 #4 636f7079
    => Markers(StartMarkers(StoredIdentity { starts: StorageStarts { number: 1, tokens: [5] },
    cluster: None, peers: [(n2, StorageStart { number: 3, token: 4 })], sightings: [],
    is_older_copy: true, awaits_founders: false }))
09 09000000 010301010101000207 09000000 010301010101000207 01 09000000 010301010101000307
    => Quorums(PaxosQuorums { phase1: Quorum(majority(n1, n2, n3)), phase2: Quorum(majority(n1, n2,
    n3)), fast: Some(Quorum(all(n1, n2, n3))) })
"#;

#[test]
fn a_message_keeps_its_header_for_serde() {
    let (storage, body) = (StorageId(1), Body::Ask);
    let json = serde_json::to_string(&Message { storage, body }).unwrap();
    assert!(json.starts_with(r#"{"generation":1,"body":"#), "{json}");
}

#[test]
fn messages_and_records_have_their_golden_bytes() {
    let storage = StorageId(1);
    for (body, bytes) in assert_table(BODIES, 11) {
        assert_golden(&Message { storage, body }, &format!("#1 {bytes}"));
    }
    assert_table::<Record>(RECORDS, 9);
}

#[test]
fn unknown_tags_are_errors() {
    let error = Message::decode_all(bytes_of("#1 0c")).unwrap_err();
    assert_eq!(error.to_string(), "paxos message has the unknown tag 12");
    let error = Record::decode_all(bytes_of("0a")).unwrap_err();
    assert_eq!(error.to_string(), "paxos record has the unknown tag 10");
}
