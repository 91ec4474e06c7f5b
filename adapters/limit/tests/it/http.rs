//! The fields of responses, and the layer.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::iter::zip;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{Request, Response};
use axum::routing::get;
use synod_core::machine::Rng;
use synod_core::mem::ManualClock;
use synod_limit::distributed::{
    self, Distributed, MemoryStore, Outage, Store, StoreError, Verdict,
};
use synod_limit::{Admit, Bucket, KeyedLimiter, Operation, Policy, Quota, RateLimitLayer, Rule};
use synod_testkit::texts::assert_says;
use tower_layer::Layer as _;
use tower_service::Service;

use crate::harness::{Task, at, at_once, ms};

#[test]
fn the_policy_field_is_in_whole_seconds() {
    let quota = Quota::per_minute(100).and(Quota::token_bucket(5, ms(100)));
    assert_eq!(
        quota.policy_header(),
        "\"default\";q=100;w=60, \"limit2\";q=50;w=1"
    );
}

#[test]
fn the_limit_field_has_the_time_until_one_more_unit() {
    for quota in [
        "1000/h",
        "7/min burst 3",
        "5/min fixed-window",
        "2/min burst 4, 3000/h",
    ] {
        let quota: Quota = quota.parse().unwrap();
        let mut bucket = Bucket::new(quota);
        let mut rng = Rng::new(7);
        let mut now = at(0);
        for _ in 0..1_000 {
            now = now + ms(rng.below(20_000));
            let Ok(allowance) = bucket.take(now, rng.within(1, 3) as u32) else {
                continue;
            };
            let more = Operation::Peek(allowance.remaining + 1);
            let seconds = bucket.apply(now, more).unwrap_err().retry_after().unwrap();
            let expected = format!("\"default\";r={};t={seconds}", allowance.remaining);
            assert_eq!(allowance.header_for(&quota), Some(expected), "{quota}");
        }
    }
}

#[test]
fn the_limit_field_of_several_bandwidths_is_never_early() {
    for quota in [
        "100/min, 10/min sliding-log",
        "2/min burst 4, 30/h",
        "1/s burst 12, 12/min burst 5",
        "1/s burst 20, 10/min sliding-window",
    ] {
        let quota: Quota = quota.parse().unwrap();
        let (mut bucket, mut rng, mut now) = (Bucket::new(quota), Rng::new(7), at(0));
        for _ in 0..2_000 {
            now = now + ms(1 << rng.below(17)) / 2;
            let Ok(allowance) = bucket.check(now) else {
                continue;
            };
            let header = allowance.header_for(&quota).unwrap();
            let seconds: u64 = header.rsplit('=').next().unwrap().parse().unwrap();
            let more = bucket
                .clone()
                .peek(now + ms(1_000 * seconds), allowance.remaining + 1);
            assert!(more.is_ok(), "{quota}: {header}, {more:?}");
        }
    }
}

fn app(limiter: impl Admit<Key = String>) -> Router {
    let user = |request: &Request<Body>| request.uri().query().map(String::from);
    Router::new()
        .route("/", get(async || "hello"))
        .layer(RateLimitLayer::new(Arc::new(limiter), user))
}

fn request(uri: &str) -> Request<Body> {
    Request::get(uri).body(Body::empty()).unwrap()
}

fn summary(response: &Response<Body>) -> (u16, &str, &str) {
    let headers = response.headers();
    let field = |name| headers.get(name).map_or("", |it| it.to_str().unwrap());
    let status = response.status().as_u16();
    (status, field("ratelimit"), field("retry-after"))
}

#[test]
fn the_layer_tells_a_client_how_long_to_wait() {
    let clock = ManualClock::new();
    let mut app =
        app(KeyedLimiter::<str, _>::with_clock(Quota::per_minute(2), clock.clone()).unwrap());
    let mut call = |uri| at_once(app.call(request(uri))).unwrap();
    assert_eq!(summary(&call("/?ada")), (200, "\"default\";r=1;t=30", ""));
    assert_eq!(summary(&call("/?ada")), (200, "\"default\";r=0;t=30", ""));
    clock.advance(ms(500));
    assert_eq!(summary(&call("/?ada")), (429, "\"default\";r=0;t=30", "30"));
    assert_eq!(summary(&call("/?bob")).0, 200);
    assert_eq!(summary(&call("/")), (500, "", ""));
    clock.advance(Duration::from_secs(30));
    assert_eq!(summary(&call("/?ada")).0, 200);
}

