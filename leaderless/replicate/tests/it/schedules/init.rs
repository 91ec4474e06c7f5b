//! Empty nodes that found a cluster only at the command of an operator.

use synod_testkit::texts::assert_fails;

use super::admission::upgraded;
use super::*;

const LIMIT: Duration = Duration::from_secs(5);

fn waiting(config: Config) -> Config {
    config.wait_for_init(true)
}

fn founded() -> Shop {
    let mut shop = Shop::adjusted(3, waiting);
    shop.call(2, Command::Init(LIMIT));
    shop.create(1, "k", "a");
    shop
}

#[track_caller]
fn assert_all_wait(shop: &mut Shop) {
    shop.run(ROUNDS);
    for id in shop.running() {
        let status = shop.status(id.0);
        assert_eq!((status.list, status.waits_for_init), (0, true));
        assert_eq!(status.unreachable, []);
    }
}

#[test]
fn nodes_without_their_volumes_serve_nothing_and_join_when_one_is_back() {
    let mut shop = founded();
    let disk = shop.node(3).disk.clone();
    (1..=3).for_each(|id| shop.crash(id));
    (1..=3).for_each(|id| shop.start(id, Journal::default()));
    assert_all_wait(&mut shop);
    let weak = Copies::new(3).write(1).read_weakly(1).unwrap();
    for action in [Action::Read, create("b")] {
        for copies in [None, Some(weak.clone()), Some(weak.clone().sloppy())] {
            let mut request = Request::new("k", action.clone());
            request.copies = copies;
            assert_fails(shop.request(1, request).0, "or for `init`");
        }
    }

    shop.start(3, disk);
    shop.run(ROUNDS);
    assert_eq!(texts(&shop.read(1, "k")), ["a"]);
}

#[test]
fn the_command_waits_for_a_founder_until_its_limit_or_a_restart() {
    for (pause, restarts) in [(LIMIT / 2, false), (LIMIT / 2, true), (LIMIT, false)] {
        let mut shop = Shop::adjusted(3, waiting);
        shop.crash(3);
        shop.call(1, Command::Init(LIMIT));
        shop.run(pause);
        assert_eq!(shop.status(1).unreachable, [n(3)]);
        if restarts {
            shop.restart(1);
        }
        shop.restart(3);
        if restarts || pause == LIMIT {
            assert_all_wait(&mut shop);
            shop.call(3, Command::Init(LIMIT));
        }
        shop.create(2, "k", "a");
    }
}

#[test]
fn the_command_founds_no_cluster_beside_one_that_has_data() {
    let mut shop = founded();
    (1..=3).for_each(|id| shop.crash(id));
    (1..=2).for_each(|id| shop.start(id, Journal::default()));
    shop.call(1, Command::Init(ROUNDS));
    shop.run(LIMIT);
    shop.restart(3);
    shop.run(ROUNDS);
    assert_eq!(texts(&shop.read(1, "k")), ["a"]);
}

#[test]
fn a_single_node_waits_although_it_gets_a_request() {
    let mut shop = Shop::with(1, Copies::majority(1).unwrap(), waiting);
    shop.act(1, "k", create("a")).unwrap_err();
    assert_all_wait(&mut shop);
    shop.call(1, Command::Init(LIMIT));
    assert_eq!(texts(&shop.read(1, "k")), [""; 0]);
}

#[test]
fn nodes_with_data_from_before_the_lists_need_no_command() {
    let mut shop = upgraded();
    shop.protocol.adjust = waiting;
    shop.start(1, Journal::default());
    (2..=3).for_each(|id| shop.restart(id));
    shop.run(ROUNDS);
    assert_eq!(shop.status(1).list, 1);
    assert_eq!(texts(&shop.read(1, "k")), ["a"]);
}
