//! Leases, notifications and backlogs.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::stream::{self, BoxStream, StreamExt as _};
use synod_commit::TokioClock;
use synod_commit::saga::Role::{Compensable, Retriable};
use synod_commit::saga::*;
use synod_testkit::texts::{assert_fails, assert_says};
use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, sleep, timeout};

use super::support::*;

const HOUR: Duration = Duration::from_secs(3600);

/// Notes the end of a call.
struct End(Log);

impl Drop for End {
    fn drop(&mut self) {
        self.0.push("end");
    }
}

/// Returns a saga whose steps take an hour, and note their attempt and their end.
fn slow(groups: &[&[Role]], calls: &Log) -> Saga {
    let calls = calls.clone();
    let saga = define_with(groups, 2 * HOUR, move |call| {
        calls.push(format!("{}{}", call.step(), call.attempt()));
        let end = End(calls.clone());
        async move {
            sleep(HOUR).await;
            drop(end);
            Ok(Bytes::new())
        }
    });
    saga.build().unwrap()
}

impl Harness {
    /// Starts the slow saga `id`, and returns a runner whose requests pass a hook.
    async fn slow_runner(&self, hook: impl Hook) -> Runner {
        let saga = slow(&[&[Retriable]], &self.calls);
        self.sagas.start(&saga, "id", "").await.unwrap();
        self.open(hook, &[&saga]).1
    }

