//! The concurrency limiter and the bulkhead.

mod reference;

use std::sync::atomic::{AtomicU32, Ordering};

use futures::executor::block_on;
use synod_core::machine::Rng;
use synod_core::mem::ManualClock;
use synod_limit::Instant;
use synod_limit::concurrency::{
    Bulkhead, BulkheadLayer, CallError, ConcurrencyLimiter, LimitReached, PermitExpired, Refused,
};
use synod_limit::deadline::{self, Scope};
use tower_layer::Layer;
use tower_service::Service;

use crate::harness::{CENTURY, Script, Task, at, at_once, hang, ms};

/// Returns a bulkhead with one permit of 50 ms, and two positions in a queue of 100 ms.
fn narrow() -> (Bulkhead, ManualClock) {
    let clock = ManualClock::new();
    let builder = Bulkhead::builder(1)
        .queue(2, ms(100))
        .permit_timeout(ms(50));
    (builder.build(clock.clone()).unwrap(), clock)
}

fn in_flight_and_waiting(bulkhead: &Bulkhead) -> (u32, usize) {
    let status = bulkhead.status();
    (status.permits.in_flight, status.waiting)
}

#[test]
fn a_late_release_does_not_free_the_next_holders_permit() {
    let mut limiter = ConcurrencyLimiter::new(1, ms(50)).unwrap();
    let late = limiter.acquire(at(0)).unwrap();
    let _next = limiter.acquire(at(50)).unwrap();
    assert_eq!(limiter.release(at(51), late), Err(PermitExpired));
    assert_eq!(
        limiter.acquire(at(51)).unwrap_err(),
        LimitReached { limit: 1 }
    );
    let status = limiter.status(at(60));
    assert_eq!((status.oldest, status.expired), (Some(ms(10)), 1));
}

#[test]
fn a_clock_that_steps_back_does_not_shorten_permits() {
    let mut limiter = ConcurrencyLimiter::new(1, ms(50)).unwrap();
    limiter.status(at(1_000));
    let _permit = limiter.acquire(at(0)).unwrap();
    assert!(limiter.acquire(at(1_049)).is_err());
    assert_eq!(limiter.next_expiry(), Some(at(1_050)));
}

#[test]
fn permits_are_freed_in_any_order_and_expire_in_theirs() {
    let mut rng = Rng::new(1);
    let mut limiter = ConcurrencyLimiter::new(1_000, ms(200)).unwrap();
    let mut held = Vec::new();
    for now in 0..5_000 {
        held.push((now, limiter.acquire(at(now)).unwrap()));
        while held.len() as u64 > rng.within(40, 400) {
            let (issued, permit) = held.remove(rng.below(held.len() as u64) as usize);
            assert_eq!(limiter.release(at(now), permit).is_ok(), now < issued + 200);
        }
        let ages = held.iter().map(|(issued, _)| now - issued);
        let ages = Vec::from_iter(ages.filter(|age| *age < 200).map(ms));
        let status = limiter.status(at(now));
        assert_eq!(status.in_flight as usize, ages.len());
        assert_eq!(status.oldest, ages.first().copied());
    }
}

#[test]
fn a_permit_that_is_held_keeps_no_memory_for_later_ones() {
    let mut limiter = ConcurrencyLimiter::new(2, ms(200)).unwrap();
    let _held = limiter.acquire(at(0)).unwrap();
    for _ in 0..1_000 {
        let permit = limiter.acquire(at(0)).unwrap();
        limiter.release(at(0), permit).unwrap();
    }
    assert!(format!("{limiter:?}").len() < 1_000);
}

#[test]
fn a_bulkhead_needs_only_its_limit() {
    let bulkhead = Bulkhead::new(1).unwrap();
    let _held = at_once(bulkhead.acquire()).unwrap();
    assert!(at_once(bulkhead.acquire()).is_err() && Bulkhead::new(0).is_err());
}

#[test]
fn the_limit_holds_after_rests_of_centuries() {
    let mut limiter = ConcurrencyLimiter::new(2, ms(50)).unwrap();
    for centuries in 0..6 {
        let now = at(0) + CENTURY * centuries;
        assert_eq!((0..9).filter(|_| limiter.acquire(now).is_ok()).count(), 2);
    }
    assert!(limiter.acquire(Instant::NEVER).is_ok());
}

#[test]
fn refusals_name_their_cause_and_are_counted() {
    let (bulkhead, clock) = narrow();
    let mut holder = at_once(bulkhead.acquire()).unwrap();
    let mut patient = Task::waiting(bulkhead.acquire());
    let scope = Scope::new(clock.clone(), ms(40));
    let mut hurried = Task::waiting(scope.run(bulkhead.acquire()));
    let full = at_once(bulkhead.acquire()).unwrap_err().to_string();
    assert_eq!(
        full,
        "the bulkhead is full: the limit is 1 calls in flight and 2 waiting"
    );

    clock.advance(ms(40));
    let refused = hurried.poll().unwrap().unwrap().unwrap_err();
    assert_eq!(refused, Refused::DeadlinePassed);
    for step in [40, 20] {
        holder.renew().unwrap();
        assert!(patient.poll().is_none());
        clock.advance(ms(step));
    }
    let refused = patient.poll().unwrap().unwrap_err();
    assert_eq!(refused, Refused::WaitEnded { max_wait: ms(100) });
    assert_eq!(bulkhead.status().refused, 3);
}

