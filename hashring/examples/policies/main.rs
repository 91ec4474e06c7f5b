//! Compares the response times of all policies with one slow node among ten, and the time of a
//! choice.
//!
//! `cargo run --release -p synod-hashring --example policies`

#![allow(clippy::print_stdout)] // an example shows its results

mod queue;

use core::hint::black_box;
use core::time::Duration;
use std::time::Instant;

use queue::{Maker, nodes, policies, simulate};
use synod_hashring::balance::{Config, Outcome, Pool};
use synod_hashring::{KeyHash, NodeId, Nodes};

/// The number of requests, which is lower in builds without optimisations.
const REQUESTS: u64 = if cfg!(debug_assertions) {
    50_000
} else {
    1_000_000
};

fn main() {
    println!("milliseconds until the answer, and the most requests that a node had at a time");
    println!("                                one client                  20 clients");
    println!("                         p50   p99  most  again       p50   p99  most  again");
    for (name, make) in policies(&nodes()) {
        print!("{name:<20}");
        for clients in [1, 20] {
            let summary = simulate(&make, clients, REQUESTS);
            let [p50, p99] = [summary.p50, summary.p99].map(|time| time.as_millis());
            print!(
                "    {p50:>4}  {p99:>4}  {:>4}  {:>4}%",
                summary.most, summary.again
            );
        }
        println!();
    }

    println!("\nnanoseconds for a pick   10 nodes   100 nodes   1000 nodes");
    let sizes = [10, 100, 1000]
        .map(|count| Nodes::new((1..=count).map(NodeId)).expect("they are distinct"));
    for (at, (name, _)) in policies(&nodes()).iter().enumerate() {
        let [few, some, many] = sizes
            .each_ref()
            .map(|nodes| cost(&policies(nodes)[at].1, nodes).as_nanos());
        println!("{name:<20}   {few:>10}  {some:>10}   {many:>10}");
    }
}

/// Returns the minimum time to start a request while others are outstanding.
fn cost(make: &Maker, nodes: &Nodes) -> Duration {
    const ROUNDS: u32 = 1000;
    const PICKS: u32 = 100;
    let mut pool = Pool::new(Duration::ZERO, Config::default(), nodes.clone());
    let mut policy = make(7);
    let (mut now, mut least) = (Duration::ZERO, Duration::MAX);
    let mut requests = Vec::with_capacity(PICKS as usize);
    for round in 0..ROUNDS {
        now += Duration::from_micros(1);
        let start = Instant::now();
        for pick in 0..PICKS {
            let key = KeyHash::of(&(round * PICKS + pick).to_le_bytes());
            requests.extend(pool.start(now, &mut *policy, black_box(key)));
        }
        least = least.min(start.elapsed());
        for request in requests.drain(..) {
            pool.finish(now, request, Outcome::Success);
        }
    }
    least / PICKS
}
