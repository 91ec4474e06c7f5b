//! Measures `synod-limit` beside `governor`, `recloser` and tokio. README.md has the method.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::{Ready, ready};
use std::hint::black_box;
use std::net::{IpAddr, Ipv4Addr};
use std::num::NonZeroU32;
use std::pin::{Pin, pin};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use foldhash::fast::RandomState;
use governor::RateLimiter;
use governor::middleware::StateInformationMiddleware;
use governor::nanos::Nanos;
use http::{Request, Response};
use recloser::Recloser;
use synod_bench::{Bench, NoOptions, Result};
use synod_bench_adapters::{CPU, Pair, time, time_calls};
use synod_limit::breaker::Breaker;
use synod_limit::concurrency::Bulkhead;
use synod_limit::{
    Bucket, Instant, KeyedLimiter, Limiter, Operation, Quota, RateLimitLayer, TokioClock,
};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tower_layer::Layer as _;
use tower_service::Service;

/// A rate that no loop reaches.
const RATE: NonZeroU32 = NonZeroU32::new(1_000_000_000).unwrap();
const QUOTA: Quota = Quota::per_second(RATE.get());
const SAME: governor::Quota = governor::Quota::per_second(RATE);

/// Such a rate, at which a unit refills in no whole number of nanoseconds, as at 30 a second.
const FRACTIONAL: NonZeroU32 = NonZeroU32::new(300_000_000).unwrap();

const FIVE: NonZeroU32 = NonZeroU32::new(5).unwrap();

/// The time of the mock clock, in nanoseconds.
static NOW: AtomicU64 = AtomicU64::new(0);

struct MockClock;

impl governor::clock::Clock for MockClock {
    type Instant = Nanos;

    fn now(&self) -> Nanos {
        NOW.load(Relaxed).into()
    }
}

fn main() -> ExitCode {
    synod_bench::main("limit", |bench, NoOptions {}| {
        bucket(bench)?;
        keyed(bench)?;
        clients(bench)?;
        vacancies(bench)?;
        layer(bench)?;
        breaker(bench);
        bulkhead(bench)?;
        let table = bench.table(
            "memory",
            "The heap that a keyed limiter keeps for each client",
        );
        table.count("limit-memory", &[])
    })
}

fn bucket(bench: &Bench) -> Result {
    let pair = Pair {
        table: bench.table("bucket", "Decisions of one token bucket"),
        names: ["synod-limit", "governor"],
        passes: bench.passes(15, 5),
    };
    let advance = || _ = NOW.fetch_add(1_000_000, Relaxed);
    let now = || Instant::from_nanos(NOW.load(Relaxed));

    let mut ours = Bucket::new(QUOTA);
    let theirs = RateLimiter::direct_with_clock(SAME, MockClock);
    // A limiter lives in the memory of an application, not in the registers of this loop.
    let (ours, theirs) = (black_box(&mut ours), black_box(&theirs));
    pair.compare(
        "time passed in",
        advance,
        || assert!(ours.check(now()).is_ok()),
        || assert!(theirs.check().is_ok()),
    );

    let theirs = RateLimiter::direct_with_clock(SAME, MockClock)
        .with_middleware::<StateInformationMiddleware>();
    let theirs = black_box(&theirs);
    pair.compare(
        "time passed in, remaining units",
        advance,
        || ours.check(now()).expect("a grant").remaining,
        || theirs.check().expect("a grant").remaining_burst_capacity(),
    );

    let ours = Limiter::new(QUOTA)?;
    let theirs = RateLimiter::direct(SAME);
    let (ours, theirs) = (black_box(&ours), black_box(&theirs));
    pair.compare(
        "shared, with a clock",
        || (),
        || assert!(ours.check().is_ok()),
        || assert!(theirs.check().is_ok()),
    );

    pair.compare(
        "shared, five units",
        || (),
        || assert!(ours.apply(Operation::Take(FIVE.get())).is_ok()),
        || assert!(matches!(theirs.check_n(FIVE), Ok(Ok(())))),
    );
    pair.compare(
        "shared, acquire",
        || (),
        || assert!(at_once(ours.acquire(1, Duration::MAX)).is_ok()),
        || at_once(theirs.until_ready()),
    );
    let sides: [&dyn Fn(u64, u64) -> f64; 2] = [
        &filled(1, |_| ours.check().is_ok()),
        &filled(1, |_| theirs.check().is_ok()),
    ];
    in_turns(&pair, "shared, two threads", 2, sides);

    let ours = Limiter::new(Quota::per_second(FRACTIONAL.get()))?;
    let theirs = RateLimiter::direct(governor::Quota::per_second(FRACTIONAL));
    let (ours, theirs) = (black_box(&ours), black_box(&theirs));
    pair.compare(
        "shared, fractional interval",
        || (),
        || assert!(ours.check().is_ok()),
        || assert!(theirs.check().is_ok()),
    );

    let ours = Limiter::new(Quota::per_hour(1))?;
    let theirs = RateLimiter::direct(governor::Quota::per_hour(NonZeroU32::MIN));
    assert!(ours.check().is_ok() && theirs.check().is_ok());
    let (ours, theirs) = (black_box(&ours), black_box(&theirs));
    pair.compare(
        "shared, refused",
        || (),
        || assert!(ours.check().is_err()),
        || assert!(theirs.check().is_err()),
    );
    Ok(())
}

