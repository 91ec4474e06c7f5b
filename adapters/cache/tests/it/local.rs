//! Named cases of `LocalCache`.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use synod_cache::{Builder, Cause, Instant, Local, LocalCache, Policy, TooHeavy};
use synod_core::machine::Rng;
use synod_testkit::texts::error_of;

use crate::support::{CENTURY, POLICIES, Removals, at, crash, ms};

fn builder(capacity: u64) -> Builder<u64, u64, Local> {
    LocalCache::builder(capacity)
}

fn build(builder: Builder<u64, u64, Local>) -> LocalCache<u64, u64> {
    builder.build().unwrap()
}

#[test]
fn bad_settings_name_the_value_and_the_rule() {
    let refusal = |builder: Builder<_, _, Local>| error_of(builder.build());
    for capacity in [0, u64::MAX] {
        let message = format!("capacity ({capacity}) must be between 1 and 2^63 - 1");
        assert_eq!(refusal(builder(capacity)), message);
    }
    for (builder, setting) in [
        (builder(1).time_to_live(ms(0)), "time_to_live"),
        (builder(1).time_to_idle(ms(0)), "time_to_idle"),
    ] {
        let message = format!("{setting} (0s) must be greater than zero");
        assert_eq!(refusal(builder), message);
    }
    let message = "jitter_percent (100) must be less than 100";
    assert_eq!(refusal(builder(1).jitter_percent(100)), message);
}

#[test]
fn f1_a_flood_of_keys_reuses_slots_and_stays_within_the_capacity() {
    for policy in POLICIES {
        let mut cache = build(builder(10).policy(policy));
        for key in 0..2000 {
            cache.insert(at(0), key, key).unwrap();
            assert_eq!(cache.len() as u64, (key + 1).min(10));
        }
        let keys = BTreeSet::from_iter(cache.iter(at(0)).map(|(key, _)| *key));
        assert_eq!(keys, (1990..2000).collect());
        assert_eq!(cache.stats().evictions, 1990);
    }
}

#[test]
fn f3_no_read_returns_an_expired_entry_that_no_sweep_has_removed() {
    let removals = Removals::default();
    let settings = builder(9).listener(removals.listener());
    let mut cache = build(settings.time_to_live(ms(10)));
    cache.insert(at(0), 1, 1).unwrap();
    cache.insert(at(5), 2, 2).unwrap();
    assert_eq!(cache.peek(at(9), &1), Some(&1));
    assert_eq!(cache.next_expiry(), Some(at(10)));
    assert_eq!(cache.get(at(10), &1), None);
    assert_eq!(cache.peek(at(10), &1), None);
    assert_eq!(Vec::from_iter(cache.iter(at(10))), [(&2, &2)]);
    assert_eq!(cache.take(at(10), &1), None);
    assert_eq!(cache.take(at(10), &2), Some(2));
    assert_eq!(removals.take(), [(1, 1, Cause::Expired)]);
    assert!(cache.is_empty() && cache.next_expiry().is_none());
}

#[test]
fn f5_a_load_that_began_before_an_invalidation_stores_nothing() {
    let mut cache = build(builder(9));
    let (old, other) = (cache.begin_load(at(0), 7), cache.begin_load(at(0), 8));
    cache.invalidate(&7);
    let new = cache.begin_load(at(0), 7);
    assert_eq!(cache.finish_load(at(0), old, 1), Ok(false));
    assert_eq!(cache.get(at(0), &7), None);
    assert_eq!(cache.finish_load(at(0), new, 2), Ok(true));
    assert_eq!(cache.finish_load(at(0), other, 3), Ok(true));
    assert_eq!(cache.get(at(0), &7), Some(&2));
    let stats = cache.stats();
    assert_eq!(stats.loads, 3);
    assert_eq!(stats.discarded_loads, 1);
    assert_eq!(stats.hit_ratio(), Some(0.5));
}

