//! The crate `synod`: the connections of clients, and typed values.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use synod::encoding::{decode, encode};
use synod::fuzzing::{decode_result, read_requests, read_responses};
use synod_core::GroupId;
use synod_core::frame::write_frame;

/// The tags of the responses that may end with the fields of a later version.
const EXTENSIBLE: [u8; 3] = [6, 8, 9];

/// The number of frames in a stream. Together they often exceed the first read.
const COPIES: usize = 5;

/// Reads `data` in both directions: as a stream, and as the body of frames with correct checksums.
pub fn wire(data: &[u8]) {
    for request in read_copies(read_requests, data) {
        assert_eq!(request, data, "a request has one encoding");
    }
    for response in read_copies(read_responses, data) {
        let is_extended = EXTENSIBLE.contains(&response[0]) && data.starts_with(&response);
        assert!(
            response == data || is_extended,
            "a response has one encoding"
        );
    }
}

fn read_copies(read: fn(&[u8]) -> Vec<Bytes>, body: &[u8]) -> Vec<Bytes> {
    read(body);
    let stream = frame(body).repeat(COPIES);
    let messages = read(&stream);
    assert!(matches!(messages.len(), 0 | COPIES));
    let cut = read(&stream[..stream.len() - 1]);
    assert_eq!(cut.len(), messages.len().saturating_sub(1));
    messages
}

fn frame(body: &[u8]) -> BytesMut {
    let mut out = BytesMut::new();
    write_frame(GroupId(0), &mut out, |out| out.extend_from_slice(body));
    out
}

/// Returns for each tag the shortest request and response whose fields are zeros, except for a version and an inner tag.
pub fn wire_seeds() -> Vec<Vec<u8>> {
    // The inner tag follows the number and the attempt, and in a response the leader.
    let calls =
        (0..6).flat_map(|tag| [12, 13].map(|gap| [vec![0, 1], vec![0; gap], vec![tag]].concat()));
    let fronts = calls.chain((0..40).map(|tag| vec![tag]));
    let seeds = fronts.flat_map(|front| {
        [read_requests, read_responses].map(|read| {
            (0..256)
                .map(|len| [&front[..], &vec![0; len]].concat())
                .find(|body| !read(&frame(body)).is_empty())
        })
    });
    Vec::from_iter(BTreeSet::from_iter(seeds.flatten()))
}

/// A recursive type with each kind of nesting.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
enum Value {
    Unit,
    Scalars(bool, char, i8, u64, i128, IpAddr),
    Optional(Option<Newtype>),
    List(Vec<Self>),
    Map(BTreeMap<String, Self>),
    Struct {
        text: Option<String>,
        next: Option<Box<Self>>,
    },
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Newtype(Box<Value>);

/// Decodes `data` as a server and as a client, and compares with `serde_ignored`.
pub fn typed(data: &[u8]) {
    let (strict, lenient) = (decode::<Value>(data), decode_result::<Value>(data));
    for error in [&strict, &lenient]
        .into_iter()
        .filter_map(|result| result.as_ref().err())
    {
        assert!(!error.to_string().contains(char::is_control));
    }
    let Ok(value) = lenient else {
        return assert!(strict.is_err());
    };
    // The reference does not know the prefix of `Some(None)`.
    if data.windows(5).any(|bytes| bytes == b"\x92\xc8\0\0S") {
        return;
    }
    let mut is_known = true;
    let mut reference = rmp_serde::Deserializer::from_read_ref(&data[1..]);
    let expected = serde_ignored::deserialize(&mut reference, |_| is_known = false);
    assert_eq!(strict.ok(), expected.ok().filter(|_: &Value| is_known));
    assert_eq!(encode(&value).and_then(|bytes| decode(&bytes)), Ok(value));
}

/// Returns a value of each kind, one beyond the limit of nesting, and an error of a server.
pub fn typed_seeds() -> Vec<Vec<u8>> {
    let link = |next| Value::Struct {
        text: Some("é\n".into()),
        next: Some(Box::new(next)),
    };
    let values = [
        Value::Scalars(true, 'x', -1, u64::MAX, i128::MIN, [127, 0, 0, 1].into()),
        Value::Optional(Some(Newtype(link(Value::Unit).into()))),
        Value::List(vec![Value::Unit, link(Value::Unit)]),
        Value::Map([("key".into(), link(Value::Unit))].into()),
        (0..70).fold(Value::Unit, |next, _| link(next)),
    ];
    // `encode` refuses the deep one.
    let plain = |value| rmp_serde::to_vec_named(&value).expect("a value has an encoding");
    let encoded = values.map(|value| [vec![1], plain(value)].concat());
    [&encoded[..], &[b"\0why\n".to_vec()]].concat()
}
