//! Limiters whose quota, clock or version changes.

use std::time::Duration;

use synod_core::mem::ManualClock;
use synod_limit::distributed::{Request, Store as _, Verdict};
use synod_limit::{Instant, Operation, Quota};
use synod_redis::RedisLimits;

use crate::limits::in_virtual_time;
use crate::process::Redis;

const TODAY: Instant = Instant::from_millis(1_798_000_020_000);
const SECOND: Duration = Duration::from_secs(1);

/// Each replaces a part of the script.
const CURRENT: (&str, &str) = ("", "");
const RELEASED: (&str, &str) = ("", include_str!("../released/4cfb0ae/limit.lua"));

fn clock_at(time: Instant) -> ManualClock {
    let clock = ManualClock::new();
    clock.advance_to(time);
    clock
}

/// Takes all units that are left, and returns their number.
async fn drain(store: &RedisLimits, key: &str, quota: &str) -> u32 {
    let quota: Quota = quota.parse().unwrap();
    let decide = async |operation| {
        let request = Request::new(key, quota, operation).unwrap();
        store.decide(&request).await.unwrap()
    };
    let Verdict::Granted { remaining, .. } = decide(Operation::Peek(0)).await else {
        return 0;
    };
    let verdict = decide(Operation::Take(remaining)).await;
    assert!(matches!(verdict, Verdict::Granted { .. }), "{verdict:?}");
    remaining
}

pub(crate) async fn a_raised_quota_keeps_the_units_that_either_version_has_taken() {
    let redis = Redis::start().await;
    let clock = clock_at(TODAY);
    let current = in_virtual_time(&redis, &clock, CURRENT);
    for (key, version) in [("ada", CURRENT), ("bob", RELEASED)] {
        let first = in_virtual_time(&redis, &clock, version);
        assert_eq!(drain(&first, key, "10/d").await, 10);
        assert_eq!(drain(&current, key, "10000/d").await, 9_990);
        assert_eq!(drain(&current, key, "10000/d").await, 0);
    }
}

pub(crate) async fn two_quotas_side_by_side_grant_no_more_than_the_higher() {
    let redis = Redis::start().await;
    let clock = clock_at(TODAY);
    let store = in_virtual_time(&redis, &clock, CURRENT);
    let mut granted = 0;
    // In each round the client pauses until the lower quota has room.
    for _ in 0..=20 {
        granted += drain(&store, "ada", "10/min").await;
        granted += drain(&store, "ada", "600/min").await;
        clock.advance(6 * SECOND);
    }
    assert!((10 + 20..=600 + 1_200).contains(&granted), "{granted}");
}

pub(crate) async fn a_clock_that_steps_back_neither_locks_out_nor_refills() {
    let redis = Redis::start().await;
    let before = in_virtual_time(&redis, &clock_at(TODAY), CURRENT);
    let jittered = in_virtual_time(&redis, &clock_at(TODAY - SECOND), CURRENT);
    for algorithm in ["", "fixed-window", "sliding-window", "sliding-log"] {
        let quota = format!("10/min {algorithm}");
        let clock = clock_at(TODAY - 3_610 * SECOND);
        let after = in_virtual_time(&redis, &clock, CURRENT);
        let one = Request::new("ada", quota.parse().unwrap(), Operation::Take(1)).unwrap();
        before.decide(&one).await.unwrap();
        assert_eq!(drain(&jittered, "ada", &quota).await, 9, "{quota}");
        assert_eq!(drain(&after, "ada", &quota).await, 0, "{quota}");
        let Ok(Verdict::Wait(wait)) = after.decide(&one).await else {
            panic!("{quota} has refilled");
        };
        assert!((6 * SECOND..=66 * SECOND).contains(&wait), "{quota}");
        clock.advance(wait);
        assert!(drain(&after, "ada", &quota).await > 0, "{quota}");
    }
}

pub(crate) async fn a_clock_that_swings_refills_once() {
    let redis = Redis::start().await;
    for algorithm in ["", "fixed-window", "sliding-window", "sliding-log"] {
        let quota = format!("10/10s {algorithm}");
        for phase in [3, 15] {
            let mut granted = 0;
            for second in 0..90 {
                let clock = clock_at(TODAY + (second + second / phase % 2 * 11) * SECOND);
                let store = in_virtual_time(&redis, &clock, CURRENT);
                granted += drain(&store, &phase.to_string(), &quota).await;
            }
            assert!((80..=110).contains(&granted), "{quota}, {phase}: {granted}");
        }
    }
}
