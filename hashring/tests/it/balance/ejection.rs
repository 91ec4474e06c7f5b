//! The ejection of nodes that fail.

use super::*;

fn fail(pool: &mut Pool, now: Duration, node: u64, times: u32) {
    (0..times).for_each(|_| send(pool, now, node, Outcome::Failure));
}

/// Returns the times at which node 1 of a pool of four returns after an ejection at each of these
/// seconds.
fn back_after(config: ConfigBuilder, ejected_at: &[u64]) -> Vec<u64> {
    let mut pool = pool_with(config, &[1; 4]);
    let back = |at: &u64| {
        fail(&mut pool, secs(*at), 1, 5);
        let mut later = *at..;
        later
            .find(|now| candidates(&mut pool, secs(*now)).contains(&1))
            .unwrap()
    };
    ejected_at.iter().map(back).collect()
}

#[test]
fn five_consecutive_failures_eject_a_node() {
    let mut pool = pool(&[1; 4]);
    fail(&mut pool, secs(1), 2, 4);
    send(&mut pool, secs(1), 2, Outcome::Success);
    fail(&mut pool, secs(1), 2, 4);
    send(&mut pool, secs(1), 2, Outcome::Dropped);
    assert_eq!(candidates(&mut pool, secs(1)), [1, 2, 3, 4]);
    fail(&mut pool, secs(1), 2, 1);
    assert_eq!(candidates(&mut pool, secs(1)), [1, 3, 4]);
    let back = secs(31);
    assert_eq!(
        candidates(&mut pool, back - Duration::from_nanos(1)),
        [1, 3, 4]
    );
    assert_eq!(candidates(&mut pool, back), [1, 2, 3, 4]);
    fail(&mut pool, back, 2, 4);
    assert_eq!(
        candidates(&mut pool, back),
        [1, 2, 3, 4],
        "the node is healthy again"
    );
}

#[test]
fn only_time_ends_an_ejection() {
    let mut pool = pool(&[1; 4]);
    fail(&mut pool, secs(1), 2, 5);
    pool.up(secs(2), NodeId(2));
    assert_eq!(candidates(&mut pool, secs(2)), [1, 3, 4]);
    // The exception is a node that was down and is up again.
    pool.down(NodeId(2));
    pool.up(secs(2), NodeId(2));
    assert_eq!(candidates(&mut pool, secs(2)), [1, 2, 3, 4]);
}

#[test]
fn ejections_become_longer_and_recover() {
    // 30, 60 and 90 s. Then the node is healthy for 25 s, or two intervals, which gives 4 - 2 times
    // 30 s.
    let back = back_after(Config::builder(), &[0, 30, 90, 205]);
    assert_eq!(back, [30, 90, 180, 265]);
    let config = Config::builder().longest_ejection(secs(45));
    assert_eq!(back_after(config, &[0, 30, 75]), [30, 75, 120]);
}

#[test]
fn the_number_of_ejected_nodes_is_limited() {
    // The limit is 10 %, rounded up.
    for (nodes, most) in [(1, 1), (10, 1), (11, 2), (20, 2), (21, 3)] {
        let mut pool = pool(&vec![1; nodes]);
        let all = nodes as u64;
        let failing = (1..=all.min(5)).map(|node| occupy(&mut pool, secs(0), node, 5));
        for request in failing.collect::<Vec<_>>().into_iter().flatten() {
            pool.finish(secs(0), request, Outcome::Failure);
        }
        let left = candidates(&mut pool, secs(0));
        let expected = if nodes == 1 { 1..=1 } else { most + 1..=all };
        assert_eq!(
            left,
            expected.collect::<Vec<_>>(),
            "the only one is used in panic"
        );
    }
    let mut pool = pool_with(Config::builder().most_ejected(0), &[1; 4]);
    fail(&mut pool, secs(0), 1, 100);
    assert_eq!(candidates(&mut pool, secs(0)).len(), 4);
}

/// Returns whether the last node is ejected after an interval with these numbers of successes for a
/// hundred requests each.
fn is_ejected(successes: &[u32], requests: u32) -> bool {
    let mut pool = pool(&vec![1; successes.len()]);
    for (node, successes) in (1..).zip(successes) {
        // The failures are distributed, so that there are never five consecutive ones.
        for number in 0..requests {
            let is_success = (number + 1) * successes / 100 > number * successes / 100;
            send(&mut pool, secs(1), node, outcome(is_success));
        }
    }
    let all = successes.len();
    assert_eq!(
        candidates(&mut pool, secs(9)).len(),
        all,
        "it takes an interval"
    );
    candidates(&mut pool, secs(10)).len() < all
}

#[test]
fn success_rates_are_compared() {
    // With 82 the mean is 94.2 and the deviation 6.2257: 82 is below 94.2 - 1.9 * 6.2257 = 82.37.
    // With 83 they are 94.3 and 6.0341, and the bound is 82.84.
    let with = |last| [100, 90, 100, 90, 100, 90, 100, 90, 100, last];
    assert!(is_ejected(&with(82), 100));
    assert!(!is_ejected(&with(83), 100));
    assert!(!is_ejected(&with(82), 99), "too few requests say nothing");
    assert!(is_ejected(&[100, 100, 100, 100, 50], 100));
    assert!(
        !is_ejected(&[100, 100, 100, 50], 100),
        "too few nodes to compare"
    );
    assert!(!is_ejected(&[50; 5], 100));
}

#[test]
fn each_interval_is_compared_separately() {
    let mut pool = pool(&[1; 5]);
    let mut send = |second, node, times, outcome| {
        (0..times).for_each(|_| send(&mut pool, secs(second), node, outcome));
        candidates(&mut pool, secs(second)).len()
    };
    for node in 1..=5 {
        send(1, node, 100, Outcome::Success);
    }
    send(1, 5, 100, Outcome::Dropped);
    assert_eq!(
        send(10, 5, 4, Outcome::Failure),
        5,
        "the outcome of these requests is unknown"
    );
    // There are too few requests in each of the two intervals.
    for second in [11, 21] {
        for node in 1..=5 {
            assert_eq!(send(second, node, 60, Outcome::Success), 5);
        }
    }
    assert_eq!(send(30, 1, 1, Outcome::Success), 5);
}

#[test]
fn an_ejected_node_does_not_affect_the_comparison() {
    let mut pool = pool(&[1; 11]);
    for request in occupy(&mut pool, secs(1), 1, 100) {
        pool.finish(secs(1), request, Outcome::Failure);
    }
    for node in 2..=11 {
        for number in 0..100 {
            let is_failure = node == 2 && number % 5 == 0;
            send(&mut pool, secs(1), node, outcome(!is_failure));
        }
    }
    assert_eq!(
        candidates(&mut pool, secs(10)),
        (3..=11).collect::<Vec<_>>()
    );
}