#[test]
fn the_layer_announces_the_policy_of_each_key() {
    let policy = || {
        let quota = Quota::per_second(1).and(Quota::per_hour(1_000));
        Policy::new(quota).rules(|key: &str| match key {
            "paid" => Rule::Quota(Quota::per_minute(9)),
            "monitor" => Rule::Exempt,
            "suspended" => Rule::Quota(Quota::per_hour(0)),
            "both" => Rule::Quota(Quota::per_second(10).and(Quota::per_hour(0))),
            "trial" => Rule::Quota(Quota::per_hour(0).dry_run()),
            _ => Rule::Default,
        })
    };
    let clock = ManualClock::new();
    let store = MemoryStore::new(clock.clone());
    let shared = Distributed::new("api", store, policy(), Outage::Refuse, clock.clone());
    let local = KeyedLimiter::with_clock(policy(), clock);
    let both = r#""limit1";q=1;w=1, "default";q=1000;w=3600"#;
    let paid = r#""default";q=9;w=60"#;
    let zero = r#""default";q=0;w=3600"#;
    for mut app in [app(local.unwrap()), app(shared.unwrap())] {
        for (uri, status, limit, policy) in [
            ("/?ada", 200, r#""default";r=0;t=1"#, Some(both)),
            ("/?ada", 429, r#""default";r=0;t=1"#, Some(both)),
            ("/?paid", 200, r#""default";r=8;t=7"#, Some(paid)),
            ("/?monitor", 200, "", None),
            ("/?suspended", 429, r#""default";r=0"#, Some(zero)),
            ("/?both", 429, r#""default";r=0"#, Some(zero)),
            ("/?trial", 200, "", None),
        ] {
            let response = at_once(app.call(request(uri))).unwrap();
            assert_eq!(summary(&response).0, status);
            assert_eq!(summary(&response).1, limit);
            let field = response.headers().get("ratelimit-policy");
            assert_eq!(field.map(|value| value.to_str().unwrap()), policy);
        }
    }
}

#[test]
fn the_layer_takes_the_cost_of_each_request() {
    fn costly(limiter: impl Admit<Key = String>) -> Router {
        let cost = |request: &Request<Body>| request.uri().query().unwrap().parse().unwrap();
        let layer = RateLimitLayer::new(Arc::new(limiter), |_: &Request<Body>| Some("ada".into()));
        let app = Router::new().route("/", get(async || "hello"));
        app.layer(layer.cost(cost))
    }
    let both = |quota: Quota, clock: &ManualClock| {
        let store = MemoryStore::new(clock.clone());
        let shared = Distributed::new("api", store, quota, Outage::Refuse, clock.clone());
        let local = KeyedLimiter::<str, _>::with_clock(quota, clock.clone());
        [costly(local.unwrap()), costly(shared.unwrap())]
    };

    let clock = ManualClock::new();
    let refusals = [r#""default";r=3;t=12"#, r#""default";r=0;t=12"#];
    for (mut app, refusal) in zip(both(Quota::per_minute(10), &clock), refusals) {
        for (uri, expected) in [
            ("/?11", (429, "", "")),
            ("/?7", (200, r#""default";r=3;t=6"#, "")),
            ("/?0", (200, r#""default";r=3;t=6"#, "")),
            ("/?5", (429, refusal, "12")),
            ("/?3", (200, r#""default";r=0;t=6"#, "")),
        ] {
            assert_eq!(summary(&at_once(app.call(request(uri))).unwrap()), expected);
        }
    }
    for quota in ["10/min fixed-window", "10/min sliding-log", "20/s, 10/h"] {
        let [mut app, _] = both(quota.parse().unwrap(), &clock);
        let mut call = |uri| at_once(app.call(request(uri))).unwrap();
        assert_eq!(call("/?6").status(), 200);
        let refusal = call("/?6");
        let (status, limit, wait) = summary(&refusal);
        let expected = format!(r#""default";r=4;t={wait}"#);
        assert_eq!((status, limit), (429, &*expected), "{quota}");
        assert_eq!(call("/?4").status(), 200);
    }
    for mut app in both(Quota::leaky_queue(1, ms(100), 5), &clock) {
        assert_eq!(at_once(app.call(request("/?3"))).unwrap().status(), 200);
        assert_eq!(at_once(app.call(request("/?3"))).unwrap().status(), 429);
        let mut queued = Task::waiting(app.call(request("/?2")));
        clock.advance(ms(299));
        assert!(queued.poll().is_none());
        clock.advance(ms(1));
        assert_eq!(queued.poll().unwrap().unwrap().status(), 200);
    }
}

#[test]
fn the_layer_keeps_a_policy_that_the_service_has_set() {
    let daily = r#""daily";q=1000;w=86400"#;
    let handler = async move || ([("ratelimit-policy", daily)], "hello");
    let limiter = KeyedLimiter::<u8, _>::with_clock(Quota::per_minute(1), ManualClock::new());
    let layer = RateLimitLayer::new(Arc::new(limiter.unwrap()), |_: &Request<Body>| Some(0));
    let mut app: Router = Router::new().route("/", get(handler)).layer(layer);
    let response = at_once(app.call(request("/"))).unwrap();
    let policies = Vec::from_iter(response.headers().get_all("ratelimit-policy"));
    assert_eq!(policies, [daily, r#""default";q=1;w=60"#]);
}

#[test]
fn stacked_layers_announce_the_tighter_quota() {
    let stack = |outer: &str, inner: &str| {
        let layer = |quota: &str| {
            let quota: Quota = quota.parse().unwrap();
            let limiter = KeyedLimiter::<u8, _>::with_clock(quota, ManualClock::new()).unwrap();
            RateLimitLayer::new(Arc::new(limiter), |_: &Request<Body>| Some(0))
        };
        let app = Router::new().route("/", get(async || "hello"));
        let mut app: Router = app.layer(layer(inner)).layer(layer(outer));
        move || at_once(app.call(request("/"))).unwrap()
    };
    for (tight, loose) in [("1/min", "1000/min"), ("1/min", "1/s")] {
        for response in [stack(tight, loose)(), stack(loose, tight)()] {
            assert_eq!(summary(&response), (200, r#""default";r=0;t=60"#, ""));
            let policies = Vec::from_iter(response.headers().get_all("ratelimit-policy"));
            assert_eq!(policies, [r#""default";q=1;w=60"#]);
        }
    }
    let trial = stack("1/min, dry-run", "10/min")();
    assert_eq!(summary(&trial).1, r#""default";r=9;t=6"#);

    // The request that the inner layer refuses takes the last unit of the outer one.
    for (outer, limit, wait) in [
        ("2/min", r#""default";r=0;t=30"#, "30"),
        ("3/min", r#""default";r=0;t=1"#, "1"),
    ] {
        let mut call = stack(outer, "1/s");
        call();
        assert_eq!(summary(&call()), (429, limit, wait));
    }
}

/// A service that counts how often it was asked for a permit. Its body has no `From<String>`.
#[derive(Clone, Default)]
struct Counting(Arc<AtomicU32>);

impl Service<Request<u8>> for Counting {
    type Response = Response<usize>;
    type Error = Infallible;
    type Future = Ready<Result<Response<usize>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Request<u8>) -> Self::Future {
        ready(Ok(Response::new(0)))
    }
}

#[test]
fn a_waiting_or_refused_request_takes_no_inner_permit_and_the_application_words_the_refusal() {
    let clock = ManualClock::new();
    let inner = Counting::default();
    let client = |request: &Request<u8>| Some(*request.body());
    let quota = Quota::leaky_queue(1, ms(100), 2);
    let limiter = KeyedLimiter::<u8, _>::with_clock(quota, clock.clone()).unwrap();
    let mut service = RateLimitLayer::new(Arc::new(limiter), client)
        .on_refusal(|refusal| refusal.map(|_| 7))
        .layer(inner.clone());
    let mut call = || {
        at_once(std::future::poll_fn(|context| service.poll_ready(context))).unwrap();
        service.call(Request::new(1))
    };
    assert_eq!(at_once(call()).unwrap().status(), 200);
    let mut queued = Task::waiting(call());
    let refusal = at_once(call()).unwrap();
    assert_eq!((refusal.status().as_u16(), *refusal.body()), (429, 7));
    assert_eq!(inner.0.load(Ordering::Relaxed), 1);
    clock.advance(ms(100));
    assert_eq!(queued.poll().unwrap().unwrap().status(), 200);
    assert_eq!(inner.0.load(Ordering::Relaxed), 2);
}

#[test]
fn the_error_of_a_store_is_for_the_log_and_not_for_the_client() {
    struct Down;

    #[async_trait::async_trait]
    impl Store for Down {
        async fn decide(&self, _: &distributed::Request) -> Result<Verdict, StoreError> {
            Err(StoreError::Unreachable("cache.internal".into()))
        }
    }

    let quota = Quota::per_second(1);
    let limiter = Distributed::new("api", Down, quota, Outage::Refuse, ManualClock::new());
    let mut app = app(limiter.unwrap());
    let mut call = |key: &str| at_once(app.call(request(&format!("/?{key}")))).unwrap();
    assert_eq!(call(&"x".repeat(2000)).status(), 400);

    let response = call("ada");
    assert_eq!(summary(&response), (503, "", "1"));
    assert_says(
        response.extensions().get::<distributed::Error>().unwrap(),
        "cache.internal",
    );
    assert_eq!(
        at_once(axum::body::to_bytes(response.into_body(), 100)).unwrap(),
        "the store of the rate limiter has failed"
    );
}
