//! Limiters over a store that is slow or fails.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod_core::machine::Rng;
use synod_core::mem::ManualClock;
use synod_limit::distributed::{
    Distributed, Error, MemoryStore, Outage, Request, Share, Store, StoreError, Table, Verdict,
};
use synod_limit::{Basis, Bucket, Clock, Decision, Operation, Policy, Quota, Rule};
use synod_testkit::capture::Capture;

use crate::bucket::{WORST_CASES, peak};
use crate::harness::{Task, assert_says, at, at_once, ms};

/// A store that answers after a latency, or fails.
struct Remote {
    clock: ManualClock,
    store: MemoryStore,
    latency: Mutex<Duration>,
    failure: Mutex<Option<StoreError>>,
    requests: AtomicU64,
}

#[async_trait::async_trait]
impl Store for Remote {
    async fn decide(&self, request: &Request) -> Result<Verdict, StoreError> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        let (latency, failure) = (
            *self.latency.lock().unwrap(),
            self.failure.lock().unwrap().clone(),
        );
        self.clock.sleep_until(self.clock.now() + latency).await;
        match failure {
            Some(failure) => Err(failure),
            None => self.store.decide(request).await,
        }
    }
}

impl Remote {
    fn new() -> Arc<Self> {
        let clock = ManualClock::new();
        Arc::new(Self {
            store: MemoryStore::new(clock.clone()),
            clock,
            latency: Mutex::default(),
            failure: Mutex::default(),
            requests: 0.into(),
        })
    }

    fn limiter(
        self: &Arc<Self>,
        policy: impl Into<Policy<str>>,
        outage: Outage,
    ) -> Arc<Distributed> {
        Arc::new(
            Distributed::new("api", Arc::clone(self), policy, outage, self.clock.clone()).unwrap(),
        )
    }

    fn requests(&self) -> u64 {
        self.requests.load(Ordering::Relaxed)
    }
}

fn basis(limiter: &Distributed, key: &str) -> Option<Basis> {
    at_once(limiter.check(key))
        .ok()
        .map(|allowance| allowance.basis)
}

#[test]
fn a_table_answers_as_a_bucket_does_in_whole_microseconds() {
    let in_micros = |decision: Decision| {
        let micros = |time: Duration| time.as_nanos().div_ceil(1_000);
        decision
            .map(|allowance| {
                (
                    micros(allowance.delay),
                    allowance.remaining,
                    micros(allowance.reset),
                )
            })
            .map_err(|refused| refused.retry_after())
    };
    for (quota, _) in WORST_CASES {
        let (mut table, mut bucket, mut rng, mut now) =
            (Table::default(), Bucket::new(quota), Rng::new(7), at(0));
        for _ in 0..2_000 {
            now = now + ms(1 << rng.below(12)) / 4;
            let units = rng.below(4) as u32;
            let operation = [
                Operation::Take(units),
                Operation::Take(1),
                Operation::Peek(units),
                Operation::GiveBack(units / 3),
            ][rng.below(4) as usize];
            let verdict = table
                .apply(now, &Request::new("ada", quota, operation).unwrap())
                .unwrap();
            assert_eq!(
                in_micros(verdict.into()),
                in_micros(bucket.apply(now, operation)),
                "{quota}"
            );
        }
    }
}

#[test]
fn a_full_table_serves_its_keys_and_frees_expired_ones() {
    let mut table = Table::new(2);
    let mut take = |millis, key: &str| {
        table.apply(
            at(millis),
            &Request::new(key, Quota::per_second(2), Operation::Take(1)).unwrap(),
        )
    };
    assert!(take(0, "a").is_ok() && take(0, "b").is_ok() && take(0, "b").is_ok());
    assert_says(take(0, "c"), "2 records, and the limit is 2");
    assert!(take(501, "c").is_ok());
    table.advance(at(1_002));
    assert_eq!(table.records(), 0);
}

