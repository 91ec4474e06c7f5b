//! The resending, through `Links`: a simulation with planted bugs, the back-off, and refusals.

use std::mem;
use std::time::Duration;

use bytes::Bytes;
use synod_core::machine::{ClusterKey, Rng};
use synod_core::{ClusterId, Instant, NodeId};
use synod_node::datagram::{Links, PlantedBug};
use synod_node::stream::InsecurePlaintext;

use crate::datagram_world::{Checked, Medium, World, forge, simulate};

const SEEDS: u64 = 150;

fn run(seed: u64, bug: Option<PlantedBug>) -> Checked {
    let mut rng = Rng::new(seed);
    simulate(&mut |bound| rng.below(bound), 100, bug)
}

/// Runs `test` on two linked nodes.
fn linked<T>(bug: Option<PlantedBug>, test: impl FnOnce(&mut World<'_>) -> T) -> T {
    let mut rng = Rng::new(1);
    let mut choose = |bound| rng.below(bound);
    let mut world = World::new(&mut choose, [1200; 2], bug);
    world.heal().unwrap();
    world.history.clear();
    test(&mut world)
}

/// Returns the number of datagrams that node 0 has sent since the last call.
fn sent(world: &mut World<'_>) -> usize {
    let history = mem::take(&mut world.history);
    history.iter().filter(|(to, _)| *to == 1).count()
}

#[test]
fn links_keep_their_contract_under_all_faults() {
    for seed in 0..synod_testkit::seeds::count(SEEDS) {
        assert_eq!(run(seed, None), Ok(()), "seed {seed}");
    }
}

#[test]
fn the_simulation_finds_each_planted_bug() {
    for (bug, symptom) in [
        (PlantedBug::SkipChecksum, "without a cause"),
        (PlantedBug::ReuseOffer, "of an earlier link"),
        (PlantedBug::ReuseSecret, "of an earlier link"),
        (PlantedBug::IgnoreOrder, "without a cause"),
        (PlantedBug::SkipUndecodable, "a gap"),
    ] {
        let shows = |seed| run(seed, Some(bug)).is_err_and(|it| it.contains(symptom));
        assert!((0..SEEDS).any(shows), "{bug:?}");
    }
}

#[test]
fn forged_datagrams_cause_no_panic() {
    for seed in 0..synod_testkit::seeds::count(SEEDS) {
        let mut rng = Rng::new(seed);
        forge(&mut |bound| rng.below(bound), 50, &[]);
    }
}

#[test]
fn a_sender_backs_off_while_nothing_arrives() {
    let datagrams = |bug| {
        linked(bug, |world| {
            world.medium.loss = 100;
            world.send(0, Some(1 << 20));
            world.run(4000).unwrap();
            sent(world)
        })
    };
    // The first window has 14 of them.
    assert!(datagrams(None) < 35, "{}", datagrams(None));
    assert!(datagrams(Some(PlantedBug::SkipBackoff)) > 100);
}

#[test]
fn the_headers_of_short_datagrams_count_towards_the_window() {
    let mut choose = |_| 0;
    let mut world = World::new(&mut choose, [225; 2], None);
    world.heal().unwrap();
    world.history.clear();
    world.send(0, Some(1 << 20));
    world.run(1).unwrap();
    let bytes: usize = world.history.iter().map(|(_, it)| it.len()).sum();
    assert!((16_000..17_000).contains(&bytes), "{bytes}");
}

#[test]
fn an_offer_holds_for_ten_seconds() {
    for (delay, links) in [(9_999, 1), (10_000, 0)] {
        let node = |id| Links::new(NodeId(id), ClusterId(1), 1200, InsecurePlaintext);
        let (mut dialler, mut listener) = (node(1), node(2));
        dialler.set_peer(NodeId(2), "b");
        // Only the datagrams that repeat the offer are late, and the dialler does not notice.
        let early = Instant::from_millis(60_000);
        let late = early + Duration::from_millis(delay);
        let mut ups = 0;
        for now in [early, late, late, late, late] {
            dialler.recv::<Bytes>();
            dialler.flush(early, |_, it| listener.deliver(now, "a", &it));
            ups += listener.recv::<Bytes>().len();
            listener.flush(now, |_, it| dialler.deliver(early, "b", &it));
        }
        assert_eq!(ups, links, "after {delay} ms");
    }
}

#[test]
fn a_sender_fills_a_narrow_wire_and_does_not_flood_it() {
    linked(None, |world| {
        world.medium.wire_time = 1;
        // These are 1,000 datagrams, for which the wire needs a second.
        world.send(0, Some(1_103_000));
        world.run(1100).unwrap();
        assert_eq!(world.nodes[1].received, 2);
        let sent = sent(world);
        assert!(sent < 1100, "{sent}");
    });
}

/// Returns the kB that a link carries in a second, from the second to the sixth second.
fn throughput(medium: Medium) -> u64 {
    const MESSAGE: u64 = 20_000;
    let mut rng = Rng::new(1);
    let mut choose = |bound| rng.below(bound);
    let mut world = World::new(&mut choose, [1200; 2], None);
    world.medium = medium;
    world.run(2000).unwrap();
    let (mut queued, mut early) = (0, 0);
    for step in 0..600 {
        while queued < world.nodes[1].received + 40 {
            world.send(0, Some(MESSAGE as usize));
            queued += 1;
        }
        if step == 200 {
            early = world.nodes[1].received;
        }
        world.run(10).unwrap();
        world.history.clear();
    }
    (world.nodes[1].received - early) * MESSAGE / 4000
}

#[test]
fn datagrams_that_are_only_reordered_are_not_taken_for_lost() {
    let distant = |jitter| Medium {
        distance: 35,
        jitter,
        ..Medium::default()
    };
    let [orderly, reordered] = [0, 10].map(|jitter| throughput(distant(jitter)));
    assert!(orderly >= 1700, "{orderly} kB/s");
    assert!(reordered >= orderly * 8 / 10, "{reordered} kB/s");
}

#[test]
fn a_node_that_does_not_read_holds_up_the_sender_and_keeps_its_link() {
    let survives = |bug| {
        linked(bug, |world| {
            world.nodes[1].reads = false;
            world.send(0, Some(1 << 20));
            world.run(15_000).unwrap();
            let sent = sent(world);
            world.heal().unwrap();
            world.ends == 0 && sent < 100
        })
    };
    assert!(survives(None));
    assert!(!survives(Some(PlantedBug::IgnoreCredit)));
}

#[test]
fn an_idle_link_costs_two_datagrams_a_second_and_an_answer_carries_the_ack() {
    linked(None, |world| {
        world.run(10_000).unwrap();
        assert_eq!(sent(world), 20);
        for _ in 0..10 {
            world.send(1, Some(100));
            world.run(6).unwrap();
            world.send(0, Some(100));
            world.run(6).unwrap();
        }
        assert!(sent(world) <= 11);
    });
}

#[test]
fn a_restart_costs_a_few_round_trips_and_silence_ends_a_link() {
    linked(None, |world| {
        for at in [0, 1] {
            world.restart(at);
            world.send(1 - at, Some(1));
            world.run(200).unwrap();
            assert!(world.nodes.iter().all(|it| it.link.is_some()));
        }
        world.medium.loss = 100;
        world.run(5100).unwrap();
        assert!(world.nodes.iter().all(|it| it.link.is_none()));
    });
}

#[test]
fn garbage_gets_no_answer_and_ends_no_link() {
    linked(None, |world| {
        let mut rng = Rng::new(2);
        for len in 0..1000 {
            let noise = (0..len).map(|_| rng.below(256) as u8);
            let garbage = Vec::from_iter([1, 0xb0, 4].into_iter().chain(noise));
            world.post(0, Duration::ZERO, garbage);
        }
        world.run(1).unwrap();
        assert!(sent(world) <= 1);
        world.heal().unwrap();
        assert_eq!(world.ends, 0);
    });
}

/// Lets the first node dial the second as node 2. Returns the refusals, and the ends with a link.
fn meet(mut nodes: [Links; 2]) -> (String, usize) {
    nodes[0].set_peer(NodeId(2), "1");
    let (mut refusals, mut ups) = (String::new(), 0);
    for turn in 0..20 {
        let (now, at) = (Instant::from_millis(turn), turn as usize % 2);
        let [node, other] = nodes.get_disjoint_mut([at, 1 - at]).unwrap();
        ups += node.recv::<Bytes>().len();
        refusals.extend(node.take_refusal().map(|it| format!("{it}\n")));
        node.flush(now, |to, bytes| {
            if to != "elsewhere" {
                other.deliver(now, at, &bytes);
            }
        });
    }
    (refusals, ups)
}

#[test]
fn another_cluster_or_node_is_refused_and_both_ends_say_why() {
    let node = |id, cluster, key: Option<u64>| {
        let mut links = Links::new(NodeId(id), ClusterId(cluster), 128, InsecurePlaintext);
        key.into_iter()
            .for_each(|key| links.enter_cluster(ClusterKey(key)));
        links
    };
    for (other, why) in [
        (node(2, 8, None), "wrong cluster"),
        (node(2, 7, Some(6)), "another cluster of the same id"),
        (node(3, 7, None), "n3"),
    ] {
        let (refusals, links) = meet([node(1, 7, Some(5)), other]);
        assert_eq!(refusals.lines().filter(|it| it.contains(why)).count(), 2);
        assert_eq!(links, 0, "{refusals}");
    }
    for key in [None, Some(5)] {
        let met = meet([node(1, 7, Some(5)), node(2, 7, key)]);
        assert_eq!(met, (String::new(), 2));
    }

    // A new node trusts its own address for a peer more than a member that calls.
    let mut new = node(2, 7, None);
    new.set_peer(NodeId(1), "elsewhere");
    assert_eq!(meet([node(1, 7, Some(5)), new]).1, 0);
}
