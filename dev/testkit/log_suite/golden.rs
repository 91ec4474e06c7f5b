//! The bytes that all logs have in common. The module `golden` of each has its own parts.

use std::mem::discriminant;

use serde::Deserialize as _;
use serde::de::value::{MapAccessDeserializer, MapDeserializer};
use serde_json::Value;
use synod_core::replicated_log::Restored;
use synod_core::replication::IdentitySource;
use synod_core::{Decode, Instant};
use synod_testkit::cluster::{i, n};
use synod_testkit::formats::{self, assert_golden, assert_table, bytes_of};

use super::super::golden::{
    BODIES, FORWARD_TAG, MEMBERSHIP, PROTOCOL, SERDE_BODIES, SERDE_MESSAGE, STATE,
};
use super::rig::{led, message_of};
use super::subject::{Config, Content, Log, Membership, Message};

#[test]
fn later_messages_have_the_form_of_forwarded_proposals() {
    let (said, bytes) = formats::introduction();
    let bytes = format!("{FORWARD_TAG} {bytes}");
    assert_golden(&Content::introduction(&said), &bytes);

    let report = Content::applied_report(i(9));
    let bytes = format!("{FORWARD_TAG} #9 fdffffffffffffff 00000000");
    assert_golden(&report, &bytes);
    assert_eq!(report.to_applied_report(), Some(i(9)));
}

#[test]
fn later_messages_show_their_own_names() {
    let cluster = led(3);
    let (said, _) = formats::introduction();
    for (body, name) in [
        (Content::introduction(&said), "Introduction {"),
        (Content::applied_report(i(9)), "Applied(i9)"),
    ] {
        let text = format!("{:?}", message_of(&cluster, 1, body));
        assert!(text.starts_with(name), "{text}");
    }
}

/// A transport on serde is upgraded node by node, too. Its format may name the variants and fields,
/// or number them by their order.
#[test]
fn messages_keep_their_form_for_serde() {
    let message: Message = serde_json::from_str(SERDE_MESSAGE).unwrap();
    assert_eq!(serde_json::to_string(&message).unwrap(), SERDE_MESSAGE);

    let table = SERDE_BODIES.trim().replace("\n    ", "");
    let variants = table.lines().count().try_into().unwrap();
    let mut bodies = assert_table::<Content>(BODIES, variants);
    bodies.dedup_by_key(|(body, _)| discriminant(body));

    for ((body, _), row) in bodies.into_iter().zip(table.lines()) {
        let (number, json) = row.split_once(' ').unwrap();
        assert_eq!(serde_json::to_string(&body).unwrap(), json);
        assert_eq!(serde_json::from_str::<Content>(json).unwrap(), body);

        let fields = match serde_json::from_str(json).unwrap() {
            Value::Object(variant) => variant.into_values().next().unwrap(),
            _ => Value::Null,
        };
        let numbered = [(number.parse::<u32>().unwrap(), fields)];
        let numbered = MapAccessDeserializer::new(MapDeserializer::new(numbered.into_iter()));
        assert_eq!(Content::deserialize(numbered).unwrap(), body, "{row}");
    }
}

#[test]
fn state_and_membership_have_their_golden_bytes() {
    let membership = Membership::decode_all(bytes_of(MEMBERSHIP)).unwrap();
    assert_eq!(membership.voters(), [n(1), n(2), n(3)]);
    assert_eq!(membership.learners(), [n(4)]);
    assert_golden(&membership, MEMBERSHIP);

    let config = Config::builder(n(1))
        .voters([n(1), n(2), n(3)])
        .learners([n(4)])
        .seed(42)
        .allow_partial_founding(true)
        .identities(IdentitySource::Seed);
    let founder = Log::new(config.build().unwrap(), Restored::default(), Instant::START).unwrap();
    let fields = format!("{STATE} {MEMBERSHIP}");
    formats::assert_state(founder, PROTOCOL, &fields, |disk| {
        Log::new(Config::builder(n(1)).build().unwrap(), disk, Instant::START)
    });
}
