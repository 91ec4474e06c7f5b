//! Retries.

mod reference;

use std::collections::BTreeSet;
use std::future::ready;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use synod_core::mem::ManualClock;
use synod_limit::deadline::Scope;
use synod_limit::retry::{
    Config, ConfigBuilder, Failure, Idempotency, Retry, RetryLayer, RetryMachine, Stop,
};
use synod_limit::{Clock, Instant};
use synod_testkit::texts::error_of;
use tower_layer::Layer;
use tower_service::Service;

use crate::harness::{CENTURY, Script, Task, at, hang, ms};

fn shared(config: ConfigBuilder) -> (Retry, ManualClock) {
    let clock = ManualClock::new();
    (Retry::new(config.build().unwrap(), clock.clone()), clock)
}

fn classify(error: &&str) -> Failure {
    match *error {
        "refused" => Failure::NOT_EXECUTED,
        "busy" => Failure::NOT_EXECUTED.retry_after(ms(500)),
        _ => Failure::UNKNOWN,
    }
}

/// Returns a call whose attempts fail with `errors`, and then succeed.
fn failing(
    errors: &[&'static str],
) -> impl FnMut() -> std::future::Ready<Result<(), &'static str>> {
    let mut errors = errors.iter();
    move || ready(errors.next().copied().map_or(Ok(()), Err))
}

/// Runs a task to its end, and moves the clock to each timer.
fn finish<T>(clock: &ManualClock, future: impl Future<Output = T> + Send) -> T {
    let mut task = Task::new(future);
    loop {
        match task.poll() {
            Some(output) => return output,
            None => clock.advance_to(clock.next_wake().unwrap()),
        }
    }
}

/// Returns the waits of one call that always fails.
fn waits(retry: &mut RetryMachine, now: Instant) -> Vec<Duration> {
    let mut call = retry.begin(now, Idempotency::Idempotent, None);
    std::iter::from_fn(|| retry.failed(now, &mut call, Failure::UNKNOWN).ok()).collect()
}

#[test]
fn exponential_delays_are_uniform_below_a_ceiling_that_doubles() {
    let config = Config::exponential(ms(100), ms(500)).max_attempts(6);
    let config = config.without_budget().build().unwrap();
    let of_seed = |seed| waits(&mut RetryMachine::new(config, seed), at(0));
    assert_eq!(of_seed(7), of_seed(7));
    let mut one_process = RetryMachine::new(config, 0);
    let across_calls = Vec::from_iter((0..1000).map(|_| waits(&mut one_process, at(0))));
    for samples in [across_calls, (0..1000).map(of_seed).collect()] {
        for (retry, ceiling) in [100, 200, 400, 500, 500].into_iter().enumerate() {
            let mut quarters = [0; 4];
            for waits in &samples {
                quarters[(waits[retry].as_millis() * 4 / ceiling) as usize] += 1;
            }
            let is_even = quarters.iter().all(|count| (180..320).contains(count));
            assert!(is_even, "retry {retry}: {quarters:?}");
        }
        assert!(samples.iter().all(|waits| waits[3] != waits[4]));
    }
}

#[test]
fn a_fleet_with_equal_settings_does_not_retry_in_step() {
    let first_retry = |_| {
        let (retry, clock) = shared(Config::exponential(ms(1_000_000), ms(1_000_000)));
        finish(&clock, retry.call(failing(&["refused"]), classify)).unwrap();
        clock.now()
    };
    assert_eq!(BTreeSet::from_iter((0..10).map(first_retry)).len(), 10);
}

#[test]
fn many_attempts_and_long_delays_do_not_overflow() {
    let year = CENTURY / 100;
    let config = Config::exponential(year, year).max_attempts(300);
    let mut retry = RetryMachine::new(config.without_budget().build().unwrap(), 0);
    let waits = waits(&mut retry, Instant::NEVER);
    assert_eq!(waits.len(), 299);
    assert!(waits.iter().all(|wait| (ms(1)..year).contains(wait)));

    let mut call = retry.begin(at(0), Idempotency::Idempotent, None);
    let stop = retry.failed(
        at(0),
        &mut call,
        Failure::UNKNOWN.retry_after(Duration::MAX),
    );
    assert!(matches!(stop, Err(Stop::ServerWait { .. })));
}

#[test]
fn an_outage_gets_a_fifth_more_load_even_after_rests_of_centuries() {
    let mut retry = RetryMachine::new(Config::fixed(ms(0)).build().unwrap(), 0);
    for centuries in 0..6 {
        let now = at(0) + CENTURY * centuries;
        let retries: usize = (0..1000).map(|_| waits(&mut retry, now).len()).sum();
        assert_eq!(retries, 200 + 100);
    }
    assert!(retry.status().over_budget > 5_000);
}

#[test]
fn a_clock_that_steps_back_does_not_refill_the_budget() {
    let config = Config::fixed(ms(0)).max_attempts(99).budget(0, 1);
    let mut retry = RetryMachine::new(config.build().unwrap(), 0);
    let retries = [100_000, 0, 109_999, 110_000].map(|now| waits(&mut retry, at(now)).len());
    assert_eq!(retries, [10, 0, 0, 10]);
}

#[test]
fn a_call_that_is_not_idempotent_is_repeated_only_if_nothing_happened() {
    let (retry, clock) = shared(Config::fixed(ms(10)));
    let errors = ["refused", "reset"];
    let error = finish(&clock, retry.call(failing(&errors), classify)).unwrap_err();
    let text = "reset (attempt 2; the call is not idempotent; the call's effect is unknown)";
    assert_eq!(error.to_string(), text);
    finish(&clock, retry.call_idempotent(failing(&errors), classify)).unwrap();
    assert_eq!(clock.now(), at(30));
}