#[test]
fn a_flood_of_dropped_tickets_ends_only_the_earliest_loads() {
    let mut cache = build(builder(9));
    let early = cache.begin_load(at(0), 0);
    (1..60_000).for_each(|key| drop(cache.begin_load(at(0), key)));
    let late = cache.begin_load(at(0), 60_000);
    (60_001..66_000).for_each(|key| drop(cache.begin_load(at(0), key)));
    assert_eq!(cache.finish_load(at(0), early, 0), Ok(false));
    assert_eq!(cache.finish_load(at(0), late, 0), Ok(true));
}

#[test]
fn f6_weights_may_change_be_zero_or_exceed_the_capacity() {
    let mut cache = build(builder(10).policy(Policy::Fifo).weigher(|_, value| *value));
    (0..20).for_each(|key| cache.insert(at(0), key, 0).unwrap());
    assert_eq!((cache.len(), cache.weight()), (10, 10));
    // The entry that grows is the next victim, and must not be evicted for itself.
    cache.insert(at(0), 10, 9).unwrap();
    assert_eq!((cache.len(), cache.peek(at(0), &10)), (2, Some(&9)));

    let (weight, limit) = (u64::MAX, 10);
    let error = cache.insert(at(0), 10, weight).unwrap_err();
    assert_eq!(error, TooHeavy { weight, limit });
    let text = error.to_string();
    assert!(text.ends_with("must not exceed the limit for one entry (10)"));
    assert_eq!(Vec::from_iter(cache.iter(at(0))), [(&19, &0)]);
    assert_eq!(cache.stats().rejections, 1);
}

#[test]
fn f7_jitter_spreads_expiry_and_never_extends_it() {
    let expiries = |builder: Builder<u64, u64, Local>| {
        let mut cache = build(builder.time_to_live(ms(1000)).jitter_percent(20));
        (0..400).for_each(|key| cache.insert(at(0), key, key).unwrap());
        let live = |now| Vec::from_iter(cache.iter(at(now)).map(|(key, _)| *key));
        assert_eq!((live(799).len(), live(1000).len()), (400, 0));
        live(900)
    };
    let half = expiries(builder(400).seed(1));
    assert!((150..250).contains(&half.len()));
    // The jitter shows the hash function: it follows the seed, and without one each cache has its own.
    assert_eq!(half, expiries(builder(400).seed(1)));
    assert_ne!(half, expiries(builder(400).seed(2)));
    assert_ne!(expiries(builder(400)), expiries(builder(400)));
}

/// The default policy has another layout for large entries. `model.rs` checks that of small ones.
#[test]
fn f2_large_entries_stay_as_long_as_small_ones() {
    for seed in synod_testkit::seeds::fresh(10) {
        let mut random = Rng::new(seed);
        let mut small = build(builder(30).weigher(|_, value| value % 4));
        let large = LocalCache::<u64, [u64; 3]>::builder(30);
        let mut large = large.weigher(|_, value| value[0] % 4).build().unwrap();
        for step in 0..1000 {
            let (now, key) = (at(step), random.below(50));
            match random.below(20) {
                0 => assert_eq!(small.take(now, &key), large.take(now, &key).map(|it| it[0])),
                1 => assert_eq!(
                    small.take_oldest(now),
                    large.take_oldest(now).map(|(key, it)| (key, it[0]))
                ),
                2..11 => assert_eq!(small.get(now, &key), large.get(now, &key).map(|it| &it[0])),
                _ => {
                    small.insert_for(now, key, step, ms(key * 9)).unwrap();
                    large.insert_for(now, key, [step; 3], ms(key * 9)).unwrap();
                }
            }
            let entries = large.iter(now).map(|(key, value)| (key, &value[0]));
            assert!(small.iter(now).eq(entries), "seed {seed}, step {step}");
        }
    }
}

