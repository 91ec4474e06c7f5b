//! The estimated latency, and policies that use it.

use synod_hashring::balance::{FastestResponse, LeastActive, LeastConnections, PowerOfTwo};

use super::shares::of_two;
use super::*;

fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns the estimate, rounded to a microsecond.
fn latency(pool: &mut Pool, now: Duration, node: u64) -> Option<Duration> {
    let latency = pool
        .view(now)
        .unwrap()
        .get(NodeId(node))
        .unwrap()
        .latency()?;
    Some(millis(
        (latency + Duration::from_micros(1)).as_millis() as u64
    ))
}

/// Records a request that finishes now and has taken this long.
fn answer(pool: &mut Pool, now: Duration, node: u64, took: Duration, outcome: Outcome) {
    let request = start(pool, now - took, &mut To(node), 0);
    pool.finish(now, request, outcome);
}

#[test]
fn peaks_count_immediately_and_decay_by_half_lives() {
    let mut pool = pool_with(Config::builder().half_life(secs(1)), &[1]);
    assert_eq!(latency(&mut pool, secs(9), 1), None);
    answer(&mut pool, secs(10), 1, millis(800), Outcome::Success);
    assert_eq!(latency(&mut pool, secs(10), 1), Some(millis(800)));
    assert_eq!(latency(&mut pool, secs(12), 1), Some(millis(200)));

    // After two half-lives, a quarter of the difference is left.
    answer(&mut pool, secs(12), 1, millis(400), Outcome::Success);
    assert_eq!(latency(&mut pool, secs(12), 1), Some(millis(500)));
    answer(&mut pool, secs(12), 1, millis(900), Outcome::Success);
    assert_eq!(latency(&mut pool, secs(12), 1), Some(millis(900)));

    // A fast failure does not reduce the estimate, and a missing answer increases it.
    for outcome in [Outcome::Failure, Outcome::Dropped] {
        answer(&mut pool, secs(12), 1, millis(1), outcome);
        assert_eq!(latency(&mut pool, secs(12), 1), Some(millis(900)));
    }
    answer(&mut pool, secs(13), 1, millis(460), Outcome::Dropped);
    assert_eq!(latency(&mut pool, secs(13), 1), Some(millis(460)));
    assert_eq!(latency(&mut pool, secs(100), 1), None);
}

#[test]
fn the_node_with_the_shorter_response_time_is_chosen() {
    const PICKS: u64 = 70_000;
    let weights = [1, 2, 1, 1];
    let mut pool = pool(&weights);
    let now = secs(1);
    for (node, took, busy) in [(1, 10, 4), (2, 30, 1), (3, 20, 0), (4, 45, 0)] {
        answer(&mut pool, now, node, millis(took), Outcome::Success);
        drop(occupy(&mut pool, now, node, busy));
    }
    let counts = counts(&mut pool, now, &mut FastestResponse::new(1), PICKS);
    let is_better = |one: usize, other: usize| {
        let weight = |node: usize| f64::from(weights[node]);
        let mean = (weight(one) + weight(other)) / 2.0;
        let time = |node| {
            [10.0, 30.0, 20.0, 45.0][node]
                * (1.0 + [4.0, 1.0, 0.0, 0.0][node] * mean / weight(node))
        };
        time(one) < time(other)
    };
    for (node, share) in (1..).zip(of_two(&weights, is_better)) {
        assert_likely(counts.get(&node).copied().unwrap_or(0), PICKS, share);
    }
}

#[test]
fn a_node_without_answers_gets_one_request_first() {
    let mut pool = pool(&[1, 1]);
    let now = secs(1);
    answer(&mut pool, now, 1, millis(500), Outcome::Success);
    let mut policy = FastestResponse::new(1);
    let first = start(&mut pool, now, &mut policy, 0);
    assert_eq!(first.node(), NodeId(2));
    for _ in 0..20 {
        assert_eq!(start(&mut pool, now, &mut policy, 0).node(), NodeId(1));
    }
    pool.finish(now + millis(5), first, Outcome::Success);
    assert_eq!(start(&mut pool, now, &mut policy, 0).node(), NodeId(2));
}

/// Simulates ten nodes with a constant number of outstanding requests. The nodes 1 and 2 refuse all
/// requests immediately, and the others need 10 ms. Returns how many of a thousand requests each of
/// the two gets.
fn refused(policy: &mut dyn Policy, outstanding: u64) -> [u64; 2] {
    let mut pool = pool_with(Config::builder().most_ejected(0), &[1; 10]);
    let (mut ends, mut counts) = (BTreeMap::new(), [0; 11]);
    let mut now = secs(0);
    for number in 0..20_000 {
        if number >= outstanding {
            let (end, request): ((Duration, u64), Request) = ends.pop_first().unwrap();
            now = end.0;
            let outcome = outcome(request.node().0 > 2);
            pool.finish(now, request, outcome);
        }
        let request = start(&mut pool, now, policy, number);
        let node = request.node().0;
        counts[node as usize] += 1;
        let took = if node <= 2 { 1 } else { 10 };
        ends.insert((now + millis(took), number), request);
    }
    [1, 2].map(|node| counts[node] / 20)
}

#[test]
fn nodes_that_fail_fast_get_no_more_than_their_share() {
    for outstanding in synod_testkit::cases!(vec![10], vec![1, 10, 100]) {
        let policies: [Box<dyn Policy>; 4] = [
            Box::new(FastestResponse::new(1)),
            Box::new(PowerOfTwo::new(1)),
            Box::new(LeastConnections::new(1)),
            Box::new(LeastActive::new(1)),
        ];
        let refused = policies.map(|mut policy| refused(&mut *policy, outstanding));
        let is_fair = refused.iter().flatten().all(|count| *count <= 100);
        assert!(is_fair, "{outstanding} under way: {refused:?}");
    }
}
