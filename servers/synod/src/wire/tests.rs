//! Golden bytes.

use synod_core::Encode;
use synod_core::client::{ClientAnswer, ClientCall};
use synod_node::handle::Histogram;

use super::*;
use crate::status::{PeerDetails, RosterEntry};

fn hex(value: &impl Encode) -> String {
    String::from_iter(value.to_bytes().iter().map(|byte| format!("{byte:02x}")))
}

#[track_caller]
fn pin<T: Encode + Decode + PartialEq + std::fmt::Debug>(value: T, golden: &str) {
    assert_eq!(hex(&value), golden.replace(' ', ""), "{value:?}");
    let bytes = value.to_bytes();
    assert!((0..bytes.len()).all(|end| T::decode_all(bytes.slice(..end)).is_err()));
    assert_eq!(T::decode_all(bytes), Ok(value));
}

#[test]
fn requests_keep_their_bytes() {
    let (n4, id) = (NodeId(4), RequestId(1));
    for (operation, golden) in [
        (Operation::Status, "01"),
        (
            Operation::Introduce(n4, "d:1".into()),
            "02 0400000000000000 03000000 643a31",
        ),
        (Operation::AddLearner(n4), "03 0400000000000000"),
        (Operation::RemoveLearner(n4), "04 0400000000000000"),
        (
            Operation::Replace(NodeId(3), n4),
            "05 0300000000000000 0400000000000000",
        ),
        (Operation::Promote(n4), "06 0400000000000000"),
        (Operation::Demote(n4), "07 0400000000000000"),
        (Operation::Transfer(n4), "08 0400000000000000"),
        (Operation::Forget(n4), "09 0400000000000000"),
        (Operation::StepDown, "0a"),
        (Operation::Init(None), "1200"),
        (Operation::Details, "0b"),
        (Operation::Recover, "0f"),
        (Operation::Backup(ReadLevel::Linearizable), "0c 00"),
        (Operation::Roster, "0d"),
        (Operation::Ready, "0e"),
        (Operation::Verify(LogIndex(4)), "10 0400000000000000"),
        (Operation::Roll(LogIndex(4)), "13 0400000000000000"),
        (Operation::Snapshot(LogIndex(4)), "14 0400000000000000"),
        (Operation::Groups, "15"),
        (Operation::ReadIndex, "1e"),
    ] {
        pin(Request::Admin(operation), golden);
    }
    // `members recover --through 4` of 0.1.6 must not pass for another order.
    Request::decode_all((17u8, LogIndex(4)).to_bytes()).unwrap_err();
    let recent = RecentQuery {
        id,
        query: "q".into(),
        max_staleness: Duration::from_nanos(2),
        seen: LogIndex(3),
        unless: None,
    };
    pin(
        Request::Call(Call::Recent(recent)),
        "21 0100000000000000 01000000 71 0200000000000000 0300000000000000 00",
    );
    let call = ClientCall::Read {
        query: "q".into(),
        level: ReadLevel::Stale,
    };
    let request = ClientRequest {
        id,
        attempt: 1,
        call,
    };
    let golden = format!("00 {}", hex(&request));
    pin(Request::Call(Call::Session(request.clone())), &golden);

    let many = |count| {
        Request::Call(Call::Many(Many {
            id,
            is_ordered: true,
            requests: vec![request.clone(); count],
        }))
    };
    let golden = format!("22 0100000000000000 01 01000000 {}", hex(&request));
    pin(many(1), &golden);
    assert!(Request::decode_all(many(256).to_bytes()).is_ok());
    let error = Request::decode_all(many(257).to_bytes()).unwrap_err();
    assert!(error.to_string().contains("joined requests"), "{error}");
}

