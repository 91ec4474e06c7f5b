//! The bytes of messages and records.

use std::collections::BTreeSet;
use std::fmt::Debug;

use synod_core::{Decode, Encode};
use synod_testkit::formats::{assert_damage_is_noticed, hex, u};

use super::*;

/// The storages of the nodes, which are also the ids of their first starts.
const FIRST: &str = "1ac45030d64fac42";
const SECOND: &str = "5a394637759fde13";
const QUORUMS: &str = "18000000080000000102010101000203080000000102010101000203";
const KEY: &str = "010000006b";
/// The length that a read allows at first.
const SMALL: &str = "0020000000000000";

/// Returns a cluster of two in which node 1 has read, written and read again.
fn exchange() -> Cluster {
    let mut cluster = empty(ReadWriteQuorums::majority([n(1), n(2)]).unwrap());
    cluster.protocol.config.has_markers = false;
    start(&mut cluster, &[1, 2]);
    for command in [read(), write("v"), read()] {
        run(&mut cluster, 1, command).unwrap();
    }
    cluster
}

/// Asserts that `values` have these bytes and no others, and that decoding notices any damage.
fn assert_golden<'a, T>(values: impl Iterator<Item = &'a T>, golden: &[String])
where
    T: Encode + Decode + Debug + PartialEq + 'a,
{
    let mut found = BTreeSet::new();
    for value in values {
        let bytes = value.to_bytes();
        found.insert(hex(&bytes));
        for position in 0..bytes.len() {
            assert_damage_is_noticed(value, |_| position, 0xff);
        }
        assert_eq!(T::decode_all(bytes).as_ref(), Ok(value));
    }
    assert_eq!(found, BTreeSet::from_iter(golden.iter().cloned()));
}

fn id(ticket: u8) -> String {
    format!("{FIRST}{}", u(ticket))
}

fn tag() -> String {
    format!("{}{}", u(1), id(2))
}

#[test]
fn messages_keep_their_bytes() {
    let golden = [
        format!("{FIRST}01{QUORUMS}00"),
        format!("{SECOND}01{QUORUMS}00"),
        format!("{FIRST}01{QUORUMS}01{SECOND}"),
        format!("{SECOND}01{QUORUMS}01{FIRST}"),
        format!("{FIRST}02{}{KEY}{SMALL}", id(1)),
        format!("{SECOND}05{}0000", id(1)),
        format!("{FIRST}03{}{KEY}{}", id(2), u(1)),
        format!("{SECOND}05{}0000", id(2)),
        format!("{FIRST}04{}{KEY}{}0100000076", id(2), tag()),
        format!("{SECOND}05{}01{}0000000000", id(2), tag()),
        format!("{FIRST}02{}{KEY}{SMALL}", id(3)),
        format!("{SECOND}05{}01{}010000007600", id(3), tag()),
    ];
    assert_golden(exchange().sent.iter().map(|sent| &sent.message), &golden);
}

#[test]
fn refusals_keep_their_bytes() {
    let mut cluster = exchange();
    run(&mut cluster, 1, write(vec![0; 8193])).unwrap();
    cluster.protocol.config.limit_bytes = 0;
    start(&mut cluster, &[2]);
    cluster.sent.clear();
    call(&mut cluster, 1, read()).unwrap();
    call(&mut cluster, 1, Command::Write("other".into(), "v".into())).unwrap();
    cluster.hop();
    cluster.pump(2);
    let golden = [
        format!("{SECOND}06{}0120000000000000", id(5)),
        format!("{SECOND}05{}0001", id(6)),
    ];
    let answers = cluster.sent.iter().filter(|sent| sent.from == n(2));
    assert_golden(answers.map(|sent| &sent.message), &golden);
}

#[test]
fn records_keep_their_bytes() {
    let own = format!("01{}{FIRST}{QUORUMS}", u(1));
    let both = format!("02000000{}{FIRST}{}{SECOND}", u(1), u(2));
    let golden = [
        format!("{own}01000000{}{FIRST}{}", u(1), u(1)),
        format!("{own}{both}{}", u(1)),
        format!("{own}{both}{}", u(3)),
        format!("02{KEY}{}0100000076", tag()),
    ];
    assert_golden(exchange().node(1).disk.records().iter(), &golden);
    assert_eq!(Record::KIND, "abd 1");
}

#[test]
fn start_markers_keep_their_bytes() {
    let mut cluster = empty(ReadWriteQuorums::majority([n(1), n(2)]).unwrap());
    start(&mut cluster, &[1, 2]);
    let starts = format!("{}01000000f4cf3814feba42a1", u(1));
    let record = format!("0319000000{starts}0000000000");
    assert_golden(cluster.node(1).disk.records()[1..2].iter(), &[record]);

    let none = u(0);
    let message =
        format!("{FIRST}05{none}{none}01{none}{none}{none}1f000000{FIRST}{starts}00000000");
    let sent = cluster.sent.iter().filter(|sent| sent.from == n(1));
    assert_golden(sent.map(|sent| &sent.message).skip(1).take(1), &[message]);
}

#[test]
fn a_snapshot_has_the_whole_state() {
    let mut cluster = founded(quorums(2, 2));
    run(&mut cluster, 1, write("v")).unwrap();
    let state = stored(&cluster.node(1).disk);
    let mut restored = Stored::default();
    Record::records(&state).for_each(|record| record.apply(&mut restored));
    assert_eq!(restored, state);
}
