//! Named cases of `Cache` without an executor, some on real threads.

use std::hash::{Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock, mpsc};
use std::thread;
use std::time::Duration;

use synod_cache::{Builder, Cache, Cause, Concurrent, Instant, TooHeavy};
use synod_core::machine::Rng;
use synod_testkit::texts::error_of;

use crate::support::{CENTURY, ManualClock, Removals, at, crash, ms};

pub(crate) type Numbers = Cache<u64, u64, ManualClock>;

pub(crate) fn builder(capacity: u64) -> Builder<u64, u64, Concurrent> {
    Cache::builder(capacity)
}

pub(crate) fn build(builder: Builder<u64, u64, Concurrent>) -> (Numbers, ManualClock) {
    let clock = ManualClock::default();
    (builder.clock(clock.clone()).build().unwrap(), clock)
}

pub(crate) fn load(cache: &Numbers, key: u64, loader: &dyn Fn() -> u64) -> u64 {
    cache
        .get_or_load_blocking(key, |_| Ok::<_, ()>(loader()))
        .unwrap()
}

#[test]
fn bad_settings_name_the_value_and_the_rule() {
    let refusal = |builder: Builder<_, _, Concurrent>| {
        error_of(builder.clock(ManualClock::default()).build())
    };
    for (builder, setting) in [
        (builder(1).refresh_after(ms(0)), "refresh_after (0s)"),
        (builder(1).load_timeout(ms(0)), "load_timeout (0s)"),
        (builder(1).max_loads(0), "max_loads (0)"),
    ] {
        let message = format!("{setting} must be greater than zero");
        assert_eq!(refusal(builder), message);
    }
    for shards in [0, 2048] {
        let message = format!("shards ({shards}) must be a power of two, at most 1024");
        assert_eq!(refusal(builder(1 << 20).shards(shards)), message);
    }

    let refreshing = || builder(1).refresh_after(ms(5));
    let empty = "capacity (0) must be between 1 and 2^63 - 1";
    assert_eq!(refusal(builder(0)), empty);
    let endless = "refresh_after (5ms) needs a time_to_live, which bounds the age of stale values";
    assert_eq!(refusal(refreshing()), endless);
    let late = "refresh_after (5ms) must be less than time_to_live (5ms)";
    assert_eq!(refusal(refreshing().time_to_live(ms(5))), late);
    let small = "capacity (100) must be at least 32 times shards (4)";
    assert_eq!(refusal(builder(100).shards(4)), small);
}

#[test]
fn a_flood_of_keys_stays_within_a_capacity_that_the_shards_do_not_divide() {
    for (capacity, shards, full) in [(1, 1, 1), (131, 4, 128)] {
        let (cache, _) = build(builder(capacity).shards(shards));
        (0..2000).for_each(|key| cache.insert(key, key).unwrap());
        assert_eq!(cache.weight(), full);
        assert_eq!(cache.stats().evictions, 2000 - full);
    }
}

/// With the fast form of `foldhash`, these seeds put most of these keys into a few shards.
#[test]
fn consecutive_keys_fill_the_shards_evenly() {
    for seed in [1864, 2116, 3641] {
        let (cache, _) = build(builder(10_000).seed(seed));
        (0..8000).for_each(|key| cache.insert(key, key).unwrap());
        assert_eq!(cache.len(), 8000, "seed {seed}");
    }
}

#[test]
fn f6_each_weight_is_stored_or_refused_with_the_limit() {
    for (capacity, limit) in [
        (1, 1),
        (2, 1),
        (10, 9),
        (1000, 900),
        (10 << 20, 1_179_648),
        (1 << 62, 518_814_677_073_081_139),
    ] {
        let (cache, _) = build(builder(capacity).weigher(|_, value| *value));
        for (value, weight) in [(0, 1), (limit, limit)] {
            cache.insert(1, value).unwrap();
            assert_eq!((cache.get(&1), cache.weight()), (Some(value), weight));
        }
        let weight = limit + 1;
        assert_eq!(cache.insert(1, weight), Err(TooHeavy { weight, limit }));
        assert_eq!(load(&cache, 1, &|| weight), weight);
        assert_eq!((cache.get(&1), cache.stats().rejections), (None, 2));
    }
}

