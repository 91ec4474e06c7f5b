//! Prints the bytes that each keyed limiter keeps for a client, for the program `limit`. The
//! counting allocator would distort the times of that program.

use std::alloc::System;
use std::net::{IpAddr, Ipv4Addr};
use std::num::NonZeroU32;

use foldhash::fast::RandomState;
use governor::RateLimiter;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use synod_limit::{KeyedLimiter, Quota};

#[global_allocator]
static HEAP: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const RATE: NonZeroU32 = NonZeroU32::new(30).unwrap();

fn main() {
    for clients in [100_000, 1_000_000] {
        let ours = || KeyedLimiter::new(Quota::per_minute(RATE.get())).expect("a valid quota");
        weigh("synod-limit", clients, ours, |limiter, key| {
            limiter.check(key).is_ok()
        });
        let same = governor::Quota::per_minute(RATE);
        let theirs = || RateLimiter::dashmap_with_hasher(same, RandomState::default());
        weigh("governor", clients, theirs, |limiter, key| {
            limiter.check_key(key).is_ok()
        });
    }
}

/// Sends two requests from each address, since a key of `synod-limit` gets its slot at the second.
fn weigh<T>(
    subject: &str,
    clients: u32,
    create: impl Fn() -> T,
    check: impl Fn(&T, &IpAddr) -> bool,
) {
    let region = Region::new(HEAP);
    let limiter = create();
    let mut numbers = (0..clients).chain(0..clients);
    assert!(numbers.all(|number| check(&limiter, &Ipv4Addr::from_bits(number).into())));
    let change = region.change();
    let bytes = (change.bytes_allocated - change.bytes_deallocated) / clients as usize;
    println!("{clients} addresses\t{subject}\tbytes\t{bytes}");
}