    async fn is_running(&self) -> bool {
        self.sagas.status("id").await.unwrap().is_running
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_runner_shows_and_is_replaced_within_seconds() {
    let harness = Harness::new();
    let first = tokio::spawn(harness.slow_runner(Log::default()).await.run());
    sleep(60 * SECOND).await;
    assert_says(harness.sagas.status("id").await.unwrap(), ", running, ");
    first.abort();
    sleep(11 * SECOND).await;
    assert_says(
        harness.sagas.status("id").await.unwrap(),
        "abandoned by its runner",
    );
    tokio::spawn(harness.slow_runner(Log::default()).await.run());
    sleep(SECOND).await;
    assert_eq!(harness.calls.take(), "a1 end a2");
}

#[tokio::test(start_paused = true)]
async fn one_request_renews_all_leases_also_during_a_stop() {
    let (harness, requests) = (Harness::new(), Log::default());
    for id in 1..50 {
        let (plan, id) = (plan(&[&[Retriable]]), id.to_string());
        harness.sagas.start(plan, &id, "").await.unwrap();
    }
    let runner = harness.slow_runner(requests.clone()).await;
    tokio::spawn(runner.run_until(sleep(SECOND)));
    sleep(61 * SECOND).await;
    assert_eq!(requests.take().matches("renew").count(), 24);
    let open = harness.sagas.list(None).await.unwrap();
    assert_eq!(open.iter().filter(|saga| saga.is_running).count(), 50);
}

/// A store that stops answering.
#[derive(Clone, Default)]
struct Cut(Arc<AtomicBool>);

#[async_trait::async_trait]
impl Hook for Cut {
    async fn before(&self, _: &'static str) -> Result<(), Error> {
        if self.0.load(Ordering::Relaxed) {
            return pending().await;
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_outlasts_one_lost_renewal_and_is_dropped_before_its_lease_ends() {
    let (harness, cut) = (Harness::new(), Cut::default());
    tokio::spawn(harness.slow_runner(cut.clone()).await.run());
    sleep(SECOND).await;
    cut.0.store(true, Ordering::Relaxed);
    sleep(5 * SECOND).await;
    cut.0.store(false, Ordering::Relaxed);
    sleep(20 * SECOND).await;
    assert_eq!(harness.calls.take(), "a1");

    cut.0.store(true, Ordering::Relaxed);
    let began = Instant::now();
    while harness.calls.take() != "end" {
        assert!(began.elapsed() < 10 * SECOND);
        sleep(SECOND / 10).await;
    }
    assert!(harness.is_running().await);
}

#[tokio::test(start_paused = true)]
async fn a_renewal_that_is_answered_after_a_pause_revives_no_call() {
    let harness = Harness::new();
    let mut runner = pin!(harness.slow_runner(Slow(SECOND)).await.run());
    // The lease counts from 2 s. Its renewal is sent at 5 s, and applied at 6 s.
    timeout(SECOND * 13 / 2, &mut runner).await.unwrap_err();
    sleep(SECOND * 11 / 2).await;
    timeout(SECOND / 2, &mut runner).await.unwrap_err();
    assert_eq!(harness.calls.take(), "a1 end");
}

#[tokio::test(start_paused = true)]
async fn an_operator_cannot_repeat_a_running_call() {
    let harness = Harness::new();
    let sagas = &harness.sagas;
    let saga = slow(&[&[Retriable, Retriable]], &harness.calls);
    sagas.start(&saga, "id", "").await.unwrap();
    let runner = tokio::spawn(harness.runner(&saga).run());
    sleep(60 * SECOND).await;
    assert_fails(sagas.retry("id", "").await, "twice at once");
    let resolved = sagas.resolve("id", "a", Resolution::Done(Bytes::new()), "");
    assert_fails(resolved.await, "twice at once");
    runner.abort();
    sleep(11 * SECOND).await;
    sagas.retry("id", "").await.unwrap();
}

/// A store that does not implement renewals.
struct WithoutRenewals;

#[async_trait::async_trait]
impl Hook for WithoutRenewals {
    async fn before(&self, method: &'static str) -> Result<(), Error> {
        assert_ne!(method, "renew");
        Ok(())
    }

    fn can_renew(&self) -> bool {
        false
    }
}

#[tokio::test(start_paused = true)]
async fn without_renewals_the_lease_covers_the_call() {
    let harness = Harness::new();
    tokio::spawn(harness.slow_runner(WithoutRenewals).await.run());
    sleep(SECOND).await;
    tokio::spawn(harness.slow_runner(Log::default()).await.run());
    sleep(60 * SECOND).await;
    assert_eq!(harness.calls.take(), "a1");
    assert!(harness.is_running().await);
}

/// A store that notifies once, after a second.
struct Notifying;

#[async_trait::async_trait]
impl Hook for Notifying {
    fn notifications(&self) -> BoxStream<'static, ()> {
        stream::once(sleep(SECOND)).boxed()
    }
}

#[tokio::test(start_paused = true)]
async fn a_notification_finds_its_saga_and_one_that_commits_just_after_it() {
    let harness = Harness::new();
    let saga = harness.script(&[&[Retriable]], "").build().unwrap();
    let mut config = Config::default();
    config.poll_interval = 32 * SECOND;
    let store = Hooked(harness.store.clone(), Box::new(Notifying));
    let (_, runner) = open_with(store, TokioClock::new(), [&saga], config).unwrap();
    tokio::spawn(runner.run());
    sleep(SECOND / 2).await;
    for (id, wait) in [("notifying", SECOND), ("overlapping", 2 * SECOND)] {
        harness.sagas.start(&saga, id, "").await.unwrap();
        sleep(wait).await;
        assert_eq!(harness.calls.take(), "a", "{id}");
    }
}

/// One connection whose commits take 100 ms. Claims and renewals have another one.
#[derive(Default)]
struct Serial(Mutex<()>);

#[async_trait::async_trait]
impl Hook for Serial {
    async fn before(&self, method: &'static str) -> Result<(), Error> {
        if !["claim", "renew"].contains(&method) {
            let _connection = self.0.lock().await;
            sleep(SECOND / 10).await;
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_backlog_on_slow_commits_fails_no_start_and_fences_no_runner() {
    let harness = Harness::new();
    let saga = harness.script(&[&[Compensable]], "").build().unwrap();
    let (sagas, runner) = harness.open(Serial::default(), &[&saga]);
    tokio::spawn(runner.run());
    let start = async |id: u32| sagas.start(&saga, &id.to_string(), "").await.unwrap();
    join_all((0..300).map(start)).await;
    sleep(60 * SECOND).await;
    assert_eq!(harness.sagas.list(None).await, Ok(Vec::new()));
    assert_eq!(harness.events.take(), "");
    assert_eq!(harness.calls.take().split(' ').count(), 300);
}

/// A store whose pool is exhausted. Claims have another connection.
struct FullPool;

#[async_trait::async_trait]
impl Hook for FullPool {
    async fn before(&self, method: &'static str) -> Result<(), Error> {
        if method != "claim" {
            return pending().await;
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_before_a_silent_pool_ends() {
    let (sagas, runner) = Harness::new().open(FullPool, &[]);
    tokio::spawn(runner.run());
    let (began, plan) = (Instant::now(), plan(&[&[Retriable]]));
    let answers = join_all((0..200).map(|_| sagas.start(&plan, "id", ""))).await;
    assert!(began.elapsed() <= 10 * SECOND);
    let errors = answers.into_iter().map(Result::unwrap_err);
    assert!((16..=32).contains(&errors.filter(Error::may_have_effect).count()));
}

#[tokio::test(start_paused = true)]
async fn a_wait_keeps_its_limit_behind_a_backlog() {
    let (sagas, _) = Harness::new().open(Serial::default(), &[]);
    let backlog = join_all((0..200).map(|_| sagas.list(None)));
    let wait = timeout(12 * SECOND, sagas.wait("id", SECOND));
    let (_, waited) = futures::future::join(backlog, wait).await;
    assert_fails(waited.unwrap(), "backlog");
}

#[tokio::test(start_paused = true)]
async fn a_step_that_ends_its_process_parks_no_other_saga() {
    let (harness, crash) = (Harness::new(), Arc::new(Notify::new()));
    let alarm = Arc::clone(&crash);
    let saga = define(&[&[Retriable]], move |call| {
        if call.id() == "fatal" {
            alarm.notify_one();
        }
        async {
            sleep(SECOND / 100).await;
            Ok(Bytes::new())
        }
    });
    let saga = saga.policy(|policy| policy.attempts_before_parking = 5);
    let saga = saga.build().unwrap();
    for id in ["a", "b", "c", "fatal"] {
        harness.sagas.start(&saga, id, "").await.unwrap();
    }
    for _ in 0..6 {
        let life = harness.runner(&saga).run();
        _ = timeout(
            30 * SECOND,
            futures::future::select(pin!(crash.notified()), pin!(life)),
        )
        .await;
    }
    let open = harness.sagas.list(None).await.unwrap();
    assert!(
        matches!(&*open, [saga] if saga.id == "fatal" && saga.is_parked),
        "{open:?}"
    );
}
