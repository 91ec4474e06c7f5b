//! The bytes of messages, records and texts.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use synod_core::{Decode, Encode};
use synod_replicate::Level;
use synod_testkit::cluster::Effect;
use synod_testkit::formats::{assert_damage_is_noticed, hex, unhex};

use super::*;

/// Runs a schedule with every kind of message and record. Returns the cluster, and the context and
/// token of a session.
fn tour() -> (Shop, Seen, Token) {
    let mut shop = Shop::adjusted(4, |config| config.max_bytes(300));
    let [first, _, third, stand_in] = shop.preference("k");
    shop.crash(third);
    let mut request = Request::new("k", create("a"));
    request.session = Some((Level::Causal, Token::default()));
    let (written, token) = shop.request(stand_in, request);
    let written = written.unwrap();
    shop.act(stand_in, "k", create("b")).unwrap_err();
    shop.restart(third);
    shop.run(ROUNDS);
    shop.act(first, "k", delete(&written)).unwrap();
    shop.protocol.adjust = |config| config;
    shop.restart(first);
    shop.create(first, "k", &"v".repeat(9000));
    shop.read(first, "k");
    drop(shop.request(first, Request::keys(0xa9, None)));
    shop.call(first, Command::AcceptLoss);
    shop.settle();
    (shop, written.seen().clone(), token)
}

/// Returns the last value of each kind, by the name in its `Debug` text.
fn kinds<'a, T: std::fmt::Debug>(values: impl Iterator<Item = &'a T>) -> BTreeMap<String, &'a T> {
    let kind = |value: &T| {
        let text = format!("{value:?}").replace(['[', ']'], "");
        // A mark comes before the body that names the message.
        let words = if text.contains("Wrote") { 16 } else { 3 };
        text.split(' ').nth(words).unwrap().to_owned()
    };
    values.map(|value| (kind(value), value)).collect()
}

fn pin<T: Encode + Decode + std::fmt::Debug>(kinds: BTreeMap<String, &T>, page: &mut String) {
    for (kind, value) in kinds {
        let bytes = value.to_bytes();
        let shown = bytes.len().min(128);
        let head = hex(&bytes[..shown]);
        writeln!(page, "{kind}, {} bytes: {head}", bytes.len()).unwrap();
        for position in 0..shown {
            assert_damage_is_noticed(value, |_| position, 0xff);
        }
    }
}

#[test]
fn messages_records_and_texts_keep_their_bytes() {
    let (shop, seen, token) = tour();
    let records = shop.history.iter().flat_map(|(_, _, effect)| match effect {
        Effect::Stored(records) => &records[..],
        _ => &[],
    });
    let mut page = format!("{}\n{seen}\n{token}\n", Record::KIND);
    pin(kinds(records), &mut page);
    pin(kinds(shop.sent.iter().map(|it| &it.message)), &mut page);
    assert_eq!(page, include_str!("formats.txt"), "\n{page}");
}

/// The file has the page of the test above at that release.
#[test]
fn texts_of_the_first_release_are_read_and_its_nodes_get_no_data() {
    let lines = Vec::from_iter(include_str!("formats-d84831b1.txt").lines());
    let decode = |kind: &str| {
        let line = lines
            .iter()
            .find(|line| line.starts_with(&format!("{kind},")));
        Message::decode_all(unhex(line.unwrap().rsplit(' ').next().unwrap()))
    };
    decode("Get").unwrap_err();
    let mut shop = Shop::new(3);
    shop.isolate(2);
    shop.sent.clear();
    shop.connect(1, 2);
    shop.settle();
    let mut envelope = shop.node(1).addressed(2, decode("Begin").unwrap());
    envelope.link = shop.sent[0].link;
    shop.input(1, |machine, now| machine.step(now, envelope));
    shop.settle();
    assert_eq!(shop.local(1, "k"), [""; 0]);
    assert_eq!(shop.status(1).unreachable, [n(2)]);

    let mut request = Request::new("k", write("c", &lines[1].parse().unwrap()));
    request.session = Some((Level::Causal, lines[2].parse().unwrap()));
    shop.request(1, request).0.unwrap();
    shop.read(1, "k");
    shop.request(1, Request::keys(0, None)).0.unwrap();
    shop.run(ROUNDS);

    let sent = shop
        .sent
        .iter()
        .filter(|it| (it.from, it.to) == (n(1), n(2)));
    let kinds = Vec::from_iter(kinds(sent.map(|it| &it.message)).into_keys());
    assert_eq!(kinds, ["Introduction"]);
}

#[test]
fn a_snapshot_has_the_state_of_its_records() {
    let mut shop = tour().0;
    let [first, second] = shop.preference("k");
    shop.split(&[first, second]);
    let seen = shop.read(first, "k").seen().clone();
    shop.write(first, "k", "b", &seen);
    for node in shop.nodes.values() {
        for end in (0..=node.disk.records().len()).rev().take(12) {
            let stored = fold(node.disk.records()[..end].to_vec());
            assert_eq!(fold(Record::records(&stored)), stored);
        }
    }
}
