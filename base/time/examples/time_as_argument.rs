//! A function that takes the time as an argument runs on a real clock and in a test alike.
#![allow(clippy::print_stdout, reason = "an example prints")]

use core::time::Duration;

use synod_time::{Instant, SystemClock, TimeSource as _};

fn has_expired(created: Instant, now: Instant) -> bool {
    now.since(created) >= Duration::from_secs(24 * 3600)
}

fn main() {
    let clock = SystemClock::new();
    let created = clock.read();
    println!("expired now: {}", has_expired(created, clock.read()));
    println!(
        "expired tomorrow: {}",
        has_expired(created, created + Duration::from_secs(24 * 3600))
    );
}
