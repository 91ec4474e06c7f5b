//! The bytes of each message, and the decoder's answers to unusual and damaged ones.

use bytes::{Bytes, BytesMut};
use synod_testkit::formats::{hex, unhex};
use synod_zookeeper::wire::{
    Acl, ConnectRequest, ConnectResponse, Create, CreateFlags, DecodeError, ErrorCode, EventType,
    Id, Opcode, Permissions, Read, Reply, Request, Response, SessionId, Stat, WatchMode, WatchType,
    WatchedEvent, Watches, Write, Xid, Zxid, take_frame,
};

/// Returns the bytes of a text with one word for each field:
///
/// | word | field |
/// |---|---|
/// | `7`, `7L` | an int, a long |
/// | `'abc` | a string or buffer |
/// | `x01ff` | raw bytes |
/// | `ACL`, `STAT`, `END` | the open ACL, [`STAT`], the end of a multi |
fn fields(text: &str) -> Bytes {
    let field = |word: &str| match word {
        "ACL" => fields("1 31 'world 'anyone").to_vec(),
        "STAT" => fields("1L 2L 3L 4L 5 6 7 8L 9 10 11L").to_vec(),
        "END" => fields("-1 x01 -1").to_vec(),
        _ => match (word.split_at(1), word.strip_suffix('L')) {
            (("'", text), _) => [&(text.len() as i32).to_be_bytes(), text.as_bytes()].concat(),
            (("x", raw), _) => unhex(raw).to_vec(),
            (_, Some(long)) => long.parse::<i64>().unwrap().to_be_bytes().to_vec(),
            (_, None) => word.parse::<i32>().unwrap().to_be_bytes().to_vec(),
        },
    };
    text.split_whitespace().flat_map(field).collect()
}

const STAT: Stat = Stat {
    czxid: Zxid(1),
    mzxid: Zxid(2),
    ctime: 3,
    mtime: 4,
    version: 5,
    cversion: 6,
    aversion: 7,
    ephemeral_owner: SessionId(8),
    data_length: 9,
    num_children: 10,
    pzxid: Zxid(11),
};

fn create(flags: i32) -> Create {
    Create {
        path: "/a".into(),
        data: Some("v".into()),
        acl: vec![Acl::anyone(Permissions::ALL)],
        flags: CreateFlags(flags),
    }
}

