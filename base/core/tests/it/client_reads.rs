//! Reads of the client, its configuration, and the conversion of calls by a node.

use core::time::Duration;

use bytes::Bytes;
use synod_core::client::ClientConfigError::{NoNodes, Twice, Zero};
use synod_core::client::{ClientAnswer, ClientCall, ClientError};
use synod_core::session::SessionCommand;
use synod_core::{Client, ClientConfig, LogIndex, ReadLevel, Refusal, SessionToken};

use crate::client::{A, B, C, at, client, failed, reply, sent, succeeded, with_session};

#[test]
fn session_reads_see_what_the_client_has_seen() {
    let mut client = with_session();
    let level = ReadLevel::Session(SessionToken::default());
    let id = client.read(at(3), "get".into(), level, at(5000)).unwrap();
    let (to, get) = sent(&mut client);
    let ClientCall::Read { level, .. } = get.call else {
        panic!("{get:?}");
    };
    assert_eq!(level, ReadLevel::Session(SessionToken(LogIndex(11))));
    let answer = ClientAnswer::Read {
        index: LogIndex(20),
        response: "value".into(),
    };
    client.answer(at(4), to, reply(&get, answer));
    let index = LogIndex(20);
    assert_eq!(client.poll(), succeeded(id, "value", index));
    assert_eq!(client.token(), SessionToken(index));
}

#[test]
fn an_unanswered_read_times_out() {
    let mut client = client();
    let level = ReadLevel::Linearizable;
    let id = client.read(at(0), "get".into(), level, at(10)).unwrap();
    sent(&mut client);
    client.tick(at(10));
    assert_eq!(client.poll(), failed(id, ClientError::TimedOut));
}

#[test]
fn a_retried_stale_read_goes_to_another_node() {
    let mut client = client();
    client
        .read(at(0), "get".into(), ReadLevel::Stale, at(9000))
        .unwrap();
    let mut asked = Vec::new();
    for _ in 0..3 {
        let (to, _) = sent(&mut client);
        asked.push(to);
        client.unreachable(at(1), to);
    }
    asked.sort_unstable();
    assert_eq!(asked, [A, B, C]);
}

#[test]
fn an_invalid_configuration_is_refused() {
    let broken = |change: fn(&mut ClientConfig)| {
        let mut config = ClientConfig::new(vec![A, B], 1);
        change(&mut config);
        Client::new(config).unwrap_err()
    };
    assert_eq!(broken(|c| c.nodes.clear()), NoNodes);
    assert_eq!(broken(|c| c.nodes.push(A)), Twice(A));
    assert_eq!(broken(|c| c.in_flight = 0), Zero("in_flight"));
    assert_eq!(broken(|c| c.capacity = 0), Zero("capacity"));
    let backoff = broken(|c| c.backoff_min = Duration::from_secs(9));
    let text = backoff.to_string();
    assert_eq!(
        text,
        "backoff_min (9s) must not be greater than backoff_max (1s)"
    );
}

#[test]
fn calls_and_refusals_are_converted() {
    let open = ClientCall::Open { nonce: 4 };
    let expected = SessionCommand::Open { nonce: 4, time: 99 };
    assert_eq!(open.into_command(99), Some(expected));
    let query = Bytes::new();
    let level = ReadLevel::Stale;
    assert_eq!(ClientCall::Read { query, level }.into_command(99), None);
    assert_eq!(
        ClientAnswer::from(Refusal::NoLeader),
        ClientAnswer::NotLeader
    );
    let busy = Refusal::Busy {
        what: "x",
        limit: 1,
    };
    assert_eq!(ClientAnswer::from(busy), ClientAnswer::Busy);
    let late = ClientAnswer::from(Refusal::TimedOut);
    assert_eq!(
        late,
        ClientAnswer::Unknown,
        "it may have happened where it was sent on to"
    );
    let long = ClientAnswer::from(Refusal::TooLarge { len: 9, limit: 8 });
    let text = "the command has 9 bytes, the limit is 8".into();
    assert_eq!(long, ClientAnswer::Refused(text));
}

#[test]
fn a_hung_leader_is_skipped_while_others_still_name_it() {
    let mut client = with_session().skip_silent_nodes(Duration::from_millis(500));
    client
        .read(at(3), "get".into(), ReadLevel::Linearizable, at(9000))
        .unwrap();
    let (hung, _) = sent(&mut client);
    client.tick(at(1003));
    for now in [1502, 1503] {
        let (to, request) = sent(&mut client);
        assert_ne!(to, hung);
        let mut hint = reply(&request, ClientAnswer::NotLeader);
        hint.leader = Some(hung);
        client.answer(at(now), to, hint);
    }
    assert_eq!(sent(&mut client).0, hung);
}
