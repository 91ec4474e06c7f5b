use super::*;

const LIST: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Returns an import of four bytes.
const fn import(epoch: u64, zxid: u64) -> Import {
    Import {
        epoch,
        zxid,
        length: 4,
        checksum: 7,
    }
}

fn offer(server: u64, import: Option<Import>) -> Entry {
    Entry::Offer((NodeId(server), import), LIST.into())
}

fn chunk(import: Import, offset: u64, text: &'static str) -> Entry {
    Entry::Chunk(import, offset, text.into())
}

/// Applies the entries, each after its encoding and on a restored snapshot. Returns the progress,
/// and the trees that were installed.
fn run(entries: &[Entry]) -> (Progress, Vec<Bytes>) {
    let mut arrival = Arrival::default();
    let mut trees = Vec::new();
    for entry in entries {
        let tree = arrival.apply(Entry::decode_all(entry.to_bytes()).unwrap());
        trees.extend(tree.map(|it| it.collect_bytes().unwrap()));
        let mut snapshot = arrival.snapshot();
        arrival = Arrival::restore(&mut snapshot).unwrap();
        assert!(snapshot.collect_bytes().unwrap().is_empty());
    }
    (arrival.progress, trees)
}

#[test]
fn the_offers_of_all_participants_decide() {
    let long = Some(import(1, 9));
    let later = Some(import(2, 5));
    for (imports, winner, is_complete) in [
        (&[None, None][..], None, false),
        (&[None, None, None], None, true),
        (&[long, later], None, false),
        (&[None, later, None], None, false),
        (&[later, None, long], later, false),
        (&[long, Some(import(1, 8)), long], long, false),
    ] {
        let offers = Vec::from_iter((1..).zip(imports).map(|(id, it)| offer(id, *it)));
        let (progress, _) = run(&offers);
        let found = (progress.winner, progress.is_complete);
        assert_eq!(found, (winner, is_complete), "{imports:?}");
    }
}

#[test]
fn lost_repeated_and_late_entries_install_the_tree_once() {
    let old = import(1, 1);
    let new = import(1, 2);
    let (progress, trees) = run(&[
        offer(1, Some(old)),
        offer(2, Some(new)),
        chunk(new, 0, "xx"),
        offer(3, None),
        chunk(new, 2, "cd"),
        chunk(old, 0, "xx"),
        chunk(new, 0, "ab"),
        chunk(new, 0, "ab"),
        offer(2, Some(new)),
        chunk(new, 2, "cd"),
        Entry::Start,
        offer(3, Some(import(9, 9))),
        chunk(new, 0, "abcd"),
    ]);
    assert_eq!(trees, ["abcd"]);
    assert!(progress.is_complete && progress.winner == Some(new));
}

#[test]
fn the_next_import_wins_when_the_winner_loses_its_disk() {
    let [low, middle, high] = [1, 2, 3].map(|zxid| import(1, zxid));
    let (_, trees) = run(&[
        offer(1, Some(low)),
        offer(2, Some(middle)),
        offer(3, Some(high)),
        chunk(high, 0, "xx"),
        offer(3, None),
        chunk(high, 2, "xx"),
        chunk(middle, 0, "abcd"),
    ]);
    assert_eq!(trees, ["abcd"]);
}

#[test]
fn the_offers_of_an_abandoned_move_decide_nothing() {
    let mut entries = Vec::from_iter((1..=3).map(|id| offer(id, Some(import(1, 1)))));
    entries.extend([Entry::Start, offer(1, Some(import(2, 1)))]);
    assert_eq!(run(&entries).0.winner, None);
}

#[test]
fn a_shorter_list_ends_the_wait_for_a_removed_server() {
    let shorter = Entry::Offer((NodeId(1), None), LIST[..2].into());
    let (progress, _) = run(&[offer(1, None), offer(2, None), shorter]);
    assert!(progress.is_complete);
}

#[test]
fn the_formats_are_pinned() {
    let hex = |bytes: Bytes| String::from_iter(bytes.iter().map(|it| format!("{it:02x}")));
    assert_eq!(hex(Entry::Start.to_bytes()), "ff03");
    let one = import(1, 2);
    let described = "01000000000000000200000000000000040000000000000007000000";
    let server = "0500000000000000";
    let offer = Entry::Offer((NodeId(5), Some(one)), vec![NodeId(5)]);
    let expected = format!("ff01{server}01{described}01000000{server}");
    assert_eq!(hex(offer.to_bytes()), expected);
    let chunk = chunk(one, 0, "a");
    let expected = format!("ff02{described}00000000000000000100000061");
    assert_eq!(hex(chunk.to_bytes()), expected);

    let mut arrival = Arrival::default();
    arrival.apply(offer);
    arrival.apply(chunk);
    let expected =
        format!("024f00000001000000{server}01{described}01{described}01000000000000000061");
    assert_eq!(hex(arrival.snapshot().collect_bytes().unwrap()), expected);
    let earlier = Arrival::restore(&mut Chunks::from(Bytes::from_static(&[1; 9])));
    assert!(earlier.unwrap_err().to_string().contains("version 1"));
}