/// Returns each kind of request, with its opcode and fields.
#[rustfmt::skip]
fn requests() -> Vec<(Request, &'static str)> {
    let path = || String::from("/a");
    let write = Request::Write;
    let read = Request::Read;
    let watches = || Watches {
        relative_zxid: Zxid(9),
        data: vec!["/d".into()],
        exist: vec![],
        children: vec!["/c".into(), "/e".into()],
    };
    vec![
        (write(Write::Create(create(3))), "1 '/a 'v ACL 3"),
        (write(Write::Create2(create(1))), "15 '/a 'v ACL 1"),
        (write(Write::CreateContainer(create(4))), "19 '/a 'v ACL 4"),
        (write(Write::CreateTtl { create: create(5), ttl_ms: 9 }), "21 '/a 'v ACL 5 9L"),
        (write(Write::Delete { path: path(), version: -1 }), "2 '/a -1"),
        (write(Write::SetData { path: path(), data: None, version: 4 }), "5 '/a -1 4"),
        (write(Write::SetData { path: path(), data: Some("".into()), version: 4 }), "5 '/a 0 4"),
        (write(Write::SetAcl { path: path(), acl: create(0).acl, version: 4 }), "7 '/a ACL 4"),
        (read(Read::Exists { path: path(), watch: true }), "3 '/a x01"),
        (read(Read::GetData { path: path(), watch: false }), "4 '/a x00"),
        (read(Read::GetAcl { path: path() }), "6 '/a"),
        (read(Read::GetChildren { path: path(), watch: true }), "8 '/a x01"),
        (read(Read::GetChildren2 { path: path(), watch: true }), "12 '/a x01"),
        (read(Read::GetAllChildrenNumber { path: path() }), "104 '/a"),
        (
            Request::Multi(vec![Write::Check { path: path(), version: 4 }, Write::Create(create(0))]),
            "14  13 x00 -1 '/a 4  1 x00 -1 '/a 'v ACL 0  END",
        ),
        (
            Request::MultiRead(vec![Read::GetData { path: path(), watch: false }]),
            "22  4 x00 -1 '/a x00  END",
        ),
        (Request::Sync { path: path() }, "9 '/a"),
        (Request::Ping, "11"),
        (Request::Close, "-11"),
        (
            Request::Auth { kind: 0, scheme: "digest".into(), credentials: "u:p".into() },
            "100 0 'digest 'u:p",
        ),
        (Request::Sasl(Some("t".into())), "102 't"),
        (Request::WhoAmI, "107"),
        (Request::GetEphemerals { prefix: path() }, "103 '/a"),
        (Request::SetWatches(watches()), "101 9L 1 '/d 0 2 '/c '/e"),
        (
            Request::SetWatches2 { watches: watches(), persistent: vec![path()], recursive: vec![] },
            "105 9L 1 '/d 0 2 '/c '/e 1 '/a 0",
        ),
        (Request::AddWatch { path: path(), mode: WatchMode::Recursive }, "106 '/a 1"),
        (Request::CheckWatches { path: path(), kind: WatchType::Any }, "17 '/a 3"),
        (Request::RemoveWatches { path: path(), kind: WatchType::Children }, "18 '/a 1"),
        (
            Request::Reconfig {
                joining: "j".into(), leaving: "l".into(), members: "m".into(), version: -1,
            },
            "16 'j 'l 'm -1L",
        ),
        (Request::Unknown(Opcode(77)), "77"),
    ]
}

/// Returns each kind of response, with the opcodes that it answers and its fields.
#[rustfmt::skip]
fn responses() -> Vec<(Response, &'static [i32], &'static str)> {
    let path = || String::from("/a");
    let names = || vec![String::from("b"), String::from("c")];
    let failed = vec![Err(ErrorCode::RolledBack), Err(ErrorCode::NoNode)];
    vec![
        (Response::Create(path()), &[1], "'/a"),
        (Response::Create2 { path: path(), stat: STAT }, &[15, 19, 21], "'/a STAT"),
        (Response::Delete, &[2], ""),
        (Response::SetData(STAT), &[5], "STAT"),
        (Response::SetAcl(STAT), &[7], "STAT"),
        (Response::Exists(STAT), &[3], "STAT"),
        (Response::GetData { data: None, stat: STAT }, &[4, 16], "-1 STAT"),
        (Response::GetAcl { acl: create(0).acl, stat: STAT }, &[6], "ACL STAT"),
        (Response::GetChildren(names()), &[8], "2 'b 'c"),
        (Response::GetChildren2 { children: names(), stat: STAT }, &[12], "2 'b 'c STAT"),
        (Response::GetAllChildrenNumber(3), &[104], "3"),
        (
            Response::Multi(vec![Ok(Response::Check), Ok(Response::SetData(STAT))]),
            &[14],
            "13 x00 0  5 x00 0 STAT  END",
        ),
        (Response::Multi(failed), &[14, 22], "-1 x00 0 0  -1 x00 -101 -101  END"),
        (Response::Sync(path()), &[9], "'/a"),
        (Response::Ping, &[11], ""),
        (Response::Close, &[-11], ""),
        (Response::Auth, &[100], ""),
        (Response::Sasl(None), &[102], "-1"),
        (Response::WhoAmI(vec![Id::new("ip", "::1")]), &[107], "1 'ip '::1"),
        (Response::GetEphemerals(vec![path()]), &[103], "1 '/a"),
        (Response::SetWatches, &[101, 105], ""),
        (Response::AddWatch(0), &[106], "0"),
        (Response::CheckWatches, &[17], ""),
        (Response::RemoveWatches, &[18], ""),
    ]
}

