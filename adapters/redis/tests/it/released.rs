//! The keys that a release has written. The recording says what they contain.

use std::time::Duration;

use synod_core::mem::ManualClock;
use synod_limit::distributed::{Error, Outage};
use synod_limit::{self as limit, Quota, Refused};
use synod_lock::Token;
use synod_lock::protocol::{Operation, Outcome};
use synod_redis::LockSettings;
use synod_testkit::process::Signal;
use synod_testkit::recorded;

use crate::limits::{in_virtual_time, limiter};
use crate::process::Redis;
use crate::promotions::named;
use crate::support::{
    Direct, LONG, assert_says, backend, deploy, end_quarantine, open, owner, release, strict, urls,
};

const PERIOD: Duration = Duration::from_hours(100 * 24);

const QUOTAS: [Quota; 5] = [
    Quota::token_bucket(10, PERIOD),
    Quota::leaky_queue(10, PERIOD, 10),
    Quota::fixed_window(10, PERIOD),
    Quota::sliding_window(10, PERIOD),
    Quota::sliding_log(10, PERIOD),
];

async fn restore(release: &str) -> Redis {
    let redis = Redis::start().await;
    let mut command = redis::cmd("EVAL");
    command.arg(recorded!(release, "keys.lua")).arg(0);
    command.exec(&mut redis.client()).unwrap();
    redis
}

pub(crate) async fn a_holder_keeps_its_lock_and_tokens_grow() {
    locks("4cfb0ae", Token(7_258_118_402_860_702)).await;
    locks("d84831b1", Token(7_258_118_400_878_294)).await;
    locks("bb99846e", Token(7_258_118_401_250_646)).await;
    locks("845aac3e", Token(7_258_118_401_432_741)).await;
    locks("33df8490", Token(7_258_118_400_524_510)).await;
    locks("9d79b000", Token(7_258_118_400_502_220)).await;
    locks("92fbec9e", Token(7_258_118_402_539_253)).await;
    locks("0d6dc23b", Token(7_258_118_400_334_776)).await;
}

async fn locks(commit: &str, token: Token) {
    let redis = restore(commit).await;
    // The keys have the id of another server, as after a restart.
    end_quarantine(&redis.url()).await;
    let server = Direct::new(&redis.url());
    renew_and_release(&server, token).await;
    // The clock is earlier than the recorded token, so only the stored counter can exceed it.
    let next = Token(token.0 + 1);
    assert_eq!(server.take(owner(2, 1)).await, Ok(Some(next)));
}

/// A client would take a key that it cannot read for that of another library, and renew nothing.
pub(crate) async fn a_holder_keeps_a_key_that_it_shares_with_other_libraries() {
    shared_key("33df8490", Token(7_258_118_400_482_805)).await;
    shared_key("9d79b000", Token(7_258_118_400_492_252)).await;
    shared_key("92fbec9e", Token(7_258_118_402_503_063)).await;
    shared_key("0d6dc23b", Token(7_258_118_400_125_401)).await;
}

async fn shared_key(release: &str, token: Token) {
    let redis = restore(release).await;
    end_quarantine(&redis.url()).await;
    let settings = LockSettings::default().max_ttl(LONG).lock_prefix("shared:");
    let server = Direct::of(backend(&redis.url(), LONG).with(settings).unwrap());
    renew_and_release(&server, token).await;
    server.grant(owner(2, 1)).await;
}

async fn renew_and_release(server: &Direct, token: Token) {
    assert_eq!(server.take(owner(2, 0)).await, Ok(None));

    let mut holder = owner(1, 0);
    holder.claim.0 = 0;
    let renewal = Operation::Renew { token, ttl: LONG };
    assert_eq!(server.ask(holder, renewal).await, Outcome::Granted(token));
    server.ask(holder, release()).await;
}

pub(crate) async fn a_primary_misses_the_replica_that_it_has_had() {
    let refusal = "hears 0 of its 1 replicas";
    let redis = restore_replicas("bb99846e").await;
    strict(&redis.url()).refuses(refusal).await;
    end_quarantine(&redis.url()).await;

    // These counts have the mark "stopped", which also binds a client with the default settings.
    for release in ["845aac3e", "33df8490", "9d79b000", "92fbec9e", "0d6dc23b"] {
        let redis = restore_replicas(release).await;
        Direct::new(&redis.url()).refuses(refusal).await;
    }
}

async fn restore_replicas(release: &str) -> Redis {
    let redis = restore(release).await;
    // The count belongs to one process of the server, which outlasts an upgrade of its clients.
    let recorded: String = redis.query("HGET synod:server id");
    let info: redis::InfoDict = redis.query("INFO server");
    let present: String = info.get("run_id").unwrap();
    let count: String = redis.query("HGET synod:server replicas");
    let count = count.replace(&recorded, &present);
    redis.run_with("HSET synod:server replicas", count.as_bytes());
    redis
}

