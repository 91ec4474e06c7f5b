//! Hints, comparisons and changes of the layout.

use std::num::NonZeroU64;

use bytes::Bytes;
use synod_core::Encode as _;
use synod_quorum::{Quorum, ReadWriteQuorums};
use synod_testkit::texts::assert_fails;

use super::*;

pub(super) fn keys(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|number| format!("key-{number}"))
}

fn assert_only_replicas_have(shop: &Shop, count: usize) {
    for key in keys(count) {
        let replicas: [u64; 3] = shop.preference(&key);
        for id in shop.running() {
            let has_it = !shop.local(id.0, &key).is_empty();
            assert_eq!(has_it, replicas.contains(&id.0), "{key} on {id}");
        }
    }
}

#[test]
fn data_follows_a_node_that_joins_and_one_that_leaves() {
    let mut shop = Shop::new(4);
    keys(40).for_each(|key| drop(shop.create(1, &key, "a")));
    shop.place(1..=5);
    shop.restart(5);
    assert!(keys(40).all(|key| texts(&shop.read(5, &key)) == ["a"]));
    shop.run(ROUNDS);
    assert_only_replicas_have(&shop, 40);
    shop.place(2..=5);
    shop.run(ms(100));
    assert_only_replicas_have(&shop, 40);
    assert_eq!(shop.status(1).handing_over, 0);
}

#[test]
fn no_read_misses_a_key_when_all_of_its_replicas_are_replaced_at_once() {
    let mut shop = Shop::adjusted(3, |config| {
        config.repair_bytes_per_second(NonZeroU64::new(20_000).unwrap())
    });
    keys(20).for_each(|key| drop(shop.create(1, &key, "a")));
    (4..=6).for_each(|id| shop.restart(id));
    shop.settle();
    shop.place(4..=6);
    assert!(keys(20).all(|key| texts(&shop.read(4, &key)) == ["a"]));
}

#[test]
fn a_former_replica_keeps_its_data_until_all_new_ones_have_it_on_disk() {
    let mut shop = Shop::new(4);
    let [first, second, third, fourth] = shop.preference("k");
    shop.create(first, "k", "a");
    shop.stuck.push(n(fourth));
    shop.place([second, third, fourth]);
    shop.run(ROUNDS);
    assert_eq!(shop.local(first, "k"), ["a"]);
    shop.free(fourth);
    shop.settle();
    assert_eq!(shop.local(first, "k"), [""; 0]);
}

#[test]
fn a_node_with_a_lost_disk_does_not_outvote_the_other_copy() {
    let mut shop = Shop::new(3);
    shop.disconnect(1, 3);
    shop.create(1, "k", "a");
    shop.hung.push(n(2));
    shop.start(1, Journal::default());
    let ticket = shop.begin(3, Action::Read);
    shop.run(ms(1500));
    assert_eq!(shop.ending(3, ticket), None);
    shop.hung.clear();
    shop.run(ms(50));
    assert_eq!(texts(&shop.ending(3, ticket).unwrap().0.unwrap()), ["a"]);
}

#[test]
fn a_restarted_node_serves_while_another_stays_down() {
    let mut shop = Shop::new(3);
    shop.create(1, "k", "a");
    shop.crash(2);
    shop.restart(1);
    assert_eq!(texts(&shop.read(1, "k")), ["a"]);
    assert_eq!(shop.status(1).unreachable, [n(2)]);
}

/// scylladb#7886.
#[test]
fn a_node_that_comes_back_catches_up_within_its_budget_and_serves_meanwhile() {
    const BUDGET: u64 = 50_000;
    let mut shop = Shop::adjusted(5, |config| {
        config.repair_bytes_per_second(NonZeroU64::new(BUDGET).unwrap())
    });
    shop.crash(5);
    let value = "v".repeat(2000);
    keys(150).for_each(|key| drop(shop.create(1, &key, &value)));
    shop.restart(5);
    shop.sent.clear();
    shop.run(ms(1000));
    let pages = shop
        .sent
        .iter()
        .filter(|it| it.to == n(5) && is("Page", it));
    let bytes: usize = pages.map(|page| page.message.to_bytes().len()).sum();
    assert!(
        (20_000..BUDGET + 10_000).contains(&(bytes as u64)),
        "{bytes}"
    );
    assert!(shop.status(5).comparisons > 0);
    assert!(keys(150).all(|key| shop.read(5, &key).values().len() == 1));
    shop.run(ROUNDS);
    assert_only_replicas_have(&shop, 150);
}

#[test]
fn hints_are_bounded_and_the_replica_catches_up_without_them() {
    let mut shop = Shop::adjusted(4, |config| config.max_hint_bytes(1000));
    shop.crash(4);
    keys(60).for_each(|key| drop(shop.create(1, &key, "a")));
    for id in 1..=3 {
        let status = shop.status(id);
        assert!((1..=1000).contains(&status.hint_bytes), "{status:?}");
        assert!(status.refused_hints > 0, "{status:?}");
    }
    shop.restart(4);
    shop.run(ROUNDS);
    assert_only_replicas_have(&shop, 60);
}

