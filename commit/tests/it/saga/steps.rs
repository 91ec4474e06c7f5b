//! The policies and the typed values of steps.

use bytes::Bytes;
use synod_commit::saga::*;
use synod_testkit::texts::{assert_fails, assert_says};
use tokio::time::Instant;

use super::support::*;

async fn undo<C>(_: C, _: Call) -> Result<(), StepError> {
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_defaults_ride_out_an_outage_of_five_minutes() {
    let began = Instant::now();
    let reserve = move |(), _| async move {
        let is_back = began.elapsed() > 300 * SECOND;
        is_back.then(Bytes::new).ok_or_else(|| "refused".into())
    };
    let saga = Saga::builder("s", ()).step(Step::new("a", reserve, undo));
    assert_eq!(Harness::new().run(saga).await, Ok(Outcome::Completed));
}

#[tokio::test(start_paused = true)]
async fn a_step_changes_the_policy_of_its_saga_only_for_itself() {
    let step = |name, calls: &Log| {
        let calls = calls.clone();
        let action = move |(), call: Call| {
            calls.push(format!("{}{}", call.step(), call.attempt()));
            let succeeds = call.attempt() == 3;
            async move { succeeds.then(Bytes::new).ok_or_else(|| "down".into()) }
        };
        Step::new(name, action, undo)
    };
    let few: fn(&mut Policy) = |policy| policy.attempts_before_abort = 2;
    let short: fn(&mut Policy) = |policy| policy.time_limit = Some(SECOND);
    let slow: fn(&mut Policy) = |policy| policy.backoff_min = 100 * SECOND;
    for (change, calls, outcome, seconds) in [
        (few, "b1 b2", compensated("b: down"), 4..20),
        (
            short,
            "",
            compensated("the time limit (1s) has passed"),
            3..20,
        ),
        (slow, "b1 b2 b3", Ok(Outcome::Completed), 150..320),
    ] {
        let (harness, began) = (Harness::new(), Instant::now());
        let saga = Saga::builder("s", ())
            .step(step("a", &harness.calls))
            .step(step("b", &harness.calls).policy(change))
            .policy(|policy| policy.backoff_min = 2 * SECOND);
        assert_eq!(harness.run(saga).await, outcome);
        assert_eq!(harness.calls.take(), format!("a1 a2 a3 {calls}").trim());
        assert!(seconds.contains(&began.elapsed().as_secs()), "{calls}");
    }
}

#[derive(PartialEq, Debug, serde::Serialize, serde::Deserialize)]
struct Order {
    books: u32,
    weight: f64,
}

#[tokio::test(start_paused = true)]
async fn inputs_and_results_are_typed() {
    async fn reserve((): (), call: Call) -> Result<Order, StepError> {
        assert_eq!(call.result_as::<Order>("reserve")?, None);
        Ok(call.input_as()?)
    }
    async fn ship((): (), call: Call) -> Result<u32, StepError> {
        let order: Order = call.result_as("reserve")?.ok_or("no reservation")?;
        assert_fails(call.result_as::<u32>("reserve"), "result of \"reserve\"");
        Ok(order.books)
    }
    let saga = Saga::builder("s", ())
        .step(Step::new("reserve", typed(reserve), undo))
        .step(Step::retriable("ship", typed(ship)))
        .policy(|policy| policy.attempts_before_abort = 2);
    let (harness, saga) = (Harness::new(), saga.build().unwrap());
    let (sagas, weight) = (&harness.sagas, 0.1 + 0.2);
    tokio::spawn(harness.runner(&saga).run());

    let order = Order { books: 2, weight };
    sagas
        .start(&saga, "id", to_json(&order).unwrap())
        .await
        .unwrap();
    assert_eq!(sagas.wait("id", DAY).await, Ok(Outcome::Completed));
    let ended = sagas.status("id").await.unwrap().instance.unwrap();
    assert_eq!(from_json(ended.result("reserve").unwrap()), Ok(order));
    assert_eq!(ended.result("ship").unwrap(), "2");

    sagas
        .start(&saga, "other", r#"{"books": 2}"#)
        .await
        .unwrap();
    let outcome = format!("{:?}", sagas.wait("other", DAY).await);
    assert_says(outcome, "Order`: missing field `weight`");
    assert_eq!(from_json(b""), Ok(()));
}