/// The keys are those of a primary with a replica, so their new server counts as promoted.
pub(crate) async fn a_server_knows_the_address_of_its_former_primary() {
    let redis = restore("0d6dc23b").await;
    let other = Direct::new(&redis.url());
    other.refuses("was promoted by hand").await;
    named(&redis).refuses("stays in quarantine").await;
}

pub(crate) async fn a_longer_list_needs_the_server_of_a_shorter_one() {
    let [second, third] = deploy().await;
    let servers = [restore("0d6dc23b").await, second, third];
    end_quarantine(&servers[0].url()).await;
    let locks = open(backend(&urls(&servers), LONG));
    // The other two servers are a majority, and grant the lock.
    assert_says(locks.try_acquire("job", LONG).await, "released");
    drop(locks.try_acquire("order:1", LONG).await.unwrap());

    // The client has used a name of the shorter list, so it needs that server for all its locks.
    servers[0].signal(Signal::KILL);
    assert!(locks.try_acquire("order:2", LONG).await.is_err());
}

/// Returns a clock a minute after the recording, because usage ends with time.
fn clock_for(redis: &Redis) -> ManualClock {
    let clock = ManualClock::new();
    clock.advance(Duration::from_secs(7_258_118_460));
    for key in redis.query::<Vec<String>>("KEYS synod:limit:*") {
        redis.run(&format!("HSET expiries {key} {}", u64::MAX));
    }
    clock
}

pub(crate) async fn limiters_keep_their_usage() {
    limits("4cfb0ae").await;
    limits("d84831b1").await;
    limits("bb99846e").await;
    limits("845aac3e").await;
    limits("33df8490").await;
    limits("9d79b000").await;
    limits("92fbec9e").await;
    limits("0d6dc23b").await;
}

async fn limits(release: &str) {
    let redis = restore(release).await;
    let clock = clock_for(&redis);
    let one_more = limit::Operation::Reserve {
        units: 1,
        within: PERIOD,
    };
    for quota in QUOTAS {
        let store = in_virtual_time(&redis, &clock, ("", ""));
        let limiter = limiter(store, quota, Outage::Refuse);
        for remaining in [6, 5] {
            let allowance = limiter.apply("ada", one_more).await.unwrap();
            assert_eq!(allowance.remaining, remaining, "{quota:?}");
        }
    }
}

pub(crate) async fn a_raised_bucket_keeps_its_mark() {
    for release in [
        "d84831b1", "bb99846e", "845aac3e", "33df8490", "9d79b000", "92fbec9e",
    ] {
        // Without the mark, the limiter would trust the lower count, and leave almost all units.
        assert_eq!(raised_bucket(release).await, 489);
    }
}

pub(crate) async fn a_raised_bucket_keeps_its_count() {
    assert_eq!(raised_bucket("0d6dc23b").await, 989);
}

/// Takes one unit, and returns the rest.
async fn raised_bucket(release: &str) -> u32 {
    let redis = restore(release).await;
    let store = in_virtual_time(&redis, &clock_for(&redis), ("", ""));
    let limiter = limiter(store, Quota::token_bucket(1000, PERIOD), Outage::Refuse);
    let allowance = limiter.apply("bob", limit::Operation::Take(1)).await;
    allowance.unwrap().remaining
}

pub(crate) async fn a_charged_bucket_keeps_its_debt() {
    charged_bucket("33df8490").await;
    charged_bucket("9d79b000").await;
    charged_bucket("92fbec9e").await;
    charged_bucket("0d6dc23b").await;
}

async fn charged_bucket(release: &str) {
    let redis = restore(release).await;
    let store = in_virtual_time(&redis, &clock_for(&redis), ("", ""));
    let limiter = limiter(store, QUOTAS[0], Outage::Refuse);

    // The debt of 15 units and the next unit take 160 days, of which a minute has passed.
    let refusal = limiter.apply("di", limit::Operation::Take(1)).await;
    let Err(Error::Refused(Refused::Wait(wait))) = refusal else {
        panic!("{refusal:?}");
    };
    assert_eq!(wait.as_secs().div_ceil(86_400), 160);
}

pub(crate) async fn a_bucket_remembers_a_step_of_the_clock() {
    stepped_bucket("bb99846e").await;
    stepped_bucket("845aac3e").await;
    stepped_bucket("33df8490").await;
    stepped_bucket("9d79b000").await;
    stepped_bucket("92fbec9e").await;
    stepped_bucket("0d6dc23b").await;
}

async fn stepped_bucket(release: &str) {
    let redis = restore(release).await;
    let store = in_virtual_time(&redis, &clock_for(&redis), ("", ""));
    let quota = Quota::token_bucket(10, Duration::from_secs(100));
    let limiter = limiter(store, quota, Outage::Refuse);

    // Without the mark, the return of the clock would refill 5 units.
    let allowance = limiter.apply("cy", limit::Operation::Take(1)).await;
    assert_eq!(allowance.unwrap().remaining, 3);
}