#[test]
fn f3_entries_end_by_time_to_live_and_time_to_idle() {
    let removals = Removals::default();
    let expiring = builder(9).time_to_live(ms(25)).time_to_idle(ms(10));
    let (cache, clock) = build(expiring.listener(removals.listener()));
    (1..=3).for_each(|key| cache.insert(key, key).unwrap());
    cache.insert_for(4, 4, ms(5)).unwrap();
    cache.insert_for(5, 5, ms(0)).unwrap();
    for (now, key, is_live) in [
        (4, 5, false),
        (5, 4, false),
        (9, 1, true),
        (10, 2, false),
        (2, 1, true),
        (18, 1, true),
        (24, 1, true),
        (25, 1, false),
    ] {
        clock.set(at(now));
        assert_eq!(cache.get(&key).is_some(), is_live, "{key} at {now}");
    }
    cache.remove_expired();
    assert_eq!(
        removals.take(),
        [4, 2, 1, 3].map(|key| (key, key, Cause::Expired))
    );
    let stats = cache.stats();
    assert!(cache.is_empty());
    assert_eq!(stats.hits, 4);
    assert_eq!(stats.misses, 4);
    assert_eq!(stats.expirations, 4);
}

#[test]
fn times_and_rests_of_centuries_do_not_overflow() {
    let lasting = builder(9).time_to_live(CENTURY * 2).refresh_after(CENTURY);
    let (cache, clock) = build(lasting.load_timeout(Duration::MAX));
    for (centuries, value) in [(0, 0), (1, 1), (5, 5)] {
        clock.set(Instant::START + CENTURY * centuries);
        assert_eq!(load(&cache, 1, &|| value), value);
    }
    assert_eq!(cache.get(&1), Some(5));
}

#[test]
fn the_listener_learns_each_cause() {
    let removals = Removals::default();
    let (cache, _) = build(builder(1).listener(removals.listener()));
    cache.insert(1, 1).unwrap();
    cache.insert(1, 2).unwrap();
    assert_eq!(removals.take(), [(1, 1, Cause::Replaced)]);
    cache.insert(2, 3).unwrap();
    assert_eq!(removals.take(), [(1, 2, Cause::Evicted)]);
    cache.invalidate(&2);
    assert_eq!(removals.take(), [(2, 3, Cause::Invalidated)]);
}

#[test]
fn iter_and_take_return_only_live_entries() {
    let removals = Removals::default();
    let (cache, clock) = build(builder(4096).listener(removals.listener()));
    (0..600).for_each(|key| cache.insert_for(key, key, ms(key + 1)).unwrap());
    clock.set(at(100));
    // The loop holds no lock.
    let mut taken = Vec::from_iter(cache.iter().map(|(key, value)| (value, cache.take(&key))));
    taken.sort_unstable();
    assert!(taken.into_iter().eq((100..600).map(|key| (key, Some(key)))));
    assert_eq!((cache.take(&1), cache.len()), (None, 99));
    assert_eq!(removals.take(), [(1, 1, Cause::Expired)]);

    load(&cache, 700, &|| cache.take(&700).unwrap_or(7));
    assert_eq!(cache.get(&700), None);
}

#[test]
fn the_clock_is_read_once_for_a_load_or_an_insertion_and_never_for_an_update_without_expiry() {
    struct Counting(Arc<AtomicU64>);

    impl synod_cache::TimeSource for Counting {
        fn read(&self) -> Instant {
            at(self.0.fetch_add(1, SeqCst))
        }
    }

    let readings = Arc::<AtomicU64>::default();
    let cache = builder(9)
        .clock(Counting(readings.clone()))
        .build()
        .unwrap();
    assert_eq!(cache.get_or_load_blocking(1, Ok::<_, ()>), Ok(1));
    assert_eq!(cache.update(1, |value| Some(value? + 1)), Ok(Some(2)));
    assert_eq!(readings.load(SeqCst), 1);
    (2..22).for_each(|key| cache.insert_for(key, key, CENTURY).unwrap());
    assert_eq!(readings.load(SeqCst), 21);
}

#[test]
fn the_default_clock_ends_a_hung_load_without_the_timers_of_a_runtime() {
    let cache = builder(9).load_timeout(ms(5)).build().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    let hung = cache.get_or_load(1, |_| std::future::pending::<Result<_, ()>>());
    let timed_out = synod_cache::LoadError::TimedOut(ms(5));
    assert_eq!(runtime.unwrap().block_on(hung), Err(timed_out));
}

#[test]
fn a_heavier_value_reports_its_replacement_before_its_evictions() {
    let removals = Removals::default();
    let weighted = builder(10).weigher(|_, value| *value);
    let (cache, _) = build(weighted.listener(removals.listener()));
    (0..10).for_each(|key| cache.insert(key, 1).unwrap());

    cache.insert(0, 4).unwrap();
    let causes = Vec::from_iter(removals.take().into_iter().map(|(.., cause)| cause));
    assert_eq!(causes[0], Cause::Replaced);
    assert_eq!(causes[1..], [Cause::Evicted; 3]);
    assert_eq!(cache.stats().evictions, 3);
}

