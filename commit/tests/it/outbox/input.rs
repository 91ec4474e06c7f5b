//! Limits, and the texts of errors.

use std::time::Duration;

use synod_commit::TokioClock;
use synod_commit::outbox::{
    MemoryOutbox, MessageId, OutboxStore as _, RelayConfig, SendError, StoreError, check_message,
    check_name,
};

#[track_caller]
fn assert_refused<T>(result: Result<T, impl ToString>, part: &str) {
    let text = result.err().expect(part).to_string();
    assert!(text.contains(part) && text.len() < 300, "{text}");
}

#[test]
fn a_message_beyond_a_limit_is_refused_with_the_rule() {
    let (key, value, payload) = ("k".repeat(512), "v".repeat(8191), vec![0; 1 << 20]);
    assert_eq!(check_message(&key, &payload, &[("n", &value)]), Ok(()));
    let with_key = |key: &str| check_message(key, b"", &[]);
    assert_refused(with_key(&(key + "k")), "1 to 512 bytes, not 513");
    assert_refused(with_key(""), "not 0");
    assert_refused(with_key("a\0"), r#""a\0" must not contain a NUL"#);

    let too_large = check_message("a", &[0; (1 << 20) + 1], &[]);
    assert_refused(too_large, "payload, not 1048577");

    let with_header = |name, value: &str| check_message("a", b"", &[(name, value)]);
    assert_refused(with_header("nn", &value), "headers, not 8193");
    assert_refused(with_header("n", "v\r\nx: y"), "control character");
    for name in ["", "a:", "a b", "é"] {
        assert_refused(with_header(name, ""), "visible ASCII");
    }
    assert_eq!(check_name("topic", "neue Aufträge"), Ok(()));
    for name in ["a ", "\u{a0}a", "\u{feff}a", "a\nb"] {
        assert_refused(check_name("topic", name), "invisible");
    }
}

#[test]
fn a_wrong_setting_is_refused_with_its_value() {
    let (config, seconds) = (RelayConfig::builder, Duration::from_secs);
    assert_eq!(config().build(), Ok(RelayConfig::default()));
    for (builder, part) in [
        (config().subscription(""), "subscription"),
        (config().concurrency(0), "concurrency (0)"),
        (config().max_attempts(0), "max_attempts (0)"),
        (config().poll_interval(seconds(0)), "poll_interval (0ns)"),
        (config().send_timeout(Duration::MAX), "and a day"),
        (
            config().claim_ttl(seconds(19)),
            "(19s) must be at least twice send_timeout (10s)",
        ),
        (
            config().backoff(seconds(2), seconds(1)),
            "(2s) must not exceed the longest (1s)",
        ),
    ] {
        assert_refused(builder.build(), part);
    }
}

#[tokio::test]
async fn a_full_store_refuses_messages_and_subscriptions() {
    let outbox = MemoryOutbox::new(TokioClock::new(), 1);
    outbox.add("a", "").unwrap();
    assert_refused(outbox.add("a", ""), "limit of 1 messages");
    for number in (0..64).chain([0]) {
        outbox.subscribe(&number.to_string()).await.unwrap();
    }
    assert!(matches!(
        outbox.subscribe("64").await,
        Err(StoreError::Full(_))
    ));
}

#[test]
fn a_reason_is_one_short_line_with_its_causes() {
    #[derive(Debug, thiserror::Error)]
    #[error("db error")]
    struct Outer(#[source] std::io::Error);

    let error = SendError::from(Outer(std::io::Error::other("bad\n\0\x1b[2Jvalue")));
    assert_eq!(error.to_string(), "db error: bad   [2Jvalue");
    assert_eq!(
        SendError::from("é".repeat(5000)).to_string(),
        "é".repeat(1000)
    );
}

#[test]
fn an_id_has_the_text_of_a_uuid() {
    let id = MessageId(0x0011_2233_0455_0677_0899_0abb_ccdd_eeff);
    assert_eq!(id.to_string(), "00112233-0455-0677-0899-0abbccddeeff");
}