#[test]
fn the_hints_for_a_replaced_node_go_to_its_successor() {
    let mut shop = Shop::new(4);
    shop.crash(4);
    keys(30).for_each(|key| drop(shop.create(1, &key, "a")));
    shop.place([1, 2, 3, 5]);
    shop.restart(5);
    shop.run(ROUNDS);
    assert_only_replicas_have(&shop, 30);
}

#[test]
fn replicas_that_agree_pull_nothing() {
    let mut shop = Shop::new(5);
    keys(30).for_each(|key| drop(shop.create(1, &key, "a")));
    shop.sent.clear();
    shop.run(ROUNDS);
    assert_eq!(shop.sent.iter().filter(|it| is("Summary", it)).count(), 40);
    assert!(!shop.sent.iter().any(|it| is("Pull", it)));
}

#[test]
fn founders_with_different_layouts_wait_until_they_agree() {
    let mut shop = Shop::unstarted(4, Copies::majority(3).unwrap(), |config| config);
    (2..=4).for_each(|id| shop.restart(id));
    shop.protocol.layout = layout(1..=3);
    shop.restart(1);
    shop.run(ROUNDS);
    assert_eq!(shop.status(2).list, 0);
    assert_eq!(shop.status(1).disagreeing, [2, 3].map(n));
    assert_eq!(shop.status(2).disagreeing, [n(1)]);
    shop.ask(1, 1..=4);
    assert!((1..=4).all(|id| shop.status(id).list == 1 && shop.status(id).disagreeing.is_empty()));
}

#[test]
fn a_lost_disk_and_a_dead_replica_give_an_error_and_not_an_empty_answer() {
    for copies in [Copies::majority(3), Copies::write_all(3)] {
        let mut shop = Shop::with(3, copies.unwrap(), |config| config);
        shop.create(1, "k", "a");
        shop.crash(2);
        shop.crash(3);
        shop.start(1, Journal::default());
        shop.run(ROUNDS);
        assert_eq!(shop.status(1).filling, 256);
        assert_eq!(shop.status(1).awaited, [n(2), n(3)]);
        shop.start(3, Journal::default());
        shop.run(ROUNDS);
        assert!(shop.act(1, "k", Action::Read).is_err());
    }
}

#[test]
fn a_replica_that_takes_over_a_heavier_vote_fills_first() {
    let votes = Quorum::weighted_majority([(n(1), 3), (n(2), 1), (n(3), 1)]).unwrap();
    let copies = Copies::of(&ReadWriteQuorums::from_writes(&votes)).unwrap();
    let mut shop = Shop::with(3, copies, |config| config);
    shop.passes = loses("Put");
    shop.create(1, "k", "a");
    shop.restart(9);
    shop.place([2, 3, 9]);
    assert_eq!(texts(&shop.read(2, "k")), ["a"]);
}

#[test]
fn a_burst_of_large_values_fits_into_the_queues_of_a_transport() {
    let mut shop = Shop::new(3);
    let value = Bytes::from(vec![0; 1 << 20]);
    for action in [Action::Write(value, Seen::default()), Action::Read] {
        shop.held = vec![(n(1), n(2)), (n(1), n(3)), (n(2), n(1)), (n(3), n(1))];
        let request = |key| Command::Request(Request::new(key, action.clone()));
        let tickets = Vec::from_iter(keys(20).map(|key| shop.call(1, request(key))));
        // Let the reads learn their sizes, and the replicas answer.
        if action == Action::Read {
            shop.held.drain(..2);
            shop.settle();
            for answer in std::mem::take(&mut shop.network) {
                shop.deliver(answer);
            }
        }
        shop.settle();
        let queued = shop
            .network
            .iter()
            .filter(|it| it.to == n(2) || it.from == n(2));
        let bytes: usize = queued.map(|it| it.message.to_bytes().len()).sum();
        assert!((1 << 20..=16 << 20).contains(&bytes), "{bytes}");
        shop.held.clear();
        shop.run(ms(100));
        assert!(
            tickets
                .iter()
                .all(|it| shop.ending(1, *it).unwrap().0.is_ok())
        );
    }
}