#[test]
fn a_group_is_invalidated_with_its_running_loads() {
    let (cache, _) = build(builder(4096));
    (0..100).for_each(|key| cache.insert(key, key % 10).unwrap());
    load(&cache, 103, &|| {
        cache.invalidate_if(|_, customer| *customer == 3);
        3
    });
    assert!((0..104).all(|key| cache.get(&key).is_some() == (key < 100 && key % 10 != 3)));
}

#[test]
fn scans_meet_each_key_once_though_hashes_collide() {
    #[derive(Clone, PartialEq, Eq)]
    struct Colliding(u64);

    impl Hash for Colliding {
        fn hash<H: Hasher>(&self, hasher: &mut H) {
            hasher.write_u64(self.0 % 3);
        }
    }

    let clock = ManualClock::default();
    let cache = Cache::builder(4096).clock(clock.clone()).build().unwrap();
    for key in 0..90 {
        cache.insert_for(Colliding(key), key, ms(key + 1)).unwrap();
    }
    let mut met = Vec::new();
    cache.invalidate_if(|_, value| {
        met.push(*value);
        // The predicate holds no lock.
        cache.invalidate(&Colliding(100));
        value % 2 == 0
    });
    met.sort_unstable();
    assert_eq!((met, cache.len()), (Vec::from_iter(0..90), 45));
    cache.invalidate_keys(|key| key.0 >= 60);
    clock.set(at(30));
    cache.remove_expired();
    assert_eq!(cache.len(), 15);
}

#[test]
fn a_listener_and_a_weigher_may_call_back_into_the_cache() {
    let handle = Arc::new(OnceLock::<Numbers>::new());
    let (weighing, listening) = (Arc::downgrade(&handle), Arc::downgrade(&handle));
    let weigher = move |key: &u64, _: &u64| {
        let handle = weighing.upgrade().unwrap();
        handle.get().unwrap().invalidate(&(key + 1000));
        1
    };
    let listener = move |key, value, _| {
        let handle = listening.upgrade().unwrap();
        if key < 100 {
            load(handle.get().unwrap(), key + 100, &|| value);
        }
    };
    let calling_back = builder(4).weigher(weigher).listener(listener);
    let (cache, clock) = build(calling_back.time_to_live(ms(9)));
    let cache = handle.get_or_init(|| cache);
    for key in 0..20 {
        cache.insert(key, 1).unwrap();
        load(cache, key + 20, &|| 1);
    }
    let removals: [&dyn Fn(); 4] = [
        &|| cache.invalidate(&50),
        &|| cache.invalidate_all(),
        &|| cache.remove_expired(),
        &|| _ = cache.get(&50),
    ];
    for (round, remove) in (1..).zip(removals) {
        cache.invalidate_all();
        cache.invalidate_all();
        cache.insert(50, round).unwrap();
        clock.set(at(round * 10));
        remove();
        assert_eq!(cache.get(&150), Some(round));
    }
}

#[test]
fn a_listener_or_weigher_that_panics_leaves_the_cache_intact() {
    let weigher = |_: &u64, value: &u64| if *value == 99 { crash() } else { 1 };
    let crashing = builder(2).weigher(weigher).listener(|_, _, _| crash());
    let (cache, _) = build(crashing.max_loads(1));
    let panics = |call: &dyn Fn()| assert!(catch_unwind(AssertUnwindSafe(call)).is_err());
    panics(&|| _ = cache.insert(1, 99));
    panics(&|| _ = load(&cache, 1, &|| 99));
    assert_eq!((load(&cache, 1, &|| 1), load(&cache, 2, &|| 2)), (1, 2));
    panics(&|| _ = load(&cache, 3, &|| 3));
    panics(&|| _ = cache.insert(3, 4));
    assert_eq!((cache.get(&3), cache.len()), (Some(4), 2));
    panics(&|| cache.invalidate_all());
    assert_eq!((cache.len(), load(&cache, 3, &|| 5)), (0, 5));
}

