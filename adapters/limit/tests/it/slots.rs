//! The decisions without a lock, beside those of a plain bucket.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use synod_core::machine::Rng;
use synod_core::mem::ManualClock;
use synod_limit::Operation::{GiveBack, Peek, Take};
use synod_limit::{
    Bucket, Clock as _, Instant, Keyed, KeyedLimiter, Limiter, Policy, Quota, Refused, TimeSource,
};

use crate::harness::{at, at_once, ms, on_threads, reserve};

/// The parts of the last counts outrun a slot within seconds, and some bursts do not fit into one.
const COUNTS: [u32; 9] = [1, 3, 7, 30, 100, 1_009, 1 << 20, 999_999_937, u32::MAX];

fn any_quota(rng: &mut Rng, period: Duration) -> Quota {
    let count = *rng.pick(&COUNTS).unwrap();
    let burst = *rng.pick(&[1, 5, count]).unwrap();
    Quota::token_bucket(count, period).burst(burst)
}

#[test]
fn limiters_answer_as_plain_values_do_at_any_rate_and_cost() {
    for seed in 0..200 {
        let (clock, mut rng) = (ManualClock::new(), Rng::new(seed));
        let period = ms(*rng.pick(&[1, 1_000, 60_000]).unwrap());
        let mut quota = any_quota(&mut rng, period);
        let single = Limiter::with_clock(quota, clock.clone()).unwrap();
        let shared = KeyedLimiter::with_clock(quota, clock.clone()).unwrap();
        let (mut bucket, mut keyed) = (Bucket::new(quota), Keyed::new(quota).unwrap());
        for _ in 0..300 {
            if rng.chance(10_000) {
                quota = any_quota(&mut rng, period);
                assert_eq!(single.set_quota(quota), bucket.set_quota(quota));
                assert_eq!(shared.set_quota(quota), keyed.set_quota(quota));
            }
            let burst = u64::from(quota.bandwidths()[0].burst());
            let units = [1, 2, rng.below(burst + 2) as u32];
            let (key, units) = (rng.below(3), *rng.pick(&units).unwrap());
            let others = [Peek(units), GiveBack(units), reserve(units, period)];
            let operation = *others.get(rng.below(20) as usize).unwrap_or(&Take(units));

            let now = clock.now();
            let (decisions, expected) = if rng.chance(200_000) {
                let single = at_once(single.acquire(units, ms(0)));
                let shared = at_once(shared.acquire(&key, units, ms(0)));
                ([single, shared], reserve(units, ms(0)))
            } else {
                let shared = shared.apply(&key, operation);
                ([single.apply(operation), shared], operation)
            };
            let expected = [
                bucket.apply(now, expected),
                keyed.apply(now, &key, expected),
            ];
            assert_eq!(decisions, expected, "seed {seed}, {quota}");

            // Rounding shows in the nanoseconds around the end of a wait or a refill.
            let edge = match expected[0] {
                Ok(allowance) => allowance.reset,
                Err(Refused::Wait(wait)) => wait,
                Err(_) => period,
            };
            let nanos = Duration::from_nanos;
            let near = (edge + nanos(rng.below(3))).saturating_sub(nanos(1));
            let pauses = [ms(0), near, near, nanos(1 << rng.below(36))];
            clock.advance(*rng.pick(&pauses).unwrap());
        }
        assert_eq!(shared.stats().decisions, keyed.stats().decisions);
    }
}

/// The smaller table evicts keys with open slots. The larger one fills sets, and sweeps.
#[test]
fn keys_answer_as_their_own_buckets_while_slots_change_owners() {
    for seed in 0..20 {
        let (clock, mut rng) = (ManualClock::new(), Rng::new(seed));
        let quota = Quota::per_minute(*rng.pick(&[6, 7, 1_009]).unwrap()).burst(5);
        let policy = Policy::new(quota).max_keys(*rng.pick(&[32, 256]).unwrap());
        let limiter = KeyedLimiter::with_clock(policy, clock.clone()).unwrap();
        let mut buckets = vec![Bucket::new(quota); 300];
        for step in 0..2_000 {
            clock.advance(ms(if rng.chance(1_000) {
                90_000
            } else {
                rng.below(9)
            }));
            let key = rng.below(20 + step / 8) as usize;
            for _ in 0..rng.within(1, 3) {
                // Only the table answers a `Peek`, so it must know what the slot has granted.
                let operation = *rng.pick(&[Take(1), Take(1), Take(2), Peek(1)]).unwrap();
                let expected = buckets[key].apply(clock.now(), operation);
                assert_eq!(limiter.apply(&key, operation), expected, "seed {seed}");
            }
        }
    }
}

#[test]
fn threads_share_the_burst_of_each_key_while_they_evict_each_other() {
    let policy = Policy::new(Quota::per_hour(700)).max_keys(4);
    let limiter = KeyedLimiter::with_clock(policy, ManualClock::new()).unwrap();
    let granted = on_threads(4, |thread| {
        let keys = (0..4_000).map(|step| (step / 20 + thread) % 10);
        keys.filter(|key| limiter.check(key).is_ok()).count()
    });
    assert_eq!(granted.iter().sum::<usize>(), 7_000);
    assert!(limiter.stats().overflows > 100);
}

#[test]
fn a_decision_needs_no_lock_at_any_rate_and_age() {
    /// A clock that notes whether the limiter reads it under the lock, which `Debug` only tries.
    #[derive(Debug)]
    struct Watching;
    static CLOCK: LazyLock<ManualClock> = LazyLock::new(ManualClock::new);
    static WAS_LOCKED: AtomicBool = AtomicBool::new(false);
    static LIMITER: LazyLock<Limiter<Watching>> =
        LazyLock::new(|| Limiter::with_clock(Quota::per_second(1), Watching).unwrap());

    impl TimeSource for Watching {
        fn read(&self) -> Instant {
            WAS_LOCKED.fetch_or(format!("{:?}", *LIMITER).contains("<locked>"), Relaxed);
            CLOCK.now()
        }
    }

    for count in COUNTS {
        LIMITER
            .set_quota(Quota::per_second(count).burst(9))
            .unwrap();
        CLOCK.advance(Duration::from_hours(24 * 365));
        LIMITER.check().unwrap();
        WAS_LOCKED.store(false, Relaxed);
        assert!(LIMITER.apply(Take(5)).is_ok() && LIMITER.apply(Take(5)).is_err());
        assert!(!WAS_LOCKED.load(Relaxed), "{count}");
        LIMITER.apply(Peek(1)).unwrap();
        assert!(WAS_LOCKED.load(Relaxed));
    }
}

#[test]
fn threads_share_one_burst_while_the_pace_changes() {
    let quota = |count| Quota::per_hour(count).burst(7_000);
    let clock = ManualClock::new();
    clock.advance_to(at(1_000_000));
    let single = Limiter::with_clock(quota(7), clock.clone()).unwrap();
    let keyed = KeyedLimiter::with_clock(quota(7), clock).unwrap();
    let granted = on_threads(4, |thread| {
        let mut granted = [0; 2];
        for step in 0..3_000 {
            if thread == 0 {
                let quota = quota([7, 11, 1_009][step % 3]);
                assert!(single.set_quota(quota).is_ok() && keyed.set_quota(quota).is_ok());
            }
            granted[0] += u32::from(single.check().is_ok());
            granted[1] += u32::from(keyed.check(&0).is_ok());
        }
        granted
    });
    let sum = |side: usize| granted.iter().map(|one| one[side]).sum::<u32>();
    assert_eq!([sum(0), sum(1)], [7_000; 2]);
}
