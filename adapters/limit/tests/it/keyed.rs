//! Many clients in bounded memory.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_core::machine::Rng;
use synod_core::mem::ManualClock;
use synod_limit::{Basis, Bucket, Instant, Keyed, KeyedLimiter, Operation, Policy, Quota, Rule};

use crate::bucket::{WORST_CASES, peak};
use crate::harness::{CENTURY, assert_says, at, ms};

fn keyed(quota: Quota, max_keys: usize) -> Keyed<u64> {
    Keyed::new(Policy::new(quota).max_keys(max_keys)).unwrap()
}

#[test]
fn below_the_bound_each_key_answers_as_its_own_bucket() {
    let quota_of = |key: u64| WORST_CASES[key as usize % 6].0;
    let policy = Policy::new(quota_of(0)).rules(move |key| {
        if key % 6 == 0 {
            Rule::Default
        } else {
            Rule::Quota(quota_of(*key))
        }
    });
    let (mut keyed, mut buckets, mut rng) =
        (Keyed::new(policy).unwrap(), BTreeMap::new(), Rng::new(1));
    for millis in 0..20_000 {
        let (key, units) = (rng.below(40), rng.below(4) as u32);
        let operation = [
            Operation::Take(units),
            Operation::Peek(units),
            Operation::Reserve {
                units,
                within: ms(200),
            },
        ][rng.below(3) as usize];
        let bucket = buckets
            .entry(key)
            .or_insert_with(|| Bucket::new(quota_of(key)));
        assert_eq!(
            keyed.apply(at(millis), &key, operation),
            bucket.apply(at(millis), operation)
        );
    }
}

#[test]
fn a_flood_of_forged_keys_gets_no_fresh_bursts_and_honest_clients_are_served() {
    let (mut keyed, regular, abuser, newcomer) = (
        keyed(Quota::per_minute(60).burst(20), 1_600),
        u64::MAX,
        u64::MAX - 1,
        u64::MAX - 2,
    );
    keyed.check(at(0), &regular).unwrap();
    keyed.check(at(0), &regular).unwrap();
    keyed.apply(at(0), &abuser, Operation::Take(20)).unwrap();
    let mut granted = 0;
    for forged in 0..100_000 {
        let now = at(forged / 10);
        granted += u64::from(keyed.check(now, &forged).is_ok());
        // The regular client is idle between its requests, and would be replaced without its protection.
        if forged % 30_000 == 29_999 {
            assert_eq!(keyed.check(now, &regular).unwrap().remaining, 19);
        }
    }
    // In 10 s, each entry and each of the 100 overflow buckets allows a burst and a refill.
    assert!(granted <= (1_600 + 100) * (20 + 10), "{granted}");
    assert_eq!(keyed.stats().keys, 1_600);
    assert!(keyed.stats().overflows > 90_000);
    assert_eq!(
        keyed
            .apply(at(10_000), &abuser, Operation::Peek(0))
            .unwrap()
            .remaining,
        10
    );
    keyed.check(at(11_000), &newcomer).unwrap();
}

#[test]
fn no_key_exceeds_its_quota_in_a_table_that_is_too_small() {
    for (seed, (quota, worst)) in (0..60).zip(WORST_CASES.into_iter().cycle()) {
        let (mut keyed, mut rng) = (keyed(quota, 1 + seed as usize / 20), Rng::new(seed));
        let (mut now, mut grants) = (Instant::START, BTreeMap::<u64, Vec<Instant>>::new());
        for _ in 0..200 {
            now = now + ms(rng.below(300));
            let key = rng.below(7);
            for _ in 0..[1, 1, 25][rng.below(3) as usize] {
                grants.entry(key).or_default().extend(
                    keyed
                        .check(now, &key)
                        .map(|allowance| now + allowance.delay),
                );
            }
        }
        assert!(keyed.stats().overflows > 0);
        for (key, times) in grants {
            let peak = peak(times, ms(1000));
            assert!(
                (1..=worst).contains(&peak),
                "{quota}, seed {seed}, key {key}: {peak}"
            );
        }
    }
}

