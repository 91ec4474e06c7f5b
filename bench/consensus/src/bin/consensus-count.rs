//! Counts the allocations of one machine. The argument is its name and the work, as JSON.
//!
//! This is a program of its own, because a counting allocator would slow down those who allocate most.

use std::alloc::System;

use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};
use synod_bench_consensus::run::Meter;
use synod_bench_consensus::subjects::ROSTER;
use synod_bench_consensus::work::Work;

#[global_allocator]
static HEAP: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

fn main() -> synod_bench::Result {
    let argument = std::env::args().nth(1).unwrap_or_default();
    let (name, work): (&str, Work) = serde_json::from_str(&argument)?;
    let entrant = ROSTER.iter().find(|entrant| entrant.name == name);

    let heap = (entrant.ok_or("unknown subject")?.run)(&work, Meter::Nothing).heap;
    println!(
        "{:?}",
        [heap.allocations + heap.reallocations, heap.bytes_allocated]
    );
    Ok(())
}