#[test]
fn the_application_chooses_the_answer_during_an_outage() {
    let remote = Remote::new();
    *remote.failure.lock().unwrap() = Some(StoreError::Unusable("full".into()));
    let quota = Quota::per_second(100);
    for (quota, outage, expected) in [
        (quota, Outage::Allow, [Some(Basis::Outage); 2]),
        (quota, Outage::Refuse, [None; 2]),
        (
            quota,
            Outage::Local(Quota::per_second(1)),
            [Some(Basis::Outage), None],
        ),
        (quota.dry_run(), Outage::Refuse, [Some(Basis::DryRun); 2]),
    ] {
        let limiter = remote.limiter(quota, outage);
        assert_eq!([(); 2].map(|()| basis(&limiter, "ada")), expected);
        assert_eq!(limiter.stats().outages, 2);
        assert_says(Err::<(), _>(limiter.stats().last_error.unwrap()), "full");
    }
    assert_says(
        at_once(remote.limiter(quota, Outage::Refuse).check("ada")),
        "cannot be used: full",
    );
}

#[test]
fn a_refusal_of_the_local_quota_may_follow_a_request_that_was_counted() {
    let remote = Remote::new();
    *remote.failure.lock().unwrap() = Some(StoreError::Unknown("reset".into()));
    let limiter = remote.limiter(Quota::per_second(9), Outage::Local(Quota::per_second(1)));
    at_once(limiter.check("ada")).unwrap();
    let error = at_once(limiter.check("ada")).unwrap_err();
    assert!(matches!(error, Error::Refused(_)) && error.may_have_effect());
}

#[test]
fn a_hung_store_delays_three_requests_and_then_one_a_second() {
    let capture = Capture::start();
    let remote = Remote::new();
    let limiter = remote.limiter(Quota::per_second(100), Outage::Refuse);
    *remote.latency.lock().unwrap() = Duration::MAX;
    for _ in 0..3 {
        let mut request = Task::waiting(limiter.check("ada"));
        remote.clock.advance(ms(500));
        assert!(matches!(
            request.poll(),
            Some(Err(Error::Store(StoreError::Unknown(_))))
        ));
    }
    assert_says(at_once(limiter.check("ada")), "not asked, after 3 failures");
    remote.clock.advance(ms(1000));
    // A probe that is dropped must not keep the store out of use.
    drop(Task::waiting(limiter.check("ada")));
    *remote.latency.lock().unwrap() = Duration::ZERO;
    assert_eq!((basis(&limiter, "ada"), remote.requests()), (None, 4));
    remote.clock.advance(ms(1000));
    assert_eq!(
        [(); 2].map(|()| basis(&limiter, "ada")),
        [Some(Basis::Quota); 2]
    );
    capture.assert_outage("limit_store");
}

#[test]
fn exempt_keys_and_bad_input_do_not_reach_the_store() {
    let remote = Remote::new();
    let policy = Policy::new(Quota::per_second(1)).rules(|key: &str| {
        if key == "vip" {
            Rule::Exempt
        } else {
            Rule::Default
        }
    });
    let limiter = remote.limiter(policy, Outage::Allow);
    assert_eq!(basis(&limiter, "vip"), Some(Basis::Exempt));
    assert_says(
        at_once(limiter.check(&"x".repeat(2000))),
        "2004 bytes, and must have at most 1024",
    );
    assert_says(at_once(limiter.apply("ada", Operation::Take(2))), "burst");
    assert_eq!(remote.requests(), 0);

    let new = |name, outage| {
        Distributed::new(
            name,
            Arc::clone(&remote),
            Quota::per_second(1),
            outage,
            ManualClock::new(),
        )
    };
    assert_says(new("a:b", Outage::Allow), "\"a:b\" must have");
    assert_says(new("api", Outage::Local(Quota::per_second(0))), "count");
    assert_says(
        new("api", Outage::Allow).unwrap().timeout(Duration::ZERO),
        "(0ns)",
    );
    assert_says(
        Share::new(Arc::clone(&limiter), "all", 2, ms(10)),
        "(1/s) must have a burst of at least the batch (2)",
    );
    assert_says(
        Share::new(Arc::clone(&limiter), "all", 0, ms(10)),
        "batch (0)",
    );
    assert_says(
        Share::new(limiter, "all", 1, Duration::ZERO),
        "lifetime (0ns)",
    );
}

