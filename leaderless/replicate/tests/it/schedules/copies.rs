//! Changes of N: the cluster gets the N to which its members are set, by whatever way.

use synod_replicate::ChangeError;

use super::moving::keys;
use super::*;

fn majority(copies: usize) -> Copies {
    Copies::majority(copies).unwrap()
}

/// Returns a cluster with a value of "k".
fn cluster(size: u64, copies: usize) -> Shop {
    let mut shop = Shop::with(size, majority(copies), |config| config);
    shop.create(1, "k", "a");
    shop
}

fn restart_with(shop: &mut Shop, copies: usize, nodes: impl IntoIterator<Item = u64>) {
    shop.protocol.copies = majority(copies);
    for id in nodes {
        shop.restart(id);
        shop.settle();
    }
}

#[track_caller]
fn assert_ends_with(shop: &mut Shop, copies: usize, members: &[u64]) {
    shop.run(ROUNDS);
    for id in members {
        let status = shop.status(*id);
        assert_eq!(status.layout, Some(layout(members.iter().copied())));
        assert_eq!((status.copies, status.moving_from), (copies, None));
    }
    let holders = members.iter().filter(|id| shop.local(**id, "k") == ["a"]);
    assert_eq!(holders.count(), copies);
}

#[test]
fn no_read_misses_a_write_during_a_rolling_restart_with_another_n() {
    for (before, after) in [(1, 3), (3, 1), (3, 2)] {
        let mut shop = Shop::with(4, Copies::majority(before).unwrap(), |config| config);
        let mut written = Vec::from_iter(keys(8));
        for key in &written {
            shop.create(1, key, "a");
        }
        shop.protocol.copies = Copies::majority(after).unwrap();
        for id in 1..=4 {
            shop.crash(id);
            shop.restart(id);
            // Node 1 has the new N from the first restart on, and node 4 only after the last.
            for via in [1, 4] {
                let key = format!("after {id} via {via}");
                shop.create(via, &key, "a");
                assert_eq!(texts(&shop.read(5 - via, &key)), ["a"]);
                written.push(key);
            }
        }
        shop.run(ROUNDS);
        let partitions = (1..=4).map(|id| shop.status(id).partitions);
        assert_eq!(partitions.sum::<usize>(), 256 * after);
        for key in &written {
            assert_eq!(texts(&shop.read(2, key)), ["a"], "{key}");
        }
    }
}

#[test]
fn a_single_node_that_is_set_to_three_copies_gets_them_with_its_third_member() {
    let mut shop = cluster(1, 1);
    restart_with(&mut shop, 3, [1, 1]);
    assert_ends_with(&mut shop, 1, &[1]);
    shop.protocol.layout = layout(1..=3);
    restart_with(&mut shop, 3, [2, 3]);
    shop.ask(1, 1..=2);
    assert_ends_with(&mut shop, 1, &[1, 2]);
    shop.ask(1, 1..=3);
    assert_ends_with(&mut shop, 3, &[1, 2, 3]);
}

#[test]
fn members_that_have_joined_with_another_n_get_it_when_the_former_ones_have_left() {
    let mut shop = cluster(1, 1);
    shop.protocol.layout = layout(1..=4);
    restart_with(&mut shop, 3, 2..=4);
    shop.ask(1, 2..=4);
    assert_ends_with(&mut shop, 3, &[2, 3, 4]);
}

#[test]
fn nodes_that_get_another_n_together_with_empty_disks_change_to_it() {
    let mut shop = cluster(3, 2);
    shop.protocol.copies = majority(3);
    for id in 1..=3 {
        shop.start(id, Journal::default());
        shop.run(ROUNDS);
    }
    assert_ends_with(&mut shop, 3, &[1, 2, 3]);
}

#[test]
fn a_node_that_has_missed_a_change_of_the_members_keeps_its_n_and_undoes_nothing() {
    for has_ended in [false, true] {
        let mut shop = cluster(3, 2);
        restart_with(&mut shop, 3, [1, 2, 4]);
        shop.crash(3);
        if !has_ended {
            shop.stuck.push(n(4));
        }
        shop.ask(1, 1..=4);
        shop.run(ROUNDS);
        restart_with(&mut shop, 3, [3]);
        shop.free(4);
        assert_ends_with(&mut shop, 3, &[1, 2, 3, 4]);
    }
}

#[test]
fn a_change_of_the_members_that_has_waited_does_not_bring_back_the_former_n() {
    let mut shop = cluster(3, 1);
    restart_with(&mut shop, 3, [1]);
    shop.ask(1, 1..=4);
    restart_with(&mut shop, 3, [2, 3]);
    shop.run(ROUNDS);
    // The new node has the former setting, so only the list can supply N.
    restart_with(&mut shop, 1, [4]);
    assert_ends_with(&mut shop, 3, &[1, 2, 3, 4]);
}

#[test]
fn one_node_with_another_n_changes_nothing_and_names_the_others() {
    let mut shop = cluster(3, 3);
    restart_with(&mut shop, 1, [2]);
    assert_ends_with(&mut shop, 3, &[1, 2, 3]);
    let status = shop.status(2);
    assert_eq!((status.list, status.awaited), (1, vec![n(1), n(3)]));
}

#[test]
fn a_change_of_n_that_is_under_way_is_taken_back() {
    let mut shop = cluster(3, 1);
    shop.passes = loses("Page");
    restart_with(&mut shop, 3, 1..=3);
    shop.run(ROUNDS);
    let status = shop.status(1);
    assert!(status.copies == 3 && status.moving_from.is_some());
    restart_with(&mut shop, 1, 1..=3);
    shop.heal();
    assert_ends_with(&mut shop, 1, &[1, 2, 3]);
}

#[test]
fn a_list_that_was_too_short_holds_after_a_restart_with_a_lower_n() {
    let mut shop = cluster(3, 3);
    shop.crash(3);
    shop.protocol.layout = layout(1..=2);
    restart_with(&mut shop, 3, [1, 2]);
    let (copies, members) = (3, 2);
    let too_few = ChangeError::TooFew { copies, members };
    assert_eq!(shop.status(1).refusal, Some(too_few));
    restart_with(&mut shop, 2, [1]);
    assert!(shop.status(1).is_asking && shop.status(1).awaited.contains(&n(2)));
    restart_with(&mut shop, 2, [2]);
    shop.run(ROUNDS);
    assert_ends_with(&mut shop, 2, &[1, 2]);
}

#[test]
fn only_the_n_of_a_node_is_withheld_from_peers_of_0_2() {
    let mut shop = cluster(3, 3);
    shop.sent.clear();
    restart_with(&mut shop, 2, [1]);
    let (told, others): (Vec<_>, Vec<_>) = shop.sent.iter().partition(|it| is("Copies", it));
    assert!(others.iter().all(|it| it.message.since_protocol() <= 7));
    let forms = told.iter().map(|it| &it.message);
    let forms = Vec::from_iter(forms.map(|it| (it.since_protocol(), it.to_bytes().to_vec())));
    assert_eq!(forms, [(8, vec![31, 2]), (8, vec![31, 2])]);
}