#[test]
fn responses_keep_their_bytes() {
    let leader = Some(NodeId(3));
    let response = ClientResponse {
        id: RequestId(1),
        attempt: 1,
        leader,
        answer: ClientAnswer::Busy,
    };
    let golden = format!("00 {}", hex(&response));
    pin(Response::Call(response.clone()), &golden);
    pin(
        Response::KeepAlive(RequestId(7)),
        "00 01 f8ffffffffffffff 01000000 00 03",
    );
    let golden = format!("0a 0200000000000000 02000000 00 01 {}", hex(&response));
    let many = Response::Many(RequestId(2), vec![None, Some(response)]);
    pin(many, &golden);
    let status = NodeStatus {
        node: NodeId(1),
        role: "r".into(),
        term: 2,
        leader,
        committed: LogIndex(4),
        applied: LogIndex(5),
        durable: LogIndex(6),
        snapshot: LogIndex(7),
        voters: vec![NodeId(8)],
        learners: Vec::new(),
    };
    let golden = "01 0100000000000000 01000000 72 0200000000000000 01 0300000000000000 0400000000000000 \
                  0500000000000000 0600000000000000 0700000000000000 01000000 0800000000000000 00000000";
    pin(Response::Status(status.into()), golden);
    pin(Response::Done(Some(LogIndex(1))), "02 01 0100000000000000");
    pin(
        Response::Refused(leader, "w".into()),
        "03 01 0300000000000000 01000000 77",
    );
    let outcomes = vec![(NodeId(1), Ok(7)), (NodeId(2), Err("w".into()))];
    pin(
        Response::Verified(Verification::new(LogIndex(5), &[NodeId(1)], outcomes).into()),
        "09 0500000000000000 00 01000000 0100000000000000 0700000000000000 \
         01000000 0200000000000000 01000000 77 01000000 0100000000000000",
    );
    pin(Response::Unknown, "04");
    pin(
        Response::Groups(vec!["a/b".into()]),
        "0b 01000000 03000000 612f62",
    );
    pin(Response::Unfinished("w".into()), "05 01000000 77");
    pin(Response::Chunk("c".into()), "07 01000000 63");
}

#[test]
fn details_keep_their_bytes_and_may_gain_fields() {
    let peer = PeerDetails {
        node: NodeId(7),
        matched: LogIndex(8),
        ..PeerDetails::default()
    };
    let details = NodeDetails {
        version: "v".into(),
        uptime_ms: 1,
        last: LogIndex(2),
        compacted: LogIndex(3),
        log_bytes: 4,
        uncommitted_bytes: 5,
        outstanding_requests: 6,
        peers: vec![peer],
        ..NodeDetails::default()
    };
    let full = Response::Details(Box::new(NodeDetails {
        transfers: Some(Vec::new()),
        ..details.clone()
    }));
    let later = (full.clone(), 9_u64).to_bytes();
    assert_eq!(Response::decode_all(later), Ok(full));
    let details = Response::Details(Box::new(details));
    let fields = "06 01000000 76 00000000 00 0100000000000000 00 00 0200000000000000 0300000000000000 \
                  0400000000000000 0500000000000000 0600000000000000 00000000 01000000 \
                  0700000000000000 0800000000000000 0000000000000000 00000000 00 00000000 00 00 00000000";
    pin(
        details,
        &format!("{fields}{}", hex(&Histogram::default()).repeat(4)),
    );
}

#[test]
fn a_roster_keeps_its_bytes_and_may_gain_fields() {
    let entry = RosterEntry {
        node: NodeId(3),
        name: Some("n".into()),
        address: "a".into(),
        client_address: Some("b".into()),
        is_running: true,
    };
    let mut roster = Roster {
        node: NodeId(1),
        cluster_id: 2,
        cluster_name: Some("c".into()),
        cluster_key: Some("k".into()),
        entries: vec![entry],
        longest_command: None,
        is_restored: None,
        joins: None,
        detours: None,
        lacks_database: None,
        is_superseded: None,
    };
    let golden = "08 0100000000000000 0200000000000000 01 01000000 63 01 01000000 6b 01000000 \
                  0300000000000000 01 01000000 6e 01000000 61 01 01000000 62 01";
    pin(Response::Roster(Box::new(roster.clone())), golden);

    for (is_restored, joins, end) in [
        (None, None, &[][..]),
        (Some(true), None, &[1]),
        (Some(false), Some(true), &[0, 1]),
    ] {
        roster.longest_command = Some(5);
        (roster.is_restored, roster.joins) = (is_restored, joins);
        let roster = Response::Roster(Box::new(roster.clone()));
        assert_eq!(
            Response::decode_all(roster.to_bytes()).as_ref(),
            Ok(&roster)
        );
        let end = [&[1, 5, 0, 0, 0, 0, 0, 0, 0], end].concat();
        assert!(roster.to_bytes().ends_with(&end));
    }
    roster.detours = Some(vec![(NodeId(3), "d".into())]);
    assert!(
        roster
            .to_bytes()
            .ends_with(b"\x01\0\0\0\x03\0\0\0\0\0\0\0\x01\0\0\0d")
    );
    roster.lacks_database = Some(true);
    assert!(roster.to_bytes().ends_with(b"d\x01"));
    roster.is_superseded = Some(false);
    assert!(roster.to_bytes().ends_with(b"d\x01\0"));
    let roster = Response::Roster(Box::new(roster));
    let later = (roster.clone(), 9_u64).to_bytes();
    assert_eq!(Response::decode_all(later).as_ref(), Ok(&roster));
}