#[test]
fn an_unknown_effect_is_reported_even_if_later_attempts_were_refused() {
    let (retry, clock) = shared(Config::fixed(ms(10)));
    for (first, may_have_executed) in [("reset", true), ("refused", false)] {
        let errors = [first, "refused", "refused"];
        let error = finish(&clock, retry.call_idempotent(failing(&errors), classify)).unwrap_err();
        assert_eq!((error.stop, error.attempts), (Stop::MaxAttempts, 3));
        assert_eq!(error.may_have_executed, may_have_executed);
    }
}

#[test]
fn the_servers_wait_is_honoured_unless_it_passes_the_deadline() {
    let (retry, clock) = shared(Config::fixed(ms(10)));
    let within = |timeout| {
        // The scope has a clock of its own, with another start.
        let other = ManualClock::new();
        other.advance(CENTURY);
        let call = retry.call(failing(&["busy"]), classify);
        finish(&clock, Scope::new(other, ms(timeout)).run(call)).unwrap()
    };
    assert_eq!(within(510).unwrap_err().stop, Stop::Deadline);
    assert_eq!((clock.now(), retry.status().retries), (at(0), 0));
    assert_eq!((within(511), clock.now()), (Ok(()), at(510)));
}

#[test]
fn no_attempt_starts_after_a_pause_beyond_the_deadline() {
    let (retry, clock) = shared(Config::fixed(ms(10)));
    let call = retry.call(failing(&["refused"]), classify);
    let mut task = Task::waiting(Scope::new(clock.clone(), ms(100)).run(call));
    clock.advance(CENTURY);
    let error = task.poll().unwrap().unwrap().unwrap_err();
    assert_eq!(error.stop, Stop::Deadline);
    assert!(!error.may_have_executed);
}

#[test]
fn a_call_that_is_dropped_at_any_await_starts_no_further_attempt() {
    // Before the first poll, in the delay, and in the second attempt.
    for polls in 0..3 {
        let (retry, clock) = shared(Config::fixed(ms(10)));
        let started = AtomicU32::new(0);
        let attempt = || async {
            match started.fetch_add(1, Ordering::SeqCst) {
                0 => Err("refused"),
                _ => hang().await,
            }
        };
        let mut task = Task::new(retry.call(attempt, classify));
        for poll in 0..polls {
            clock.advance(ms(10) * poll);
            assert_eq!(task.poll(), None);
        }
        drop(task);
        assert_eq!((started.into_inner(), clock.next_wake()), (polls, None));
    }
}

#[test]
fn a_call_that_is_dropped_during_its_delay_spends_no_budget() {
    let (retry, clock) = shared(Config::fixed(ms(10)).budget(0, 1));
    for _ in 0..100 {
        drop(Task::waiting(retry.call(failing(&["refused"]), classify)));
    }
    let served =
        (0..100).filter(|_| finish(&clock, retry.call(failing(&["refused"]), classify)).is_ok());
    assert_eq!(served.count(), 10);
}

#[test]
fn a_delay_of_zero_yields_to_other_tasks() {
    let (retry, _) = shared(Config::fixed(ms(0)));
    let mut task = Task::waiting(retry.call(failing(&["refused"]), classify));
    assert_eq!(task.poll(), Some(Ok(())));
}

#[test]
fn invalid_settings_name_the_value_and_the_rule() {
    let new = || Config::fixed(ms(1));
    #[rustfmt::skip]
    let cases = [
        (Config::fixed(CENTURY), "the delay (3153600000s) must be from 0ns to 365 days"),
        (Config::exponential(ms(0), ms(1)), "the first delay (0ns) must be from 1ms to 365 days"),
        (Config::exponential(ms(1), CENTURY), "the longest delay (3153600000s) must be from 1ms to 365 days"),
        (Config::exponential(ms(2), ms(1)), "the first delay (2ms) must not exceed the longest delay (1ms)"),
        (new().max_attempts(0), "max_attempts (0) must be from 1 to 4294967295"),
        (new().max_server_wait(CENTURY), "max_server_wait (3153600000s) must be from 0ns to 365 days"),
        (new().budget(1_001, 0), "the percent of the budget (1001) must be from 0 to 1000"),
        (new().budget(0, 0), "the budget (0 % plus 0 per second) must allow a retry; set max_attempts to 1 for no retries"),
    ];
    for (config, text) in cases {
        assert_eq!(error_of(config.build()), text);
    }
}

#[test]
fn the_layer_repeats_only_safe_requests_and_returns_the_last_response() {
    let (retry, clock) = shared(Config::fixed(ms(10)));
    let layer = RetryLayer::new(
        retry,
        |method: &&str| *method == "GET",
        |result: &Result<u16, &str>| match result {
            Ok(200) | Err("invalid") => None,
            Ok(_) => Some(Failure::UNKNOWN),
            Err(error) => Some(classify(error)),
        },
    );
    #[rustfmt::skip]
    let cases: [(_, &[_], _); 6] = [
        ("GET", &[Ok(500), Err("reset"), Ok(200)], Ok(200)),
        ("GET", &[Ok(500), Ok(502), Ok(503)], Ok(503)),
        ("GET", &[Err("invalid")], Err(Stop::Permanent)),
        ("POST", &[Err("refused"), Ok(200)], Ok(200)),
        ("POST", &[Ok(500)], Ok(500)),
        ("POST", &[Err("reset")], Err(Stop::NotIdempotent)),
    ];
    for (method, results, expected) in cases {
        let script = Script::new(results);
        let result = finish(&clock, layer.layer(script.clone()).call(method));
        assert_eq!(result.map_err(|error| error.stop), expected);
        assert_eq!(script.left(), 0);
    }
}