#[test]
fn without_a_queue_callers_are_refused_at_once() {
    let bulkhead = Bulkhead::builder(1).build(ManualClock::new()).unwrap();
    let _holder = at_once(bulkhead.acquire()).unwrap();
    assert!(matches!(
        at_once(bulkhead.acquire()),
        Err(Refused::Full { .. })
    ));
}

#[test]
fn a_new_caller_does_not_take_an_expired_permit_from_the_queue() {
    let (bulkhead, clock) = narrow();
    let _holder = at_once(bulkhead.acquire()).unwrap();
    let mut first = Task::waiting(bulkhead.acquire());
    clock.advance(ms(50));
    let _newcomer = Task::waiting(bulkhead.acquire());
    assert!(first.poll().unwrap().is_ok());
}

#[test]
fn a_call_that_is_dropped_at_any_await_passes_its_permit_on() {
    for stage in ["unpolled", "queued", "granted", "running"] {
        let (bulkhead, clock) = narrow();
        let mut holder = at_once(bulkhead.acquire()).ok();
        let mut dropped = Task::new(bulkhead.call(hang()));
        if stage != "unpolled" {
            assert_eq!(dropped.poll(), None);
        }
        let mut next = Task::waiting(bulkhead.call(async { Ok::<_, ()>(7) }));
        if matches!(stage, "granted" | "running") {
            holder.take();
        }
        if stage == "running" {
            assert_eq!(dropped.poll(), None);
        }
        assert_eq!(next.poll(), None, "{stage}");
        drop((dropped, holder));
        assert_eq!(next.poll(), Some(Ok(7)), "{stage}");
        assert_eq!(in_flight_and_waiting(&bulkhead), (0, 0), "{stage}");
        assert_eq!(clock.next_wake(), None, "{stage}");
    }
}

#[test]
fn a_call_that_hangs_is_dropped_when_its_permit_expires() {
    let (bulkhead, clock) = narrow();
    let mut hung = Task::waiting(bulkhead.call(hang()));
    let mut next = Task::waiting(bulkhead.call(async { Ok::<_, ()>(deadline::remaining()) }));
    clock.advance(ms(50));
    assert_eq!(hung.poll(), Some(Err(CallError::Interrupted)));
    assert_eq!(next.poll(), Some(Ok(Some(ms(50)))));
}

#[test]
fn a_waiter_that_pauses_after_its_grant_does_not_exceed_the_limit() {
    let (bulkhead, clock) = narrow();
    let holder = at_once(bulkhead.acquire()).unwrap();
    let mut paused = Task::waiting(bulkhead.acquire());
    drop(holder);
    clock.advance(CENTURY);
    let _next = at_once(bulkhead.acquire()).unwrap();
    assert!(paused.poll().unwrap().is_err());
    assert_eq!(in_flight_and_waiting(&bulkhead), (1, 0));
}

#[test]
fn work_does_not_start_after_the_deadline() {
    let (bulkhead, clock) = narrow();
    let holder = at_once(bulkhead.acquire()).unwrap();
    let mut late = Task::waiting(Scope::new(clock.clone(), ms(10)).run(async {
        let granted = bulkhead.call(async { Ok::<_, ()>(()) }).await;
        (granted, bulkhead.acquire().await.err())
    }));
    drop(holder);
    clock.advance(ms(10));
    let refused = Refused::DeadlinePassed;
    assert_eq!(late.poll(), Some(Ok((Err(refused.into()), Some(refused)))));
}

#[test]
fn threads_that_wait_and_cancel_never_exceed_the_limit_or_lose_a_permit() {
    let builder = Bulkhead::builder(2).queue(4, ms(1));
    let bulkhead = builder.build(ManualClock::new()).unwrap();
    let running = AtomicU32::new(0);
    let caller = || {
        for _ in 0..300 {
            Task::new(bulkhead.acquire()).poll();
            let _guard = block_on(bulkhead.acquire()).unwrap();
            assert!(running.fetch_add(1, Ordering::SeqCst) < 2);
            let mut cancelled = Task::new(bulkhead.acquire());
            cancelled.poll();
            running.fetch_sub(1, Ordering::SeqCst);
        }
    };
    std::thread::scope(|threads| (0..4).for_each(|_| _ = threads.spawn(caller)));
    assert_eq!(in_flight_and_waiting(&bulkhead), (0, 0));
}

#[test]
fn invalid_settings_name_the_value_and_the_rule() {
    let new = Bulkhead::builder;
    #[rustfmt::skip]
    let cases = [
        (new(0), "limit (0) must be from 1 to 4294967295"),
        (new(1).permit_timeout(CENTURY), "permit_timeout (3153600000s) must be from 1ms to 365 days"),
        (new(1).queue(1, ms(0)), "max_wait (0ns) must be from 1ms to 365 days"),
    ];
    for (builder, text) in cases {
        let error = builder.build(ManualClock::new()).unwrap_err();
        assert_eq!(error.to_string(), text);
    }
    let (bulkhead, _) = narrow();
    assert!(bulkhead.set_limit(0).is_err());
    assert_eq!(bulkhead.status().permits.limit, 1);
}

#[test]
fn the_services_of_a_layer_share_the_limit() {
    let (bulkhead, clock) = narrow();
    let layer = BulkheadLayer::new(bulkhead);
    let _never_ready = Task::waiting(layer.layer(Script::new(&[])).call("GET"));
    let mut queued = Task::waiting(layer.layer(Script::new(&[Err("down")])).call("GET"));
    clock.advance(ms(50));
    assert_eq!(queued.poll(), Some(Err(CallError::Failed("down"))));
}