/// Asserts that `encode` appends exactly one frame with `body`.
#[track_caller]
fn assert_frame(body: &Bytes, encode: impl FnOnce(&mut BytesMut)) {
    let mut out = BytesMut::from(&[0xee][..]);
    encode(&mut out);
    assert_eq!(hex(&out), format!("ee{:08x}{}", body.len(), hex(body)));
}

/// Asserts that `decode` refuses each proper prefix of `body`.
#[track_caller]
fn assert_prefixes_fail<T>(body: &Bytes, decode: impl Fn(Bytes) -> Result<T, DecodeError>) {
    for length in 0..body.len() {
        let is_refused = decode(body.slice(..length)).is_err();
        assert!(is_refused, "{length} bytes of {}", hex(body));
    }
}

fn request(text: &str) -> Result<Request, DecodeError> {
    Request::decode(fields(&format!("1 {text}"))).map(|(_, request)| request)
}

#[test]
fn each_request_has_its_golden_bytes() {
    for (request, text) in requests() {
        let body = fields(&format!("42 {text}"));
        assert_frame(&body, |out| request.encode(Xid(42), out));
        assert_prefixes_fail(&body, Request::decode);
        assert_eq!(Request::decode(body), Ok((Xid(42), request)));
    }
}

#[test]
fn each_reply_has_its_golden_bytes() {
    let check = |xid, opcode: Option<i32>, result, text: &str| {
        let body = fields(&format!("{xid} 9L {text}"));
        let reply = Reply {
            xid: Xid(xid),
            zxid: Zxid(9),
            result,
        };
        let decode = |body| Reply::decode(body, |_| opcode.map(Opcode));
        assert_frame(&body, |out| reply.encode(out));
        assert_prefixes_fail(&body, decode);
        assert_eq!(decode(body), Ok(reply));
    };
    for (response, opcodes, text) in responses() {
        for opcode in opcodes {
            check(
                42,
                Some(*opcode),
                Ok(response.clone()),
                &format!("0 {text}"),
            );
        }
    }
    check(42, Some(4), Err(ErrorCode::NoAuth), "-102");
    let event = WatchedEvent {
        kind: EventType::ChildrenChanged,
        path: "/a".into(),
    };
    check(-1, None, Ok(Response::Event(event)), "0 4 3 '/a");
}

#[test]
fn a_handshake_has_its_golden_bytes_with_and_without_read_only() {
    for (read_only, last) in [(Some(true), "x01"), (Some(false), "x00"), (None, "")] {
        let request = ConnectRequest {
            last_zxid_seen: Zxid(9),
            timeout_ms: 4000,
            session: SessionId(7),
            password: "secret".into(),
            read_only,
        };
        let body = fields(&format!("0 9L 4000 7L 'secret {last}"));
        assert_frame(&body, |out| request.encode(out));
        assert_eq!(ConnectRequest::decode(body), Ok(request));

        let response = ConnectResponse {
            timeout_ms: 4000,
            session: SessionId(7),
            password: "secret".into(),
            read_only,
        };
        let body = fields(&format!("0 4000 7L 'secret {last}"));
        assert_frame(&body, |out| response.encode(out));
        assert_eq!(ConnectResponse::decode(body), Ok(response));
    }
    assert_prefixes_fail(&fields("0 9L 4000 7L 'secret"), ConnectRequest::decode);
}

