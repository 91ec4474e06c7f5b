//! The bytes that all logs have in common. The module `golden` of each has its own parts.

use synod_core::replicated_log::Restored;
use synod_core::replication::IdentitySource;
use synod_core::{Decode, Encode, Instant};
use synod_testkit::cluster::{i, n};
use synod_testkit::formats::{self, assert_golden, bytes_of};

use super::super::golden::{FORWARD_TAG, MEMBERSHIP, PROTOCOL, STATE};
use super::rig::{led, message_of};
use super::subject::{Body, Config, Log, Membership};

#[test]
fn later_messages_have_the_form_of_forwarded_proposals() {
    let (said, bytes) = formats::introduction();
    let bytes = format!("{FORWARD_TAG} {bytes}");
    assert_golden(&Body::introduction(&said), &bytes);

    let report = Body::applied_report(i(9));
    let bytes = format!("{FORWARD_TAG} #9 fdffffffffffffff 00000000");
    assert_golden(&report, &bytes);
    assert_eq!(report.to_applied_report(), Some(i(9)));
    assert_eq!(report.since_protocol(), 3);
}

#[test]
fn later_messages_show_their_own_names() {
    let cluster = led(3);
    let (said, _) = formats::introduction();
    for (body, name) in [
        (Body::introduction(&said), "Introduction {"),
        (Body::applied_report(i(9)), "Applied(i9)"),
    ] {
        let text = format!("{:?}", message_of(&cluster, 1, body));
        assert!(text.starts_with(name), "{text}");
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
        .identities(IdentitySource::Seed);
    let founder = Log::new(config.build().unwrap(), Restored::default(), Instant::START).unwrap();
    let fields = format!("{STATE} {MEMBERSHIP}");
    formats::assert_state(founder, PROTOCOL, &fields, |disk| {
        Log::new(Config::builder(n(1)).build().unwrap(), disk, Instant::START)
    });
}