/// The caches of `model.rs` are too small for a deep heap of timers.
#[test]
fn f3_many_different_lifetimes_end_in_their_order() {
    for seed in synod_testkit::seeds::fresh(3) {
        let (mut cache, mut random) = (build(builder(300)), Rng::new(seed));
        let mut ends = BTreeMap::new();
        for now in 0..2000 {
            let (key, time) = (random.below(300), 1 + random.below(800));
            if random.below(5) == 0 {
                cache.invalidate(&key);
                ends.remove(&key);
            } else {
                cache.insert_for(at(now), key, key, ms(time)).unwrap();
                ends.insert(key, at(now + time));
            }
            cache.remove_expired(at(now));
            ends.retain(|_, end| *end > at(now));
            let expected = (ends.len(), ends.values().min().copied());
            assert_eq!((cache.len(), cache.next_expiry()), expected, "seed {seed}");
        }
    }
}

#[test]
fn f7_negative_and_single_entries_have_their_own_time_to_live() {
    let mut cache = LocalCache::<String, Option<u64>>::builder(9)
        .time_to_live(ms(20))
        .time_to_live_by(|key, _| key.starts_with("long").then_some(ms(30)))
        .negative_time_to_live(ms(10))
        .build()
        .unwrap();
    for (key, value, end) in [
        ("long, absent", None, 10),
        ("plain", Some(1), 20),
        ("long", Some(1), 30),
    ] {
        cache.insert(at(0), key.into(), value).unwrap();
        assert_eq!(cache.get(at(end - 1), key), Some(&value));
        assert_eq!(cache.get(at(end), key), None);
    }
}

#[test]
fn a_clock_that_steps_back_shortens_no_entry() {
    let mut cache = build(builder(9).time_to_idle(ms(10)));
    cache.insert(at(100), 1, 1).unwrap();
    assert_eq!(cache.get(at(0), &1), Some(&1));
    cache.remove_expired(at(109));
    assert_eq!(cache.peek(at(109), &1), Some(&1));
    assert_eq!(cache.peek(at(110), &1), None);
}

#[test]
fn times_and_rests_of_centuries_do_not_overflow() {
    let vast = builder(u64::MAX / 2).jitter_percent(99);
    let mut cache = build(vast.time_to_live(CENTURY).time_to_idle(Duration::MAX));
    cache.insert(at(0), 1, 1).unwrap();
    cache.insert_for(at(0), 2, 2, Duration::MAX).unwrap();
    assert_eq!(cache.get(at(0) + CENTURY / 101, &1), Some(&1));
    let later = at(0) + CENTURY * 5;
    assert_eq!(Vec::from_iter(cache.iter(later)), [(&2, &2)]);
    cache.insert(Instant::NEVER, 3, 3).unwrap();
    cache.remove_expired(Instant::NEVER);
    assert!(cache.is_empty());
}

#[test]
fn a_listener_or_weigher_that_panics_leaves_the_cache_intact() {
    for policy in POLICIES {
        let weigher = |_: &u64, value: &u64| if *value == 99 { crash() } else { *value };
        let settings = builder(4).policy(policy).weigher(weigher);
        let mut cache = build(settings.listener(|_, _, _| crash()));
        (0..4).for_each(|key| cache.insert(at(0), key, 1).unwrap());
        for (key, value, len) in [(0, 99, 4), (0, 3, 2), (5, 4, 1), (6, 1, 1)] {
            assert!(catch_unwind(AssertUnwindSafe(|| cache.insert(at(0), key, value))).is_err());
            assert_eq!(
                cache.peek(at(0), &key),
                Some(&if value == 99 { 1 } else { value })
            );
            let weight = cache.iter(at(0)).map(|(_, value)| value).sum();
            assert_eq!((cache.len(), cache.weight()), (len, weight));
        }
        cache.insert(at(0), 7, 1).unwrap();
        assert!(catch_unwind(AssertUnwindSafe(|| cache.invalidate_all())).is_err());
        assert!(cache.is_empty());
    }
}

#[test]
fn f3_a_single_time_to_live_ends_with_its_entry_in_a_cache_without_expiry() {
    let mut cache = build(builder(2).policy(Policy::Lru));
    cache.insert(at(0), 1, 1).unwrap();
    cache.insert_for(at(0), 2, 2, ms(5)).unwrap();
    cache.insert(at(5), 3, 3).unwrap();
    assert_eq!(
        [1, 3].map(|key| cache.peek(at(9), &key)),
        [Some(&1), Some(&3)]
    );
}
