//! The order of calls, failing steps, and failing runners.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_commit::TokioClock;
use synod_commit::saga::Role::{Compensable, Pivot, Retriable, Tcc};
use synod_commit::saga::barrier::{State, Verdict};
use synod_commit::saga::*;
use synod_testkit::capture::Capture;
use synod_testkit::texts::assert_says;
use tokio::sync::Barrier;
use tokio::time::{Instant, sleep, timeout};

use super::support::*;

const ALL: &[&[Role]] = &[&[Compensable], &[Tcc, Compensable], &[Pivot], &[Retriable]];

#[tokio::test(start_paused = true)]
async fn each_role_recovers_in_its_direction() {
    let capture = Capture::start();
    let parked = "parked for";
    for (script, calls, end) in [
        ("", "a b c d +b e", "Completed"),
        ("a!", "a -a", "a: declined"),
        ("c!", "a b c -b -c -a", "c: declined"),
        ("b?", "a b c b -b -c -a", "b: broken"),
        ("b~", "a b c b -b -c -a", "b: no answer within 1s"),
        ("b*", "a b c b -b -c -a", "the step has panicked: planned"),
        ("d!", "a b c d -b -c -a", "d: declined"),
        ("d?", "a b c d d d", parked),
        ("+b!", "a b c d +b", parked),
        ("e?", "a b c d +b e e e", parked),
        ("e!", "a b c d +b e", parked),
        ("d! -b! -c?", "a b c d -b -c -c -c", parked),
    ] {
        let harness = Harness::new();
        let outcome = harness.run(harness.script(ALL, script)).await;
        assert_eq!(harness.calls.take(), calls, "{script}");
        let text = outcome.map_or_else(|error| error.to_string(), |end| format!("{end:?}"));
        assert_says(text, end);
    }
    capture.assert_outage("saga_steps");
}

#[tokio::test(start_paused = true)]
async fn the_steps_of_a_group_are_called_together() {
    let meeting = Arc::new(Barrier::new(2));
    let saga = define(&[&[Tcc, Tcc]], move |_| {
        let meeting = Arc::clone(&meeting);
        async move {
            meeting.wait().await;
            Ok(Bytes::new())
        }
    });
    assert_eq!(Harness::new().run(saga).await, Ok(Outcome::Completed));
}