#[test]
fn the_decoder_is_as_lenient_as_zookeeper() {
    let cases = [
        ("trailing bytes", "2 '/a 4 xffff", "2 '/a 4"),
        ("any byte is true", "4 '/a x02", "4 '/a x01"),
        ("a null vector", "7 '/a -1 4", "7 '/a 0 4"),
        ("a negative count", "7 '/a -7 4", "7 '/a 0 4"),
        // kazoo sends every empty string as null.
        ("a null id", "7 '/a 1 31 'auth -1 4", "7 '/a 1 31 'auth ' 4"),
        ("a null prefix", "103 -1", "103 '"),
        ("invalid UTF-8", "6 2 x2fff", "6 '/\u{fffd}"),
        (
            "the error of a part",
            "14 2 x00 0 '/a 4 9 x01 9",
            "14 2 x00 -1 '/a 4 END",
        ),
        (
            "a watch in a multiRead",
            "22 8 x00 -1 '/a x01 END",
            "22 8 x00 -1 '/a x00 END",
        ),
    ];
    for (name, unusual, usual) in cases {
        assert_eq!(request(unusual), Ok(request(usual).unwrap()), "{name}");
    }
    for lone_check in ["13 '/a 4", "13"] {
        assert_eq!(request(lone_check), Ok(Request::Unknown(Opcode(13))));
    }
    let other_version = ConnectRequest::decode(fields("5 0L 0 0L -1"));
    assert_eq!(other_version, Ok(ConnectRequest::default()));
}

#[test]
fn a_malformed_request_gets_an_error_that_names_the_rule() {
    let cases = [
        ("4 -1 x00", "a path: it must not be null"),
        ("14 2 x00 -1 -1 4 END", "a path: it must not be null"),
        ("22 4 x00 -1 -1 x00 END", "a path: it must not be null"),
        ("5 '/a -2 4", "a buffer: the only negative length is -1"),
        ("106 '/a 2", "WatchMode: the known numbers are 0 1"),
        ("14 7 x00 -1 '/a ACL 4 END", "the opcode of a part"),
        ("14 4 x00 -1 '/a x00 END", "the opcode of a part"),
        ("14 14 x00 -1 2 x00", "the opcode of a part"),
        ("22 3 x00 -1 '/a x00 END", "the opcode of a part"),
        (
            "6 2147483647 x2f",
            "a string needs 2147483647 bytes, 1 are left",
        ),
        // A decoder that reserved room for this count would ask for more than 100 GB.
        ("7 '/a 2147483647", "an int needs 4 bytes, 0 are left"),
    ];
    for (text, expected) in cases {
        let error = request(text).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{text}: {error}");
    }
}

#[test]
fn each_error_that_zookeeper_sends_can_be_decoded() {
    let codes = [
        1, 2, 5, 6, 8, 13, 14, 101, 102, 103, 108, 110, 111, 112, 114, 115,
    ];
    for code in codes.into_iter().chain(118..=125).chain([127]) {
        let reply = Reply::decode(fields(&format!("1 9L -{code}")), |_| Some(Opcode(4)));
        assert_eq!(reply.unwrap().result.unwrap_err() as i32, -code);
    }
}

#[test]
fn a_reply_is_refused_without_a_request_and_with_a_nested_multi() {
    assert!(Reply::decode(fields("1 9L 0"), |_| None).is_err());
    let nested = fields("1 9L 0  14 x00 0 END  END");
    assert!(Reply::decode(nested, |_| Some(Opcode(14))).is_err());
}

#[test]
fn data_shares_the_memory_of_its_frame() {
    let body = fields("1 5 '/a 'value 4");
    let Ok((_, Request::Write(Write::SetData { data, .. }))) = Request::decode(body.clone()) else {
        panic!("a setData");
    };
    assert!(body.as_ptr_range().contains(&data.unwrap().as_ptr()));
}

#[test]
fn a_frame_is_taken_only_when_it_is_whole() {
    let mut input = BytesMut::new();
    let mut frames = Vec::new();
    for (position, byte) in fields("'abc ' 'de").into_iter().enumerate() {
        input.extend_from_slice(&[byte]);
        frames.extend(
            take_frame(&mut input, 3)
                .unwrap()
                .map(|body| (position, body)),
        );
    }
    assert_eq!(
        frames,
        [(6, "abc".into()), (10, "".into()), (16, "de".into())]
    );
}

#[test]
fn a_frame_above_the_limit_is_refused_before_its_body_arrives() {
    let take = |text, limit| take_frame(&mut BytesMut::from(fields(text)), limit);
    let error = take("4", 3).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the length of a frame is 4, the limit is 3"
    );
    assert!(take("-1", usize::MAX).is_err());
}