fn keyed(bench: &Bench) -> Result {
    let table = bench.table("keyed", "Decisions for uniformly random keys");
    let subjects = [
        "synod-limit",
        "synod-limit, other keys",
        "governor, DashMap",
        "governor, HashMap",
    ];
    for keys in [10_000, 1_000_000] {
        let ours = KeyedLimiter::new(QUOTA)?;
        let compared = KeyedLimiter::new(QUOTA)?;
        let sharded = RateLimiter::dashmap_with_hasher(SAME, RandomState::default());
        let locked = RateLimiter::hashmap_with_hasher(SAME, RandomState::default());
        let sides: [&dyn Fn(u64, u64) -> f64; 4] = [
            &filled(keys, |key| ours.check(key).is_ok()),
            &filled(keys, |key| compared.check(&(*key,)).is_ok()),
            &filled(keys, |key| sharded.check_key(key).is_ok()),
            &filled(keys, |key| locked.check_key(key).is_ok()),
        ];
        for (name, threads) in [("one thread", 1), ("two threads", 2)] {
            let case = format!("{keys} keys, {name}");
            for turn in table.turns(case, subjects, bench.passes(15, 3)) {
                turn.record([(CPU, sides[turn.index](threads, turn.pass as u64))]);
            }
        }
    }
    Ok(())
}

fn clients(bench: &Bench) -> Result {
    let pair = Pair {
        table: bench.table("clients", "Decisions for addresses and texts"),
        names: ["synod-limit", "governor"],
        passes: bench.passes(15, 3),
    };
    let quota = Quota::per_second(FRACTIONAL.get());
    let same = governor::Quota::per_second(FRACTIONAL);
    let compare = |case: &str, sides: [&dyn Fn(u64, u64) -> f64; 2]| {
        in_turns(&pair, &format!("{case}, one thread"), 1, sides);
        in_turns(&pair, &format!("{case}, two threads"), 2, sides);
    };

    let texts = Vec::from_iter((0..10_000).map(|number| format!("user-{number}")));
    let ours = KeyedLimiter::<str>::new(quota)?;
    let theirs = RateLimiter::dashmap_with_hasher(same, RandomState::default());
    let text = |key: &u64| &texts[*key as usize];
    let check = |key: &u64| ours.check(text(key)).is_ok();
    let check_key = |key: &u64| theirs.check_key(text(key)).is_ok();
    let acquire = |key: &u64| at_once(ours.acquire(text(key), 1, Duration::MAX)).is_ok();
    let until_ready = |key: &u64| {
        at_once(theirs.until_key_ready(text(key)));
        true
    };
    for (case, keys) in [("one text", 1), ("10000 texts", 10_000)] {
        compare(case, [&filled(keys, check), &filled(keys, check_key)]);
    }
    compare(
        "10000 texts, acquire",
        [&filled(10_000, acquire), &filled(10_000, until_ready)],
    );

    if bench.pick(true, false) {
        let texts = Vec::from_iter((0..1_000_000).map(|number| format!("user-{number}")));
        let check = |key: &u64| ours.check(&texts[*key as usize]).is_ok();
        let check_key = |key: &u64| theirs.check_key(&texts[*key as usize]).is_ok();
        compare(
            "1000000 texts",
            [&filled(1_000_000, check), &filled(1_000_000, check_key)],
        );
    }

    let ours = KeyedLimiter::new(quota)?;
    let theirs = RateLimiter::dashmap_with_hasher(same, RandomState::default());
    let address = |key: u64| IpAddr::from(Ipv4Addr::from_bits(key as u32));
    let check = |key: &u64| ours.check(&address(*key)).is_ok();
    let check_key = |key: &u64| theirs.check_key(&address(*key)).is_ok();
    compare(
        "1000000 addresses",
        [&filled(1_000_000, check), &filled(1_000_000, check_key)],
    );

    // The table of `synod-limit` is then full, while that of `governor` keeps growing.
    assert!((1_000_000..1_200_000).all(|key| check(&key) && check_key(&key)));
    let (mut ours, mut theirs) = (1_200_000.., 1_200_000..);
    pair.compare(
        "a new address each time",
        || (),
        || assert!(ours.next().is_some_and(|key| check(&key))),
        || assert!(theirs.next().is_some_and(|key| check_key(&key))),
    );
    Ok(())
}

