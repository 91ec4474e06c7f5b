//! Nodes that are not listed, namesakes, nodes without a stored list, and lost partitions.

use synod_testkit::texts::assert_fails;

use super::moving::keys;
use super::*;

/// Returns three nodes as a release without lists has left them, with a value of "k".
pub(super) fn upgraded() -> Shop {
    let mut shop = Shop::new(3);
    shop.create(1, "k", "a");
    shop.run(ROUNDS);
    (1..=3).for_each(|id| shop.crash(id));
    for id in 1..=3 {
        shop.node_mut(id).disk = without_lists(&shop.node(id).disk);
    }
    shop
}

/// Returns a disk without the kinds of records that came with the lists.
fn without_lists(disk: &Journal<Record>) -> Journal<Record> {
    let mut older = Journal::default();
    for record in disk.records().iter().filter(|it| it.to_bytes()[0] < 16) {
        synod_sim::Disk::apply(&mut older, record.clone()).unwrap();
    }
    older
}

#[test]
fn a_node_that_no_member_lists_gets_nothing_until_one_does() {
    let mut shop = Shop::new(3);
    keys(10).for_each(|key| drop(shop.create(1, &key, "a")));
    shop.protocol.layout = layout(1..=4);
    shop.sent.clear();
    shop.restart(4);
    shop.call(4, Command::Place(layout(2..=4)));
    shop.run(ROUNDS);
    let mut write = Request::new("k", create("b"));
    write.copies = Some(Copies::new(3).write(1).read_weakly(1).unwrap());
    shop.request(4, write).0.unwrap_err();
    assert_fails(
        shop.act(4, "key-1", Action::Read),
        "does not list this node",
    );
    let mut received = shop.sent.iter().filter(|it| it.to == n(4));
    assert!(received.all(|it| is("Introduction", it)));
    assert!(!shop.status(4).is_listed);

    shop.ask(1, 1..=4);
    assert_eq!(texts(&shop.read(4, "key-1")), ["a"]);
    assert_eq!(shop.status(4).layout, Some(layout(1..=4)));
}

#[test]
fn a_namesake_at_the_address_of_a_member_exchanges_no_data() {
    // The second founding of these nodes has other random numbers.
    let mut staging = Shop::new(3);
    (1..=3).for_each(|id| staging.start_unlinked(id, Journal::default()));
    staging.reconnect();
    staging.create(3, "sample", "test");
    // A client has carried a context from one cluster to the other.
    let carried = Shop::new(3).create(1, "customer", "real");
    staging.act(3, "customer", delete(&carried)).unwrap();
    for disk in [&staging.node(3).disk, &without_lists(&staging.node(3).disk)] {
        let mut shop = Shop::new(3);
        assert_eq!(shop.create(1, "customer", "real").seen(), carried.seen());
        shop.create(1, "plain", "real");
        shop.start(3, disk.clone());
        shop.run(ROUNDS);
        assert_eq!(shop.local(3, "plain"), [""; 0]);
        assert_eq!(texts(&shop.read(1, "customer")), ["real"]);
        assert_eq!(texts(&shop.read(1, "sample")), [""; 0]);
        assert_eq!(shop.status(3).strangers, [n(1), n(2)]);
        assert_eq!(
            (shop.status(1).unreachable, shop.status(1).filling),
            (vec![n(3)], 0)
        );
    }
}

#[test]
fn a_backup_from_before_the_lists_rejoins_and_fetches_what_it_lacks() {
    let mut shop = upgraded();
    let backup = shop.node(3).disk.clone();
    (1..=3).for_each(|id| shop.restart(id));
    shop.settle();
    let seen = shop.read(1, "k").seen().clone();
    shop.write(1, "k", "b", &seen);
    // The peers forget the starts that the backup knows.
    for _ in 0..64 {
        for id in 1..=2 {
            let disk = shop.node(id).disk.clone();
            shop.start_unlinked(id, disk);
            shop.pump(id);
            shop.sync(id);
        }
    }
    shop.start(3, backup);
    shop.reconnect();
    shop.run(ms(100));
    let status = shop.status(3);
    assert_eq!(
        (status.list, status.filling, status.strangers),
        (1, 0, vec![])
    );
    assert_eq!(shop.local(3, "k"), ["b"]);
}

#[test]
fn a_backup_from_before_the_lists_stands_only_for_the_partitions_that_it_had() {
    let mut shop = Shop::with(3, Copies::majority(1).unwrap(), |config| config);
    let [leaving, heir, third] = shop.preference("k");
    let is_own = |key: &String| shop.preference(key) == [heir];
    let own = keys(100).find(is_own).unwrap();
    shop.create(1, "k", "a");
    shop.create(1, &own, "b");
    let backup = without_lists(&shop.node(heir).disk);
    shop.restart(heir);
    shop.place([heir, third]);
    shop.run(ROUNDS);
    shop.crash(leaving);
    shop.start(heir, backup);
    shop.run(ROUNDS);
    assert_eq!(texts(&shop.read(third, &own)), ["b"]);
    assert_eq!(shop.act(third, "k", Action::Read), Err(Error::Lost));
}

