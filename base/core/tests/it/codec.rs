//! Every value can be decoded, and any bytes give a value or a typed error.

use core::fmt::Debug;

use bytes::{Bytes, BytesMut};
use proptest::collection::vec;
use proptest::prelude::*;
use synod_core::client::{ClientAnswer, ClientCall, ClientRequest, ClientResponse, RequestId};
use synod_core::frame::{frame_len, read_frame, write_frame};
use synod_core::replicated_log::{
    Entries, Entry, LogDisposition, LogRecord, SnapshotId, SnapshotMeta, SnapshotSource, Stamp,
};
use synod_core::session::{ClientId, SessionCommand, SessionResponse, SessionTable};
use synod_core::{
    Decode, DecodeError, Encode, GroupId, LogIndex, NodeId, ReadLevel, SessionLimits, SessionToken,
};
use synod_testkit::formats::assert_refused_or_canonical;
use synod_testkit::records::{snapshot_id, stage};

use crate::strategies::{entry, payload, run, stamp};

/// Decodes what it has encoded, and checks that every shorter input is an error.
#[track_caller]
pub(crate) fn round_trip<T: Encode + Decode + Debug + PartialEq>(value: &T) {
    let bytes = value.to_bytes();
    assert_eq!(T::decode_all(bytes.clone()).as_ref(), Ok(value));
    for len in 0..bytes.len() {
        assert!(T::decode_all(bytes.slice(..len)).is_err(), "{len} bytes");
    }
    let mut longer = BytesMut::from(&bytes[..]);
    longer.extend_from_slice(b"x");
    let trailing = T::decode_all(longer.freeze());
    assert_eq!(trailing, Err(DecodeError::Trailing { left: 1 }));
}

fn id() -> impl Strategy<Value = SnapshotId> {
    any::<[u64; 2]>().prop_map(|[origin, index]| snapshot_id(origin, index))
}

pub(crate) fn record() -> impl Strategy<Value = LogRecord> {
    let index = any::<u64>().prop_map(LogIndex);
    let lane = prop_oneof![Just(SnapshotSource::Taken), Just(SnapshotSource::Received)];
    let log = prop_oneof![Just(LogDisposition::Keep), Just(LogDisposition::Replace)];
    let meta = (id(), stamp(), payload(9), any::<u64>());
    let meta = meta.prop_map(|(id, stamp, config, size)| SnapshotMeta {
        id,
        stamp,
        config,
        size,
    });
    prop_oneof![
        payload(40).prop_map(LogRecord::State),
        run(u64::MAX - 100, 9).prop_map(LogRecord::Put),
        index.prop_map(|from| LogRecord::Truncate { from }),
        (lane, id(), any::<u64>(), payload(40))
            .prop_map(|(lane, id, offset, chunk)| stage(lane, id, offset, chunk)),
        (meta, log).prop_map(|(meta, log)| LogRecord::Activate { meta, log }),
        (any::<u64>(), stamp()).prop_map(|(through, stamp)| LogRecord::Compact {
            through: LogIndex(through),
            stamp
        }),
    ]
}

fn client_id() -> impl Strategy<Value = ClientId> {
    any::<u64>().prop_map(|index| ClientId(LogIndex(index)))
}

fn session_command() -> impl Strategy<Value = SessionCommand> {
    let command = (client_id(), any::<[u64; 3]>(), payload(40));
    let limits = (any::<[u64; 2]>(), any::<[u32; 2]>());
    prop_oneof![
        payload(40).prop_map(SessionCommand::Plain),
        any::<[u64; 2]>().prop_map(|[nonce, time]| SessionCommand::Open { nonce, time }),
        command.prop_map(
            |(client, [seq, below, time], command)| SessionCommand::Command {
                client,
                seq,
                below,
                time,
                command
            }
        ),
        (client_id(), any::<u64>())
            .prop_map(|(client, time)| SessionCommand::Close { client, time }),
        limits.prop_map(|([ttl_ms, cached_bytes], [sessions, window])| {
            SessionCommand::Limits(SessionLimits {
                ttl_ms,
                sessions,
                window,
                cached_bytes,
            })
        }),
    ]
}

fn session_response() -> impl Strategy<Value = SessionResponse> {
    prop_oneof![
        payload(40).prop_map(SessionResponse::Plain),
        client_id().prop_map(SessionResponse::Opened),
        payload(40).prop_map(SessionResponse::Done),
        Just(SessionResponse::Stale),
        Just(SessionResponse::Expired),
        Just(SessionResponse::Ahead),
        Just(SessionResponse::Closed),
        Just(SessionResponse::Limited),
        Just(SessionResponse::Malformed),
    ]
}

fn level() -> impl Strategy<Value = ReadLevel> {
    prop_oneof![
        Just(ReadLevel::Linearizable),
        Just(ReadLevel::Lease),
        any::<u64>().prop_map(|index| ReadLevel::Session(SessionToken(LogIndex(index)))),
        Just(ReadLevel::Stale),
    ]
}

fn request() -> impl Strategy<Value = ClientRequest> {
    let command = (client_id(), any::<[u64; 2]>(), payload(40));
    let call = prop_oneof![
        any::<u64>().prop_map(|nonce| ClientCall::Open { nonce }),
        command.prop_map(|(client, [seq, below], command)| ClientCall::Command {
            client,
            seq,
            below,
            command
        }),
        (payload(40), level()).prop_map(|(query, level)| ClientCall::Read { query, level }),
        client_id().prop_map(|client| ClientCall::Close { client }),
    ];
    (any::<u64>(), any::<u32>(), call).prop_map(|(id, attempt, call)| ClientRequest {
        id: RequestId(id),
        attempt,
        call,
    })
}