/// A caller takes the earliest vacancy of a queue, and leaves it again.
fn vacancies(bench: &Bench) -> Result {
    let table = bench.table("vacancies", "A caller of `acquire` that stops waiting");
    for count in [10, 100, 1_000] {
        let limiter = Limiter::new(Quota::per_hour(1))?;
        limiter.check()?;
        let wait = || waiting(limiter.acquire(1, Duration::MAX));
        let callers = Vec::from_iter((0..count).map(|_| wait()));
        // The units at the end of a queue would be given back.
        let _last = wait();
        drop(callers);
        let case = format!("{count} vacancies");
        for turn in table.turns(case, ["synod-limit"], bench.passes(3, 1)) {
            turn.record([(CPU, time(20_000, || (0..20_000).for_each(|_| drop(wait()))))]);
        }
    }
    Ok(())
}

fn layer(bench: &Bench) -> Result {
    let pair = Pair {
        table: bench.table(
            "layer",
            "An HTTP request that gets two fields about its quota",
        ),
        names: ["synod-limit", "governor"],
        passes: bench.passes(9, 3),
    };
    let mut ours = RateLimitLayer::local(QUOTA, |_: &Request<()>| Some(7_u64))?.layer(Empty);
    let theirs = RateLimiter::dashmap_with_hasher(SAME, RandomState::default())
        .with_middleware::<StateInformationMiddleware>();
    pair.compare(
        "granted",
        || (),
        || at_once(ours.call(Request::new(()))),
        || {
            let state = theirs.check_key(&7_u64).expect("a grant");
            let Ok(mut response) = at_once(Box::pin(Empty.call(Request::new(()))));
            let headers = response.headers_mut();
            headers.insert("x-ratelimit-limit", state.quota().burst_size().get().into());
            headers.insert(
                "x-ratelimit-remaining",
                state.remaining_burst_capacity().into(),
            );
            response
        },
    );
    Ok(())
}

fn breaker(bench: &Bench) {
    let pair = Pair {
        table: bench.table("breaker", "A call that succeeds in a circuit breaker"),
        names: ["synod-limit", "recloser"],
        passes: bench.passes(9, 3),
    };
    let ours = Breaker::default();
    let theirs = Recloser::default();
    let work = || black_box(Ok::<(), ()>(()));
    let sides: [&dyn Fn(u64, u64) -> f64; 2] = [
        &filled(1, |_| at_once(ours.call(async { work() })).is_ok()),
        &filled(1, |_| theirs.call(work).is_ok()),
    ];
    in_turns(&pair, "one thread", 1, sides);
    in_turns(&pair, "two threads", 2, sides);
}

