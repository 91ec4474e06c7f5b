//! Waiting, modes, and bad requests.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures::future::join_all;
use synod_lock::{Config, Error, Mode, ServerError, TokioClock};
use synod_testkit::texts::assert_fails;
use tokio::time::{Instant, sleep};

use crate::support::{Network, TTL, client, memory, ms};

#[tokio::test(start_paused = true)]
async fn waiters_are_served_in_order_with_one_wakeup_for_each_release() {
    for clients in [1, 100] {
        let (network, order) = (Network::new(1), &RefCell::new(Vec::new()));
        let all = &Vec::from_iter((0..clients).map(|_| client(&network)));
        let began = Instant::now();
        join_all((0..100).map(async |task| {
            sleep(ms(task)).await;
            let _held = all[task as usize % clients]
                .acquire("a", TTL)
                .await
                .unwrap();
            order.borrow_mut().push(task);
            sleep(ms(10)).await;
        }))
        .await;
        assert!(order.borrow().is_sorted() && began.elapsed() < ms(1_400));
        let path = network.path(0);
        assert_eq!(path.wakeups, 99);
        assert!(path.requests <= 300, "{}", path.requests);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_wakeup_costs_one_poll_interval() {
    let network = Network::new(1);
    network.path(0).loses_wakeups = true;
    let locks = client(&network);
    let held = locks.acquire("a", TTL).await.unwrap();
    tokio::spawn(held.run(async |_| sleep(ms(100)).await));
    drop(locks.acquire("a", TTL).within(ms(2_010)).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn all_waiters_of_a_client_end_at_their_limit_or_after_an_outage() {
    let network = Network::new(1);
    let locks = client(&network);
    let _held = locks.acquire("a", TTL).label("first").await.unwrap();
    join_all([300, 100, 200, 300].map(async |limit| {
        let began = Instant::now();
        let error = locks.acquire("a", TTL).within(ms(limit)).await.unwrap_err();
        assert_eq!(error, Error::Held { by: "first".into() });
        assert_eq!(began.elapsed(), ms(limit));
    }))
    .await;
    network.path(0).is_down = true;
    let began = Instant::now();
    for result in join_all((0..100).map(|_| locks.acquire("b", TTL).into_future())).await {
        assert!(matches!(
            result,
            Err(Error::Server(ServerError::Unreachable(_)))
        ));
    }
    assert!((ms(90_000)..ms(92_010)).contains(&began.elapsed()));
}

#[tokio::test(start_paused = true)]
async fn each_mode_admits_its_number_of_holders() {
    for (mode, expected) in [
        (Mode::Exclusive, 1),
        (Mode::Permit(3), 3),
        (Mode::Shared, 10),
    ] {
        let (server, inside) = (memory(), Cell::new(0));
        let counts = join_all((0..10).map(async |_| {
            let _held = client(&server).acquire("a", TTL).mode(mode).await.unwrap();
            inside.update(|count| count + 1);
            sleep(TTL).await;
            inside.replace(inside.get() - 1)
        }));
        assert_eq!(counts.await.into_iter().max(), Some(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn several_locks_in_opposite_orders_do_not_deadlock() {
    let network = Network::new(1);
    join_all([["a", "b"], ["b", "a"]].map(async |names| {
        let locks = client(&network);
        let all = locks
            .acquire_all(names.map(|name| locks.acquire(name, TTL).within(ms(100))))
            .await
            .unwrap();
        all.run(async |fences| assert_eq!(fences[0].name(), names[0]))
            .await
            .unwrap();
    }))
    .await;
}

#[tokio::test(start_paused = true)]
async fn bad_requests_name_the_value_and_the_rule() {
    let network = Network::new(3);
    let locks = client(&network);
    let named = |name: &str| locks.acquire(name, TTL);
    let good = || named("a");
    for (request, text) in [
        (named(""), "the name has 0 bytes"),
        (named(&"x".repeat(513)), "513 bytes, and must have 1 to 512"),
        (named("job\r\n"), "\"job\\r\\n\" must not contain"),
        (locks.acquire("a", ms(0)), "(0ns) must be between 10 ms"),
        (locks.acquire("a", Duration::MAX), "366 days"),
        (good().label("\u{1b}[2J"), "control character"),
        (good().mode(Mode::Permit(0)), "permits (0)"),
        (good().mode(Mode::Permit(2)), "one server, not 3"),
        (good().hold_at_least(TTL * 2), "(60s) must not exceed"),
        (good().hold_at_most(ms(0)), "longest hold (0ns)"),
    ] {
        assert_fails(request.await, text);
    }
    assert_fails(locks.acquire_all([good(), good()]).await, "only once");
    assert_eq!(network.path(0).requests, 0);
    drop(good().within(Duration::MAX).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_time_to_live_below_the_round_trip_is_refused() {
    let network = Network::new(1);
    network.path(0).inbound = ms(79);
    let error = client(&network).acquire("a", ms(50)).await.unwrap_err();
    assert_eq!(
        error,
        Error::TtlTooShort {
            ttl: ms(50),
            round_trip: ms(80)
        }
    );
}

#[tokio::test(start_paused = true)]
async fn claims_have_a_limit() {
    let open = |limit| {
        let mut config = Config::default();
        config.max_claims = limit;
        synod_lock::open_with(memory(), TokioClock::new(), config)
    };
    assert_fails(open(0), "max_claims (0)");
    let (locks, renewals) = open(1).unwrap();
    tokio::spawn(renewals.run());
    let held = locks.acquire("a", TTL).await.unwrap();
    assert_eq!(locks.acquire("b", TTL).await.unwrap_err(), Error::Busy(1));
    held.release().await.unwrap();
    drop(locks.acquire("b", TTL).await.unwrap());
}