#[test]
fn f4_a_thread_takes_over_from_a_blocked_loader() {
    let cache = builder(9).load_timeout(ms(20)).build().unwrap();
    let ((began, has_begun), (release, is_released)) = (mpsc::channel(), mpsc::channel());
    thread::scope(|scope| {
        let cache = &cache;
        let blocked = scope.spawn(move || {
            cache.get_or_load_blocking(1, |_| {
                began.send(()).unwrap();
                is_released.recv()
            })
        });
        has_begun.recv().unwrap();
        // A pause of this thread beyond two time-outs ends a call.
        let second = (0..100).find_map(|_| cache.get_or_load_blocking(1, |_| Ok::<_, ()>(2)).ok());
        release.send(1).unwrap();
        assert_eq!((blocked.join().unwrap(), second), (Ok(1), Some(2)));
    });
    assert_eq!(cache.get(&1), Some(2));
}

/// The simulation has one thread, and so never interrupts a call between its awaits.
#[test]
fn f5_no_thread_reads_a_value_from_before_an_invalidation() {
    let (cache, _) = build(builder(3));
    let [source, invalidated]: [[AtomicU64; 4]; 2] = Default::default();
    let is_done = AtomicBool::new(false);
    let read = |seed| {
        let mut random = Rng::new(seed);
        for _ in 0..4000 {
            let key = random.below(4) as usize;
            let least = invalidated[key].load(SeqCst);
            let value = load(&cache, key as u64, &|| {
                let value = source[key].load(SeqCst);
                if value % 16 == 0 {
                    thread::yield_now();
                }
                value
            });
            assert!(value >= least && cache.weight() <= 3);
        }
    };
    thread::scope(|scope| {
        let readers = [1, 2, 3].map(|seed| scope.spawn(move || read(seed)));
        scope.spawn(|| {
            let mut random = Rng::new(0);
            while !is_done.load(SeqCst) {
                let key = random.below(4);
                let value = source[key as usize].fetch_add(1, SeqCst) + 1;
                match random.below(6) {
                    0 => cache.invalidate_if(|of, _| *of == key),
                    2 => cache.invalidate_keys(|of| *of == key),
                    3 => cache.invalidate_all(),
                    1 => cache.insert(key, value).unwrap(),
                    _ => cache.invalidate(&key),
                }
                invalidated[key as usize].store(value, SeqCst);
            }
        });
        let results = readers.map(|reader| reader.join());
        is_done.store(true, SeqCst);
        assert!(results.iter().all(Result::is_ok));
    });
}

#[test]
fn invalidate_all_touches_no_entry_and_its_room_is_free_at_once() {
    let cache = Cache::builder(4096)
        .clock(ManualClock::default())
        .build()
        .unwrap();
    let old = Arc::new(());
    (0..9000).for_each(|key| cache.insert(key, Arc::clone(&old)).unwrap());
    let before = (Arc::strong_count(&old), cache.stats().evictions);
    cache.invalidate_all();
    assert_eq!(Arc::strong_count(&old), before.0);
    assert_eq!((cache.len(), cache.weight()), (0, 0));
    assert!((0..9000).all(|key| cache.get(&key).is_none()));

    (9000..12_000).for_each(|key| cache.insert(key, Arc::default()).unwrap());
    assert_eq!((cache.len(), Arc::strong_count(&old)), (3000, 1));
    assert_eq!(cache.stats().evictions, before.1);

    cache.insert(0, Arc::clone(&old)).unwrap();
    cache.invalidate_all();
    cache.remove_expired();
    assert_eq!(Arc::strong_count(&old), 1);
}

/// The key 0 is a setting, from which the loaders of all other keys derive their values.
#[test]
fn f5_invalidate_all_leaves_no_value_that_is_derived_from_an_earlier_entry() {
    for has_listener in [false, true] {
        let removals = Removals::default();
        let mut settings = builder(1 << 20);
        if has_listener {
            settings = settings.listener(removals.listener());
        }
        let (cache, _) = build(settings);
        let [setting, pages]: [AtomicU64; 2] = Default::default();
        let is_done = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(SeqCst) && pages.load(SeqCst) < 20_000 {
                    let page = pages.fetch_add(1, SeqCst) + 1;
                    load(&cache, page, &|| load(&cache, 0, &|| setting.load(SeqCst)));
                }
            });
            while pages.load(SeqCst) < 5000 {
                thread::yield_now();
            }
            setting.store(1, SeqCst);
            cache.invalidate_all();
            is_done.store(true, SeqCst);
        });
        assert!((0..=pages.load(SeqCst)).all(|page| cache.get(&page) != Some(0)));
        if has_listener {
            let stats = cache.stats();
            let stored = stats.loads - stats.discarded_loads;
            assert_eq!((removals.take().len() + cache.len()) as u64, stored);
        }
    }
}
