//! Runs one script over simulated clusters of `synod-gossip` and of `foca`, and prints their
//! behaviour and the cost of their steps. The arguments are the sizes of the clusters.
//!
//! `docs/results/gossip.md` has the method and the results.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "tables and progress for people"
)]

mod cluster;
mod node;
mod replay;
mod script;
mod with_foca;
mod with_synod;

use std::env;
use std::error::Error;
use std::time::Duration;

use cpu_time::ThreadTime;
use replay::Phase;

const SEED: u64 = 1;

/// The processor time for the replays of both libraries together.
const REPLAY_TIME: Duration = Duration::from_secs(5);

fn main() -> Result<(), Box<dyn Error>> {
    let sizes: Result<Vec<usize>, _> = env::args().skip(1).map(|size| size.parse()).collect();
    let mut sizes = sizes?;
    if sizes.is_empty() {
        sizes = vec![10, 1_000];
    }
    if let Some(size) = sizes.iter().find(|size| **size < 3) {
        return Err(format!("a cluster ({size} nodes) needs at least 3 nodes").into());
    }
    sizes.into_iter().for_each(compare);
    Ok(())
}

fn compare(size: usize) {
    let (synod_rows, mut synod) = script::run(with_synod::create, size, SEED);
    let (foca_rows, mut foca) = script::run(with_foca::create, size, SEED);
    println!("\n| {size} nodes | synod | foca |\n|---|--:|--:|");
    for ((name, synod), (_, foca)) in synod_rows.iter().zip(&foca_rows) {
        println!("| {name} | {synod} | {foca} |");
    }

    let start = ThreadTime::now();
    while start.elapsed() < REPLAY_TIME {
        synod.replay();
        foca.replay();
    }
    println!("\n| {size} nodes | synod, ns a packet | foca | synod, µs in all | foca |");
    println!("|---|--:|--:|--:|--:|");
    let per_packet = |phase: &Phase| phase.cost.as_nanos() / phase.packet_count().max(1) as u128;
    for (synod, foca) in synod.phases.iter().zip(&foca.phases) {
        if let Some(name) = synod.name {
            print!("| {name} | {} | {} ", per_packet(synod), per_packet(foca));
            println!("| {} | {} |", synod.cost.as_micros(), foca.cost.as_micros());
        }
    }
}