fn bulkhead(bench: &Bench) -> Result {
    let pair = Pair {
        table: bench.table("bulkhead", "A permit that is taken and freed"),
        names: ["synod-limit", "tokio"],
        passes: bench.passes(9, 3),
    };
    let ours = Bulkhead::new(100)?;
    let theirs = Semaphore::new(100);
    let sides: [&dyn Fn(u64, u64) -> f64; 2] = [
        &filled(1, |_| at_once(ours.acquire()).is_ok()),
        &filled(1, |_| at_once(theirs.acquire()).is_ok()),
    ];
    in_turns(&pair, "one thread", 1, sides);
    in_turns(&pair, "two threads", 2, sides);

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()?;
    let _timers = runtime.enter();
    let ours = Bulkhead::builder(1).queue(1_001, Duration::from_hours(1));
    let (ours, theirs) = (ours.build(TokioClock::new())?, Semaphore::new(1));
    let ours = queued(|| ours.acquire());
    let theirs = queued(|| timeout(Duration::from_hours(1), theirs.acquire()));
    pair.compare("1000 waiters", || (), ours, theirs);
    Ok(())
}

/// Returns a step in which a new caller joins 1,000 waiters, and the first of them gets the permit.
fn queued<T, E, F: Future<Output = std::result::Result<T, E>>>(
    acquire: impl Fn() -> F,
) -> impl FnMut() {
    let mut permit = at_once(acquire()).ok();
    let mut queue = VecDeque::from_iter((0..1_000).map(|_| waiting(acquire())));
    move || {
        queue.push_back(waiting(acquire()));
        drop(permit.take().expect("a permit"));
        permit = queue.pop_front().and_then(|first| at_once(first).ok());
    }
}

/// A service that answers at once.
#[derive(Clone)]
struct Empty;

impl Service<Request<()>> for Empty {
    type Response = Response<String>;
    type Error = Infallible;
    type Future = Ready<std::result::Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::result::Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Request<()>) -> Self::Future {
        ready(Ok(Response::default()))
    }
}

/// Returns a future after its first poll, in which it must wait.
fn waiting<F: Future>(future: F) -> Pin<Box<F>> {
    let mut future = Box::pin(future);
    let poll = future
        .as_mut()
        .poll(&mut Context::from_waker(Waker::noop()));
    assert!(poll.is_pending(), "the caller must wait");
    future
}

/// Measures two results of [`filled`].
fn in_turns(pair: &Pair<'_>, case: &str, threads: u64, sides: [&dyn Fn(u64, u64) -> f64; 2]) {
    for turn in pair.table.turns(case, pair.names, pair.passes) {
        turn.record([(CPU, sides[turn.index](threads, turn.pass as u64))]);
    }
}

/// Returns the output of a future that has no reason to wait.
#[inline(always)]
fn at_once<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("no loop reaches the rate"),
    }
}

/// Gives a limiter all keys. The result takes a number of threads and a seed, and times one thread
/// while the others call the same limiter.
fn filled(keys: u64, check: impl Fn(&u64) -> bool + Sync) -> impl Fn(u64, u64) -> f64 {
    // A key of `synod-limit` gets its slot at its second request.
    assert!((0..keys).chain(0..keys).all(|key| check(&key)));
    move |threads, mut seed| {
        let check = &check;
        let grants = move |state: &mut u64| {
            *state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            check(&(((*state >> 32) * keys) >> 32))
        };
        let end = &Flag(AtomicBool::new(false));
        std::thread::scope(|scope| {
            for other in 1..threads {
                let mut seed = seed + (other << 40);
                scope.spawn(move || {
                    while !end.0.load(Relaxed) {
                        assert!(grants(&mut seed));
                    }
                });
            }
            // A panic before the flag is set would wait for the other threads forever.
            let mut are_granted = true;
            let nanos = time_calls(|| (), &mut || are_granted &= grants(&mut seed));
            end.0.store(true, Relaxed);
            assert!(are_granted);
            nanos
        })
    }
}

/// A flag in a cache line of its own, which the timed thread does not write.
#[repr(align(128))]
struct Flag(AtomicBool);
