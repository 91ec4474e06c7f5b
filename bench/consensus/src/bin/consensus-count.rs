//! Counts what is the same in every pass. The arguments are the case, the machine, and the work as JSON.
//!
//! This is a program of its own, because a counting allocator would slow down those who allocate most.

use std::alloc::System;

use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};
use synod_bench_consensus::subjects::ROSTER;
use synod_bench_consensus::work::Work;

#[global_allocator]
static HEAP: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

fn main() -> synod_bench::Result {
    let [case, name, work] = [1, 2, 3].map(|at| std::env::args().nth(at).unwrap_or_default());
    let mut work: Work = serde_json::from_str(&work)?;
    let entrant = ROSTER.iter().find(|(known, _)| *known == name);
    let (_, run) = entrant.ok_or("unknown subject")?;

    let heap = run(&work).heap;
    work.is_weighed = true;
    let traffic = run(&work).traffic;
    let counts = [
        ("allocations", heap.allocations + heap.reallocations),
        ("allocated B", heap.bytes_allocated),
        ("messages", traffic.messages - traffic.idle_messages),
        ("idle messages", traffic.idle_messages),
    ];
    let wire = (traffic.bytes > 0).then_some(("wire B", traffic.bytes));
    for (metric, count) in counts.into_iter().chain(wire) {
        let each = count as f64 / work.entries as f64;
        println!("{case}\t{name}\t{metric}\t{each}");
    }
    Ok(())
}