#[test]
fn a_hint_in_a_backup_from_before_the_lists_does_not_stand_for_its_partition() {
    let mut shop = Shop::with(3, Copies::majority(1).unwrap().sloppy(), |config| config);
    let [leaving, heir, third] = shop.preference("k");
    shop.create(1, "k", "a");
    shop.crash(leaving);
    shop.create(heir, "k", "hint");
    assert_eq!(shop.local(heir, "k"), ["hint"]);
    let backup = without_lists(&shop.node(heir).disk);
    shop.restart(leaving);
    shop.place([heir, third]);
    shop.run(ROUNDS);
    shop.crash(leaving);
    shop.start(heir, backup);
    shop.run(ROUNDS);
    assert_eq!(shop.act(third, "k", Action::Read), Err(Error::Lost));
}

#[test]
fn a_founding_that_is_interrupted_at_any_point_ends_in_one_cluster() {
    for (hops, is_emptied) in (1..9).flat_map(|hops| [(hops, false), (hops, true)]) {
        let mut shop = Shop::unstarted(3, Copies::majority(3).unwrap(), |config| config);
        (1..=3).for_each(|id| shop.restart(id));
        (0..hops).for_each(|_| _ = shop.hop());
        shop.crash(1 + hops % 3);
        if is_emptied {
            shop.node_mut(1 + hops % 3).disk = Journal::default();
        }
        shop.restart(1 + hops % 3);
        shop.run(ms(4000));
        for status in [1, 2, 3].map(|id| shop.status(id)) {
            assert_eq!((status.list, status.filling), (1, 0), "{hops}: {status:?}");
            assert_eq!(status.unreachable, [], "{hops}");
        }
    }
}

#[test]
fn a_member_that_is_down_since_before_the_upgrade_holds_up_changes_and_no_requests() {
    let mut shop = upgraded();
    (1..=2).for_each(|id| shop.restart(id));
    shop.run(ROUNDS);
    shop.restart(4);
    shop.ask(1, [1, 2, 4]);
    let status = shop.status(1);
    assert_eq!((status.list, status.is_asking), (0, true));
    assert_eq!(status.unreachable, [n(3)]);
    assert_eq!(texts(&shop.read(1, "k")), ["a"]);
    shop.start(3, Journal::default());
    shop.run(ROUNDS);
    assert_eq!(shop.status(1).layout, Some(layout([1, 2, 4])));
    assert_eq!(shop.local(4, "k"), ["a"]);
}

#[test]
fn keys_whose_replicas_are_all_lost_fail_until_a_disk_returns_or_the_loss_is_accepted() {
    let mut shop = Shop::new(5);
    let [first, second, third, fourth, _] = shop.preference("k");
    let lost = [first, second, third];
    let is_kept = |key: &String| !shop.preference::<3>(key).contains(&first);
    let kept = keys(100).find(is_kept).unwrap();
    shop.create(1, "k", "a");
    shop.create(1, &kept, "b");
    let disk = shop.node(first).disk.clone();
    lost.iter().for_each(|id| shop.crash(*id));
    // They meet each other long before the others.
    (lost.iter()).for_each(|id| shop.start_unlinked(*id, Journal::default()));
    for (a, b) in [(first, second), (first, third), (second, third)] {
        shop.connect(a, b);
    }
    shop.act(first, "k", Action::Read).unwrap_err();
    shop.reconnect();
    shop.run(ROUNDS);
    for id in [first, fourth] {
        assert_fails(shop.act(id, "k", Action::Read), "`accept_loss`");
        assert_eq!(shop.act(id, "k", create("c")), Err(Error::Lost));
        assert_eq!(texts(&shop.read(id, &kept)), ["b"]);
        assert!(shop.status(id).lost > 0);
        assert_eq!(shop.status(id).awaited, []);
    }

    let mut mounted = Shop(shop.0.clone());
    mounted.start(first, disk);
    mounted.settle();
    assert_eq!(texts(&mounted.read(second, "k")), ["a"]);

    shop.call(fourth, Command::AcceptLoss);
    shop.settle();
    assert_eq!(texts(&shop.read(first, "k")), [""; 0]);
    lost.iter().for_each(|id| shop.crash(*id));
    (lost.iter()).for_each(|id| shop.start(*id, Journal::default()));
    shop.settle();
    assert_eq!(shop.act(fourth, "k", Action::Read), Err(Error::Lost));
}

#[test]
fn two_lost_disks_and_a_restore_of_all_nodes_need_no_operator() {
    let mut shop = Shop::new(5);
    let [first, second] = shop.preference("k");
    shop.create(1, "k", "a");
    let backups = Vec::from_iter((1..=5).map(|id| shop.node(id).disk.clone()));
    shop.crash(second);
    shop.start(first, Journal::default());
    shop.start(second, Journal::default());
    shop.run(ROUNDS);
    assert_eq!(texts(&shop.read(first, "k")), ["a"]);

    (1..=5)
        .zip(backups)
        .for_each(|(id, disk)| shop.start(id, disk));
    shop.run(ROUNDS);
    assert_eq!(texts(&shop.read(first, "k")), ["a"]);
}
