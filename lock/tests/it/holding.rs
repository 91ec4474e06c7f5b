//! Renewals, losses and fences.

use std::future::pending;

use futures::FutureExt as _;
use synod_core::mem::ManualClock;
use synod_lock::{Error, HighWater, Lost, MemoryLocks, Mode, ServerError, TokioClock};
use synod_testkit::capture::Capture;
use tokio::time::{Instant, sleep};

use crate::support::{Network, TTL, client, memory, ms};

#[tokio::test(start_paused = true)]
async fn l1_a_late_release_leaves_the_next_holder_alone() {
    let network = Network::new(1);
    let old = client(&network).acquire("a", ms(500)).await.unwrap();
    network.path(0).outbound = ms(1_000);
    drop(old);
    let new = network.direct(0).acquire("a", TTL).await.unwrap();
    sleep(TTL * 2).await;
    new.release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn l3_the_holder_stops_before_the_server_grants_again() {
    for renewals in [0, 3] {
        let network = Network::new(1);
        network.path(0).inbound = ms(1_500);
        let old = client(&network).acquire("a", TTL).await.unwrap();
        assert_eq!(old.remaining(), Ok(TTL - ms(302) - ms(1_501)));
        sleep(TTL / 3 * renewals).await;
        network.path(0).is_down = true;
        let began = Instant::now();
        let _new = network.direct(0).acquire("a", TTL).await.unwrap();
        assert!(old.remaining().is_err() && began.elapsed() <= TTL);
    }
}

#[tokio::test(start_paused = true)]
async fn l4_a_failed_renewal_is_a_loss_only_at_the_deadline() {
    let capture = Capture::start();
    let network = Network::new(1);
    let held = client(&network).acquire("a", TTL).await.unwrap();
    network.path(0).is_down = true;
    sleep(TTL - ms(3_000)).await;
    network.path(0).is_down = false;
    sleep(TTL * 3).await;
    network.path(0).loses_replies = true;
    let deadline = Instant::now() + held.remaining().unwrap();
    let lost = held.run(async |_| pending::<()>().await).await.unwrap_err();
    assert_eq!(
        (lost, Instant::now()),
        (
            Lost::Expired(Some(ServerError::Unknown("reset".into()))),
            deadline
        )
    );
    sleep(ms(1)).await;
    capture.assert_outage("lock_server");
    capture.assert_lines(&[r#"kind="lost_lock" count=1 cause="\"a\": the lock may be lost"#]);
}

#[tokio::test(start_paused = true)]
async fn a_server_that_renews_has_not_recovered_while_it_refuses_acquisitions() {
    let capture = Capture::start();
    let network = Network::new(1);
    let locks = client(&network);
    let _held = locks.acquire("a", ms(3_000)).await.unwrap();
    network.path(0).is_full = true;
    for _ in 0..30 {
        locks.try_acquire("b", TTL).await.unwrap_err();
        sleep(ms(2_000)).await;
    }
    assert_eq!(capture.count("recovered"), 0);
    network.path(0).is_full = false;
    sleep(TTL).await;
    capture.assert_outage("lock_server");
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_that_panics_does_not_hide_a_loss_from_the_holder() {
    let capture = Capture::start();
    capture.on_line(|line| assert!(!line.contains("lost_lock")));
    let network = Network::new(1);
    let held = client(&network).acquire("a", TTL).await.unwrap();
    network.path(0).server = memory();
    assert_eq!(held.lost().await, Lost::Revoked);
}

#[tokio::test(start_paused = true)]
async fn l5_retries_and_clones_keep_their_token() {
    let network = Network::new(1);
    network.path(0).loses_replies = true;
    let acquire = tokio::spawn(client(&network).acquire("a", TTL).into_future());
    sleep(ms(100)).await;
    network.path(0).loses_replies = false;
    let held = acquire.await.unwrap().unwrap();
    assert_eq!(held.clone().run(async |fence| fence.token().0).await, Ok(1));
    sleep(TTL * 2).await;
    held.release().await.unwrap();
    let next = network.direct(0).try_acquire("a", TTL).await.unwrap();
    assert!(next.fence().token().0 > 1);
}

#[tokio::test(start_paused = true)]
async fn l6_a_resource_refuses_the_holders_that_a_later_one_excludes() {
    let (locks, mut fences) = (client(&memory()), Vec::new());
    for mode in [Mode::Exclusive, Mode::Shared, Mode::Shared, Mode::Exclusive] {
        let held = locks.acquire("a", TTL).mode(mode).await.unwrap();
        fences.push(held.fence().clone());
    }
    let mut resource = HighWater::default();
    let admitted = [0, 0, 2, 1, 0, 3, 2].map(|holder| resource.admit(&fences[holder]).is_ok());
    assert_eq!(admitted, [true, true, true, true, false, true, false]);
}

#[tokio::test(start_paused = true)]
async fn l8_a_restarted_client_does_not_own_its_earlier_lease() {
    let server = memory();
    let _earlier = client(&server)
        .acquire("a", TTL)
        .label("same")
        .await
        .unwrap();
    let later = client(&server).try_acquire("a", TTL).label("same").await;
    assert_eq!(later.unwrap_err(), Error::Held { by: "same".into() });
}

#[tokio::test(start_paused = true)]
async fn l9_a_writer_waits_for_the_approval_or_the_expiry_of_each_reader() {
    let capture = Capture::start();
    for (is_cut_off, wait) in [(false, ms(0)..ms(10)), (true, TTL - ms(10)..TTL + ms(10))] {
        let network = Network::new(1);
        let read = |locks: synod_lock::Locks<_>| locks.acquire("a", TTL).mode(Mode::ReadLease);
        let near = read(network.direct(0).best_effort()).await.unwrap();
        let far = read(client(&network)).await.unwrap();
        assert_eq!(near.remaining(), Ok(ms(0)));
        network.path(0).is_down = is_cut_off;
        let began = Instant::now();
        let _writer = network.direct(0).acquire("a", TTL).await.unwrap();
        assert_eq!(near.remaining(), Err(Lost::Recalled));
        assert!(far.remaining().is_err() && wait.contains(&began.elapsed()));
    }
    // Neither a recall nor a release is a loss. Only the reader that was cut off has one.
    assert_eq!(capture.count("lost_lock"), 1);
}

#[test]
fn work_does_not_continue_after_a_pause_even_if_no_timer_has_fired() {
    let clock = ManualClock::new();
    let (locks, renewals) = synod_lock::open(MemoryLocks::new(clock.clone()), clock.clone());
    let both = futures::future::select(
        locks.acquire("a", TTL).into_future(),
        renewals.run().boxed(),
    );
    let futures::future::Either::Left((Ok(held), _stalled)) = futures::executor::block_on(both)
    else {
        panic!("the lock is free");
    };
    let mut steps = 0;
    let outcome = futures::executor::block_on(held.run(async |_| {
        loop {
            steps += 1;
            clock.advance(TTL * 2 / 3);
            tokio::task::yield_now().await;
        }
    }));
    assert_eq!((outcome, steps), (Err::<(), _>(Lost::Expired(None)), 2));
}

#[tokio::test]
async fn a_blocked_executor_loses_no_lock() {
    let (locks, renewals) = synod_lock::open(memory(), TokioClock::new());
    let thread = renewals.on_own_thread().unwrap();
    let held = locks.acquire("a", ms(2_000)).await.unwrap();
    held.run(async |_| std::thread::sleep(ms(2_200)))
        .await
        .unwrap();
    drop(locks);
    thread.join().unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_operator_sees_and_breaks_a_lock() {
    let locks = client(&memory());
    let held = locks.acquire("a", TTL).label("first").await.unwrap();
    let next = tokio::spawn(locks.acquire("a", TTL).label("second").into_future());
    sleep(TTL * 2).await;
    assert_eq!(locks.names("", 10).await.unwrap(), ["a".into()]);
    let status = locks.status("a").await.unwrap();
    assert!(
        status[0]
            .to_string()
            .starts_with("\"first\" holds token 1 (Exclusive, age 60.0s")
    );
    assert!(status[1].to_string().starts_with("\"second\" waits"));
    let (owner, began) = (status[0].owner.to_string().parse().unwrap(), Instant::now());
    assert_eq!(locks.break_lock("a", owner, "it hangs").await, Ok(true));
    assert_eq!(held.lost().await, Lost::Broken("it hangs".into()));
    let _next = next.await.unwrap().unwrap();
    assert_eq!(locks.leader("a").await, Ok(Some("second".into())));
    assert_eq!(began.elapsed(), ms(0));
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_acquisitions_delays_no_renewal() {
    let network = Network::new(1);
    network.path(0).outbound = ms(200);
    let locks = client(&network);
    let held = locks.acquire("a", ms(800)).await.unwrap();
    let burst =
        futures::future::join_all((0..5_000).map(|_| locks.try_acquire("a", TTL).into_future()));
    held.run(async |_| drop(burst.await)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_job_that_hangs_loses_its_lock_after_the_longest_hold() {
    let locks = client(&memory());
    let hung = locks.acquire("a", TTL).hold_at_most(TTL * 3).await.unwrap();
    let began = Instant::now();
    let _next = locks.acquire("a", TTL).await.unwrap();
    assert_eq!(began.elapsed(), TTL * 3);
    assert_eq!(hung.remaining(), Err(Lost::HeldTooLong(TTL * 3)));
}