#[test]
fn clients_that_have_left_make_room_without_a_sweep() {
    let mut keyed = keyed(Quota::per_second(2), 1_000);
    for generation in 0..5 {
        for key in generation * 300..(generation + 1) * 300 {
            let now = Instant::START + CENTURY * generation as u32;
            assert_eq!(
                [(); 3].map(|()| keyed.check(now, &key).is_ok()),
                [true, true, false]
            );
        }
    }
    assert_eq!((keyed.stats().keys, keyed.stats().overflows), (1_000, 0));
}

#[test]
fn keys_without_an_entry_cannot_refund_or_drain_each_other_across_quotas() {
    let policy = Policy::new(Quota::per_hour(1))
        .max_keys(1)
        .rules(|key: &u32| Rule::Quota(Quota::per_hour(key / 10 + 1)));
    let mut keyed = Keyed::new(policy).unwrap();
    assert_eq!(
        [0, 1, 2].map(|key| keyed.check(at(0), &key).is_ok()),
        [true, true, false]
    );
    keyed.apply(at(0), &3, Operation::GiveBack(1)).unwrap();
    assert_eq!(
        [2, 10, 20, 30, 40].map(|key| keyed.check(at(0), &key).is_ok()),
        [false, true, true, true, false]
    );
}

#[test]
fn exempt_keys_and_invalid_quotas_touch_no_state() {
    let policy = Policy::new(Quota::per_second(1)).rules(|key: &str| {
        if key == "vip" {
            Rule::Exempt
        } else {
            Rule::Quota(Quota::per_second(0))
        }
    });
    let limiter = KeyedLimiter::new(policy, ManualClock::new()).unwrap();
    assert!((0..100).all(|_| limiter.check("vip").unwrap().basis == Basis::Exempt));
    assert_says(limiter.check("ada"), "count of a quota (0)");
    assert_eq!(limiter.stats(), Default::default());
}

#[test]
fn a_dry_run_is_counted_and_then_enforced_with_its_usage() {
    let limiter = KeyedLimiter::new(
        Policy::new(Quota::per_hour(2).dry_run()).max_keys(50_001),
        ManualClock::new(),
    )
    .unwrap();
    assert!((0..500_u32).all(|n| limiter.check(&(n % 100)).is_ok()));
    limiter.set_quota(Quota::per_hour(2)).unwrap();
    assert!((0..100).all(|key| limiter.check(&key).is_err()));
    let counts = limiter.stats().decisions;
    assert_eq!(
        (counts.granted, counts.would_refuse, counts.refused),
        (200, 300, 100)
    );

    assert!((0..70_000).filter(|key| limiter.check(key).is_ok()).count() < 60_000);
    assert_eq!(limiter.stats().keys, 50_001);
}

#[test]
fn a_changed_default_reaches_overflow_buckets_and_a_step_back_refills_nothing() {
    let mut keyed = keyed(Quota::fixed_window(1, Duration::from_hours(1)), 1);
    let now = Instant::START + CENTURY;
    assert_eq!(
        [0, 1, 1].map(|key| keyed.check(now, &key).is_ok()),
        [true, true, false]
    );
    keyed
        .set_quota(Quota::fixed_window(2, Duration::from_hours(1)))
        .unwrap();
    assert_eq!(
        [0, 0, 1, 1].map(|key| keyed.check(at(0), &key).is_ok()),
        [true, false, true, false]
    );
}

#[test]
fn a_changed_default_does_not_reset_an_equal_quota_of_a_key_without_an_entry() {
    let policy = Policy::new(Quota::per_hour(1))
        .max_keys(1)
        .rules(|_: &u32| Rule::Quota(Quota::per_hour(1)));
    let mut keyed = Keyed::new(policy).unwrap();
    assert!(keyed.check(at(0), &0).is_ok() && keyed.check(at(0), &1).is_ok());
    keyed.set_quota(Quota::per_hour(2)).unwrap();
    assert!(keyed.check(at(0), &1).is_err());
}