#[test]
fn a_replica_with_a_hung_disk_limits_its_backlog_and_catches_up_later() {
    let mut shop = Shop::new(3);
    shop.stuck.push(n(3));
    let value = Bytes::from(vec![0; 1 << 20]);
    for key in keys(66) {
        shop.act(1, &key, Action::Write(value.clone(), Seen::default()))
            .unwrap();
    }
    assert_eq!(shop.status(3).keys, 64);
    assert_eq!(shop.status(3).ignored_requests, 2);
    shop.start_unlinked(2, Journal::default());
    shop.connect(2, 3);
    shop.settle();
    assert!(shop.status(2).keys > 0, "it still serves its data");
    shop.crash(2);
    let ticket = shop.call(1, Command::Request(Request::new("key-0", Action::Read)));
    shop.settle();
    shop.free(3);
    shop.run(ROUNDS);
    assert_eq!(shop.status(3).keys, 66);
    assert!(shop.ending(1, ticket).unwrap().0.is_ok());
}

#[test]
fn a_summary_is_split_to_fit_the_transport() {
    let mut shop = Shop::new(3);
    keys(300).for_each(|key| drop(shop.create(1, &key, "a")));
    shop.machine(1).limit_messages(6000);
    shop.sent.clear();
    shop.run(ROUNDS);
    let sent = shop.sent.iter().filter(|it| it.from == n(1));
    assert!(sent.map(|it| it.message.to_bytes().len()).max().unwrap() < 6000);
}

#[test]
fn a_node_that_knows_no_members_yet_does_not_count_for_reads() {
    let mut shop = Shop::new(3);
    shop.disconnect(1, 3);
    shop.create(1, "k", "a");
    shop.crash(2);
    shop.protocol.layout = Layout::new([n(1)]).unwrap();
    shop.start(1, Journal::default());
    assert_fails(shop.act(3, "k", Action::Read), "still filling: n1");
}

#[test]
fn a_new_replica_waits_for_a_former_member_that_dials_again() {
    let mut shop = Shop::with(2, Copies::majority(1).unwrap(), |config| config);
    let [leaving, staying] = shop.preference("k");
    shop.create(leaving, "k", "a");
    shop.disconnect(1, 2);
    shop.place([staying]);
    let ticket = shop.begin(staying, Action::Read);
    shop.run(ms(300));
    shop.connect(1, 2);
    shop.run(ms(50));
    assert_eq!(
        texts(&shop.ending(staying, ticket).unwrap().0.unwrap()),
        ["a"]
    );
}

#[test]
fn large_requests_that_wait_go_before_later_ones() {
    let mut shop = Shop::new(3);
    let action = Action::Write(vec![0; 1 << 20].into(), Seen::default());
    let request = |key: &str| Command::Request(Request::new(key.to_owned(), action.clone()));
    let tickets = Vec::from_iter(keys(16).map(|key| shop.call(1, request(&key))));
    while shop.ending(1, tickets[0]).is_none() {
        assert!(shop.step());
    }
    assert_eq!(shop.node(1).machine.local("key-15").values().len(), 1);
}

#[test]
fn the_confirmation_of_a_disk_that_is_then_lost_completes_no_write() {
    let mut shop = Shop::with(3, Copies::write_all(3).unwrap(), |config| config);
    shop.stuck.push(n(3));
    let ticket = shop.begin(1, create("a"));
    shop.settle();
    assert_eq!(shop.local(2, "k"), ["a"]);

    shop.passes = loses("Put");
    shop.start(2, Journal::default());
    shop.free(3);
    shop.settle();
    assert_eq!(shop.ending(1, ticket), None);
}

#[test]
fn two_processes_under_one_id_are_named_and_a_restart_is_not() {
    let mut shop = Shop::new(3);
    let original = shop.node(3).clone();
    shop.restart(3);
    shop.settle();
    assert_eq!(shop.status(1).duplicates, []);
    shop.nodes.insert(n(3), original);
    shop.reconnect();
    shop.settle();
    assert_eq!(shop.status(1).duplicates, [n(3)]);
}

#[test]
fn a_large_write_that_has_waited_long_fails_for_certain() {
    let mut shop = Shop::new(3);
    shop.stuck = vec![n(1), n(2)];
    let action = Action::Write(vec![0; 1 << 20].into(), Seen::default());
    let request = |key| Command::Request(Request::new(key, action.clone()));
    let last = keys(16)
        .map(|key| shop.call(1, request(key)))
        .last()
        .unwrap();
    shop.run(ms(1020));
    assert_fails(
        shop.ending(1, last).unwrap().0,
        "is 16908288, and the limit is 16777216",
    );
}

#[test]
fn the_removal_of_one_dead_node_lets_all_others_fill() {
    let majority = ReadWriteQuorums::majority((1..=3).map(n)).unwrap();
    for copies in [Copies::majority(3), Copies::of(&majority)] {
        let mut shop = Shop::with(4, copies.unwrap(), |config| config);
        shop.crash(4);
        shop.place(1..=5);
        shop.restart(5);
        shop.run(ROUNDS);
        shop.place([1, 2, 3, 5]);
        shop.run(ROUNDS);
        assert_eq!([1, 2, 3, 5].map(|id| shop.status(id).filling), [0; 4]);
    }
}