/// Returns the most grants of four shares in any second, under a limit of exactly 100.
fn peak_of_shares(seed: u64, lifetime: Duration) -> usize {
    let (remote, mut rng) = (Remote::new(), Rng::new(seed));
    let limiter = || remote.limiter(Quota::sliding_log(100, ms(1000)), Outage::Refuse);
    let shares = [(); 4].map(|()| Share::new(limiter(), "all", 10, lifetime).unwrap());
    let (mut tasks, mut times, mut load) = (Vec::new(), Vec::new(), 0);
    for millis in (0..8_000).step_by(10) {
        remote.clock.advance_to(at(millis));
        if millis % 1_000 == 0 {
            load = [30_000, 1_000_000][rng.below(2) as usize];
        }
        for share in &shares {
            if rng.chance(load) {
                tasks.push(Task::new(share.check()));
            }
        }
        tasks.retain_mut(|task| {
            *remote.latency.lock().unwrap() = ms(10 * rng.below(4));
            task.poll()
                .map(|answer| times.extend(answer.map(|_| at(millis))))
                .is_none()
                && !rng.chance(20_000)
        });
    }
    peak(times, ms(1000))
}

#[test]
fn shares_overshoot_by_less_than_a_batch_each() {
    let peak = (0..20)
        .map(|seed| peak_of_shares(seed, ms(5_000)))
        .max()
        .unwrap();
    assert!((120..=100 + 4 * 9).contains(&peak), "{peak}");
}

#[test]
fn a_share_saves_requests_uses_the_last_units_and_lets_old_ones_expire() {
    let remote = Remote::new();
    let share = Share::new(
        remote.limiter(Quota::per_hour(35), Outage::Refuse),
        "all",
        10,
        ms(100),
    )
    .unwrap();
    assert_eq!(at_once(share.check()).unwrap().remaining, 34);
    remote.clock.advance(ms(100));
    assert_eq!(
        (0..20).filter(|_| at_once(share.check()).is_ok()).count(),
        20
    );
    assert_eq!(remote.requests(), 3);
    assert_eq!(
        (0..20).filter(|_| at_once(share.check()).is_ok()).count(),
        5
    );
    assert_eq!(remote.requests(), 3 + 1 + 20);
}

#[test]
fn a_dropped_fetch_lets_the_next_caller_fetch() {
    let remote = Remote::new();
    let share = Share::new(
        remote.limiter(Quota::per_hour(100), Outage::Refuse),
        "all",
        10,
        ms(100),
    )
    .unwrap();
    *remote.latency.lock().unwrap() = ms(10);
    drop(Task::waiting(share.check()));
    *remote.latency.lock().unwrap() = Duration::ZERO;
    assert!((0..10).all(|_| at_once(share.check()).is_ok()));
    assert_eq!(remote.requests(), 2);
}

#[test]
fn a_full_table_refuses_a_key_that_has_lost_one_of_its_records() {
    let mut table = Table::new(2);
    let mut take = |millis, key: &str, quota: &str| {
        table.apply(
            at(millis),
            &Request::new(key, quota.parse().unwrap(), Operation::Take(1)).unwrap(),
        )
    };
    take(0, "ada", "10/s, 1/h").unwrap();
    take(1_000, "forged", "1/h").unwrap();
    assert_eq!(
        take(1_000, "ada", "10/s, 1/h"),
        Ok(Verdict::Wait(ms(3_599_000)))
    );
}
