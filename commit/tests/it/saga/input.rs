//! Bad definitions and arguments, and the stored form.

use std::time::Duration;

use bytes::Bytes;
use synod_commit::TokioClock;
use synod_commit::saga::Role::{Compensable, Pivot, Retriable, Tcc};
use synod_commit::saga::*;
use synod_core::{Decode as _, Encode as _};
use synod_testkit::texts::{assert_fails, assert_says};

use super::support::*;

const ZERO: Duration = Duration::ZERO;

fn shaped(groups: &[&[Role]]) -> SagaBuilder<()> {
    define(groups, async |_| Ok(Bytes::new()))
}

#[test]
fn a_bad_definition_names_the_rule() {
    let one = || shaped(&[&[Tcc]]);
    let step = |name| Step::retriable(name, async |(), _| Ok(Bytes::new()));
    for (saga, rule) in [
        (shaped(&[]), "must have a step"),
        (shaped(&[&[Tcc], &[]]), "empty group"),
        (shaped(&[&[Pivot], &[Tcc]]), "\"b\" after \"a\": only retri"),
        (shaped(&[&[Pivot], &[Pivot]]), "only retriable"),
        (shaped(&[&[Retriable], &[Pivot]]), "only retriable"),
        (shaped(&[&[Tcc, Pivot]]), "the pivot alone"),
        (shaped(&[&[Pivot, Retriable]]), "the pivot alone"),
        (shaped(&[&[Tcc, Retriable]]), "the pivot alone"),
        (one().step(step("a")), "only one step named \"a\""),
        (one().step(step("x/y")), "\"x/y\" must have 1 to 64 bytes"),
        (one().step(step("")), "1 to 64 bytes"),
        (
            one().step(step("b").timeout(ZERO)),
            "timeout of \"b\" (0ns)",
        ),
        (one().policy(|p| p.attempts_before_abort = 0), "abort (0)"),
        (
            one().step(step("b").policy(|p| p.backoff_min = ZERO)),
            "policy of \"b\", backoff_min",
        ),
        (one().policy(|p| p.attempts_before_parking = 0), "king (0)"),
        (one().policy(|p| p.backoff_max = Duration::MAX), "1 day"),
        (one().policy(|p| p.backoff_min = DAY), "must not exceed"),
    ] {
        assert_fails(saga.build(), rule);
    }
    let long = |steps| Plan::new("s", (0..steps).map(|n| [(format!("{n}"), Tcc)]));
    long(64).unwrap();
    assert_fails(long(65), "at most 64 steps");
}

#[tokio::test(start_paused = true)]
async fn bad_settings_and_arguments_name_the_rule() {
    let Harness { store, sagas, .. } = Harness::new();
    let saga = shaped(&[&[Tcc]]).build().unwrap();
    let twice = open(store.clone(), TokioClock::new(), [&saga, &saga]);
    assert_fails(twice, "s(a) must be defined only once");
    let mut config = Config::default();
    config.concurrency = 0;
    let idle = open_with(store, TokioClock::new(), [], config);
    assert_fails(idle, "concurrency (0)");

    for id in ["", " id", "id ", "a\nb", &"é".repeat(101)] {
        let error = sagas.start(&saga, id, "").await.unwrap_err().to_string();
        assert!(error.contains("1 to 200 bytes") && !error.contains('\n'));
    }
    let large = sagas.start(&saga, "id", vec![0; MAX_INPUT_BYTES + 1]).await;
    assert_fails(large, "65537 bytes, the limit is 65536");
    assert_eq!(sagas.list(None).await, Ok(Vec::new()));
}

#[test]
fn steps_and_operators_cannot_fill_a_row() {
    let mut saga = Instance::new(&plan(&[&[Pivot]]), "id", Bytes::new()).unwrap();
    let text = "é\n".repeat(10_000);
    for (answer, reason) in [
        (Ok(vec![0; MAX_RESULT_BYTES + 1].into()), "limit is 16384"),
        (Err(text.as_str().into()), "é\\né"),
    ] {
        for _ in 0..100 {
            saga.retry(ZERO, &text).unwrap();
        }
        let next = saga.advance(ZERO, &Policy::default());
        assert_eq!(next, Next::Call(Phase::Action, vec![0]));
        saga.answer(0, answer);
        saga.answer(0, Ok("a second answer".into()));
        saga.answer(7, Ok("an answer of no step".into()));
        assert_says(saga.reason(), reason);
        assert!(saga.to_bytes().len() < 10_000 && !saga.reason().contains('\n'));
    }
}

/// Returns an instance with every field in use.
fn sample() -> Instance {
    let groups: &[&[Role]] = &[
        &[Compensable],
        &[Tcc, Tcc, Tcc, Tcc],
        &[Pivot],
        &[Retriable],
    ];
    let mut saga = Instance::new(&plan(groups), "id", "in".into()).unwrap();
    for _ in 0..2 {
        drop(saga.advance(ZERO, &Policy::default()));
        saga.answer(0, Ok("r".into()));
    }
    saga.abort(Duration::from_nanos(5), "why").unwrap();
    drop(saga.advance(ZERO, &Policy::default()));
    saga.answer(1, Ok(Bytes::new()));
    saga.answer(2, Err("u".into()));
    saga.answer(3, Err(StepError::refused("n")));
    saga
}

#[test]
fn the_stored_form_is_pinned() {
    let bytes = sample().to_bytes();
    let golden = "010100000073040000000100000001000000610004000000010000006201010000006301010000006401010000006501\
        010000000100000066020100000001000000670302000000696402000000696e02010100000072000000000000030000\
        0000000000010001000000020101000000750100010000000301010000006e0100010000000100000000000000000000\
        0000000000000001030000007768790100000005000000000000000700000061626f7274656403000000776879";
    assert_eq!(synod_testkit::formats::hex(&bytes), golden);
    assert_eq!(Instance::decode_all(bytes), Ok(sample()));
    assert_eq!(sample().plan().fingerprint(), 11_718_537_567_276_632_654);
}

#[test]
fn damaged_bytes_cause_no_panic() {
    let (bytes, mut accepted) = (sample().to_bytes(), 0);
    for index in 0..bytes.len() {
        Instance::decode_all(bytes.slice(..index)).unwrap_err();
        for value in [0, 1, 2, 3, 0xff] {
            let mut damaged = bytes.to_vec();
            damaged[index] = value;
            let Ok(mut saga) = Instance::decode_all(damaged.into()) else {
                continue;
            };
            accepted += 1;
            while let Next::Call(_, steps) = saga.advance(ZERO, &Policy::default()) {
                for step in steps {
                    saga.answer(step, Ok(Bytes::new()));
                }
            }
        }
    }
    assert!(accepted > bytes.len());
}