fn response() -> impl Strategy<Value = ClientResponse> {
    let place = || (any::<u64>().prop_map(LogIndex), payload(40));
    let answer = prop_oneof![
        place().prop_map(|(index, response)| ClientAnswer::Applied { index, response }),
        place().prop_map(|(index, response)| ClientAnswer::Read { index, response }),
        Just(ClientAnswer::NotLeader),
        Just(ClientAnswer::Busy),
        Just(ClientAnswer::Unknown),
        ".*".prop_map(ClientAnswer::Refused),
    ];
    let head = (any::<u64>(), any::<u32>(), any::<Option<u64>>());
    (head, answer).prop_map(|((id, attempt, leader), answer)| ClientResponse {
        id: RequestId(id),
        attempt,
        leader: leader.map(NodeId),
        answer,
    })
}

/// Returns the encoding of a value with one byte overwritten.
fn damaged(value: &impl Encode, at: prop::sample::Index, byte: u8) -> Bytes {
    let mut bytes = BytesMut::from(&value.to_bytes()[..]);
    let at = at.index(bytes.len());
    bytes[at] = byte;
    bytes.freeze()
}

proptest! {
    #[test]
    fn every_record_reads_back(record in record()) {
        round_trip(&record);
    }

    #[test]
    fn every_plain_value_reads_back(
        text in ".*",
        list in vec(any::<(u16, bool)>(), 0..9),
        maybe in any::<Option<u64>>(),
        entry in entry(),
    ) {
        round_trip(&text);
        round_trip(&list);
        round_trip(&maybe);
        round_trip(&entry);
    }

    #[test]
    fn any_bytes_are_a_value_or_an_error(bytes in payload(200)) {
        assert_refused_or_canonical::<LogRecord>(&bytes);
        assert_refused_or_canonical::<Entries>(&bytes);
        assert_refused_or_canonical::<SnapshotMeta>(&bytes);
        assert_refused_or_canonical::<Vec<Entry>>(&bytes);
        assert_refused_or_canonical::<Vec<Option<Stamp>>>(&bytes);
        assert_refused_or_canonical::<(String, bool)>(&bytes);
        assert_refused_or_canonical::<SessionTable>(&bytes);
        // Most inputs start with version 1; otherwise decoding would stop there.
        let mut versioned = BytesMut::from(&[1][..]);
        versioned.extend_from_slice(&bytes);
        let bytes = versioned.freeze();
        assert_refused_or_canonical::<SessionCommand>(&bytes);
        assert_refused_or_canonical::<SessionResponse>(&bytes);
        assert_refused_or_canonical::<ClientRequest>(&bytes);
        assert_refused_or_canonical::<ClientResponse>(&bytes);
        let _ = read_frame(&mut bytes.clone(), 100);
    }

    #[test]
    fn every_session_message_reads_back(command in session_command(), response in session_response()) {
        round_trip(&command);
        round_trip(&response);
    }

    #[test]
    fn every_client_message_reads_back(request in request(), response in response()) {
        round_trip(&request);
        round_trip(&response);
    }

    #[test]
    fn a_damaged_client_message_is_a_value_or_an_error(
        request in request(),
        response in response(),
        at in any::<prop::sample::Index>(),
        byte in any::<u8>(),
    ) {
        assert_refused_or_canonical::<ClientRequest>(&damaged(&request, at, byte));
        assert_refused_or_canonical::<ClientResponse>(&damaged(&response, at, byte));
    }

    #[test]
    fn a_damaged_record_is_a_value_or_an_error(
        record in record(),
        at in any::<prop::sample::Index>(),
        byte in any::<u8>(),
    ) {
        assert_refused_or_canonical::<LogRecord>(&damaged(&record, at, byte));
    }

    #[test]
    fn consecutive_frames_are_read_in_order(bodies in vec(payload(60), 0..6), group in any::<u64>()) {
        let mut out = BytesMut::new();
        for body in &bodies {
            write_frame(GroupId(group), &mut out, |out| out.extend_from_slice(body));
        }
        let mut input = out.freeze();
        for body in &bodies {
            prop_assert!(matches!(frame_len(&input, 60), Ok(Some(_))));
            prop_assert_eq!(read_frame(&mut input, 60), Ok((GroupId(group), body.clone())));
        }
        prop_assert!(input.is_empty());
    }
}

#[test]
fn a_huge_count_allocates_nothing() {
    // A list of 2^32 - 1 entries in 24 bytes. The count is refused before any memory is allocated.
    let mut out = BytesMut::new();
    LogIndex(1).encode(&mut out);
    Stamp::of(1).encode(&mut out);
    u32::MAX.encode(&mut out);
    out.extend_from_slice(&[0; 24]);
    let refused = Entries::decode_all(out.freeze());
    assert!(matches!(refused, Err(DecodeError::Short { .. })));
}

#[test]
fn payloads_share_the_input() {
    let bytes = Bytes::from(vec![7; 1000]).to_bytes();
    let read = Bytes::decode_all(bytes.clone()).unwrap();
    assert_eq!(read.as_ptr(), bytes[4..].as_ptr());
}