#[tokio::test(start_paused = true)]
async fn a_compensation_has_the_results_from_before_a_crash() {
    let harness = Harness::new();
    let first = harness.spawn(harness.script(TWO, "b~")).await;
    sleep(SECOND / 2).await;
    first.abort();
    let seen = Log::default();
    let log = seen.clone();
    let saga = define(TWO, move |call| {
        let results = (call.result("a"), call.result("b"));
        log.push(format!("{} {:?} {results:?};", call.key(), call.input()));
        async { Ok(Bytes::new()) }
    });
    let outcome = harness.run(saga.policy(|p| p.attempts_before_abort = 1));
    let lost = "b: the runner has recorded no answer";
    assert_eq!(outcome.await, compensated(lost));
    let call = |step| format!(r#"s/id/{step} b"input" (Some(b"a"), None);"#);
    assert_eq!(seen.take(), [call("b"), call("a")].join(" "));
}

/// dtm#272: a step answers neither yes nor no until the time of the saga is over.
#[tokio::test(start_paused = true)]
async fn c6_dtm_272_a_step_without_an_answer_is_compensated_at_the_time_limit() {
    let (harness, began) = (Harness::new(), Instant::now());
    let saga = harness.script(TWO, "b~").policy(|policy| {
        (policy.attempts_before_abort, policy.time_limit) = (100, Some(3 * SECOND));
        policy.backoff_min = 100 * SECOND;
    });
    let outcome = harness.run(saga).await;
    assert_eq!(outcome, compensated("the time limit (3s) has passed"));
    assert_eq!(harness.calls.take(), "a b -b -a");
    assert!(began.elapsed() < 5 * SECOND);
}

/// dtm#545: a refusal was retried. seata#5256 and #6374: a reservation failed after work outside of its transaction, and the
/// cancellation found no row and did nothing.
#[tokio::test(start_paused = true)]
async fn c6_dtm_545_seata_5256_a_refused_reservation_is_cancelled_and_not_repeated() {
    let harness = Harness::new();
    let outcome = harness.run(harness.script(&[&[Tcc]], "a!")).await;
    assert_eq!(outcome, compensated("a: declined"));
    assert_eq!(harness.calls.take(), "a -a");
}

/// seata-go#685: an empty rollback was an error, and was retried forever. dtmcli-java#41: it was not detected.
#[test]
fn c6_seata_go_685_a_compensation_commutes_with_a_late_action_and_is_idempotent() {
    use Phase::{Action, Compensation};
    use Verdict::{Empty, Repeated, Run};
    let verdicts = |calls: [Phase; 4]| {
        let mut state = State::default();
        (calls.map(|call| state.enter(call).ok()), state)
    };
    let in_order = [Some(Run), Some(Repeated), Some(Run), Some(Repeated)];
    let calls = [Action, Action, Compensation, Compensation];
    assert_eq!(verdicts(calls), (in_order, State::Compensated));
    let overtaken = [Some(Empty), None, Some(Repeated), None];
    let calls = [Compensation, Action, Compensation, Action];
    assert_eq!(verdicts(calls), (overtaken, State::Compensated));
}

#[tokio::test(start_paused = true)]
async fn a_paused_runner_is_taken_over_and_fenced() {
    let harness = Harness::new();
    let saga = harness.script(TWO, "a~").build().unwrap();
    harness.sagas.start(&saga, "id", "input").await.unwrap();
    let mut paused = pin!(harness.runner(&saga).run());
    timeout(SECOND / 2, &mut paused).await.unwrap_err();

    let _successor = harness.spawn(harness.script(TWO, "")).await;
    sleep(9 * SECOND).await;
    assert_eq!(harness.calls.take(), "a", "the lease lasts 10 s");
    let outcome = harness.sagas.wait("id", 2 * SECOND).await;
    assert_eq!(outcome, Ok(Outcome::Completed));
    assert_eq!(harness.calls.take(), "a b");

    timeout(60 * SECOND, paused).await.unwrap_err();
    assert_eq!(harness.calls.take(), "");
    assert_says(harness.events.take(), "has left the saga \"id\"");
    assert_eq!(harness.sagas.wait("id", SECOND).await, outcome);
}

#[tokio::test(start_paused = true)]
async fn a_stopped_runner_records_its_answer_and_leaves_the_saga_at_once() {
    let harness = Harness::new();
    let slow = define(TWO, async |call| {
        assert_eq!(call.step(), "a");
        sleep(SECOND / 2).await;
        Ok(Bytes::new())
    });
    let slow = slow.build().unwrap();
    harness.sagas.start(&slow, "id", "input").await.unwrap();
    let began = Instant::now();
    harness.runner(&slow).run_until(sleep(SECOND / 4)).await;
    harness.run(harness.script(TWO, "")).await.unwrap();
    assert_eq!(harness.calls.take(), "b");
    assert!(began.elapsed() < SECOND);
}

#[tokio::test(start_paused = true)]
async fn the_concurrency_is_a_limit_and_a_backlog_waits_for_no_poll() {
    let saga = define(&[&[Retriable]], async |_| {
        sleep(SECOND / 2).await;
        Ok(Bytes::new())
    });
    let (saga, mut config) = (saga.build().unwrap(), Config::default());
    (config.concurrency, config.poll_interval) = (3, DAY);
    let store = MemoryStore::new(TokioClock::new());
    let (sagas, runner) = open_with(store, TokioClock::new(), [&saga], config).unwrap();
    tokio::spawn(runner.run());
    sleep(SECOND).await;
    for id in 0..9 {
        sagas.start(&saga, &id.to_string(), "").await.unwrap();
    }
    sleep(SECOND / 4).await;
    for open in [9, 6, 3, 0] {
        assert_eq!(sagas.list(None).await.unwrap().len(), open);
        sleep(SECOND / 2).await;
    }
}

/// The table in `bench/results/crates.md`. An insertion and an update are forced writes.
#[tokio::test(start_paused = true)]
async fn forced_writes_and_calls_for_each_saga() {
    for n in [2, 5, 20] {
        let refused = [(2, "b!"), (5, "e!"), (20, "t!")];
        let (_, last_is_refused) = refused.into_iter().find(|case| case.0 == n).unwrap();
        let (sequence, group) = (vec![&[Compensable][..]; n], vec![Tcc; n]);
        for (groups, script, writes, calls) in [
            (&*sequence, "", n + 2, n),
            (&*sequence, last_is_refused, 2 * n + 2, 2 * n),
            (&[&*group], "", 4, 2 * n),
        ] {
            let (harness, requests) = (Harness::new(), Log::default());
            let saga = harness.script(groups, script).build().unwrap();
            let (sagas, runner) = harness.open(requests.clone(), &[&saga]);
            sagas.start(&saga, "id", "").await.unwrap();
            runner.run_until(sleep(SECOND / 4)).await;
            harness.sagas.wait("id", Duration::ZERO).await.unwrap();
            let requests = requests.take();
            let forced = requests.split(' ').filter(|&method| method != "claim");
            assert_eq!(forced.count(), writes, "{requests}");
            assert_eq!(harness.calls.take().split(' ').count(), calls);
        }
    }
}
