//! Worker numbers and reservations, in virtual time.

use std::collections::HashSet;

use futures::future::join_all;
use synod_id::{Error, Fields, Id, Layout, ReserveError, StoreError, UnixTime, Worker, planted};
use synod_testkit::capture::Capture;
use tokio::time::{Instant, sleep};

use crate::support::{
    Fault, Issued, SECOND, START, TestStore, Wall, YEAR_MILLIS, assert_fails, orders, running,
    small, spawn, virtual_time,
};

crate::tests! { virtual_time:
    ten_equal_containers_get_ten_worker_numbers,
    worker_numbers_run_out_with_an_error_that_says_how_long_to_wait,
    a_worker_number_is_reused_only_after_its_reservation,
    a_clean_stop_frees_the_worker_number_after_the_last_id,
    a_holder_stops_when_its_reservation_ends,
    a_paused_holder_continues_under_another_number,
    a_restart_with_a_slow_clock_continues_after_the_reservation,
    a_clock_behind_the_record_is_reported,
    quick_restarts_do_not_move_the_ids_into_the_future,
    a_step_back_of_a_day_stops_no_id,
    a_step_forward_costs_one_refill,
    a_clock_that_is_years_ahead_blocks_no_worker_number,
    a_holder_leaves_a_number_before_it_reaches_spent_time,
    many_wrong_clocks_keep_the_record_small,
    ids_need_no_requests,
    an_outage_shorter_than_the_reservation_stops_no_id,
    an_unconfirmed_refill_is_not_used_and_keeps_the_worker_number,
    every_wait_for_the_store_ends,
    a_holder_repairs_a_lost_or_restored_store,
    a_holder_leaves_a_number_that_a_lost_store_has_given_away,
    a_holder_does_not_take_a_restored_predecessor_for_a_successor,
    a_name_keeps_its_layout,
    a_batch_waits_for_the_rate_of_the_layout,
    missing_refills_are_named,
    bad_settings_are_refused_before_any_request,
}

fn time(layout: Layout, id: Id) -> UnixTime {
    layout.decode(id).unwrap().time
}

/// zitadel#9075 and CAP#1322. These containers also have the same clock, label and random numbers.
async fn ten_equal_containers_get_ten_worker_numbers() {
    let seats = Wall::new().seats(&TestStore::default()).label("172.17.0.2");
    planted::fix_random(Some(7));
    let taken = join_all((0..10).map(|_| seats.take("orders", Layout::JAVASCRIPT))).await;
    planted::fix_random(None);
    let all = Vec::from_iter(taken.into_iter().map(running));
    Issued::default().run(&Vec::from_iter(&all), 40).await;
    let workers = HashSet::<_>::from_iter(all.iter().map(|ids| ids.reservation().worker));
    assert_eq!(workers.len(), 10);
    let status = seats.status("orders").await.unwrap();
    assert_eq!(
        HashSet::from_iter(status.iter().map(|seat| seat.reservation.worker)),
        workers
    );
    assert!(status.iter().all(|seat| seat.label == "172.17.0.2"));
    assert_eq!(seats.status("other").await, Ok(Vec::new()));
}

async fn worker_numbers_run_out_with_an_error_that_says_how_long_to_wait() {
    let seats = Wall::new().seats(&TestStore::default());
    let taken = join_all((0..10).map(|_| seats.take("orders", small(3)))).await;
    assert_eq!(taken.iter().flatten().count(), 8);
    let error = seats.take("orders", small(3)).await.unwrap_err();
    let ReserveError::NoWorker {
        tried: 8,
        workers: 8,
        wait,
    } = error
    else {
        panic!("{error}");
    };
    assert!(wait > 29 * SECOND);
    sleep(wait).await;
    assert!(seats.take("orders", small(3)).await.is_ok());
}

async fn a_worker_number_is_reused_only_after_its_reservation() {
    let seats = Wall::new().seats(&TestStore::default());
    let (crashed, _) = seats.take("orders", small(0)).await.unwrap();
    let token = seats.status("orders").await.unwrap()[0].token;
    sleep(29 * SECOND).await;
    assert_fails(
        seats.take("orders", small(0)).await,
        "1 of 1 worker numbers",
    );
    sleep(SECOND).await;
    let successor = orders(&seats, small(0)).await;
    assert!(successor.reservation().from >= crashed.reservation().until);
    assert!(seats.status("orders").await.unwrap()[0].token > token);
}

async fn a_clean_stop_frees_the_worker_number_after_the_last_id() {
    let seats = Wall::new().seats(&TestStore::default());
    let (ids, refills) = seats.take("orders", small(0)).await.unwrap();
    let (clone, task) = (ids.clone(), spawn(refills.run()));
    drop(ids);
    sleep(60 * SECOND).await;
    let last = std::iter::from_fn(|| clone.next().ok()).last().unwrap();
    drop(clone);
    task.await.unwrap();
    assert_fails(seats.take("orders", small(0)).await, "are reserved");
    sleep(SECOND + SECOND / 50).await;
    assert!(orders(&seats, small(0)).await.next().unwrap() > last);
}

async fn a_holder_stops_when_its_reservation_ends() {
    let (store, wall) = (TestStore::default(), Wall::new());
    let ids = orders(&wall.seats(&store), small(2)).await;
    store.state().fault = Fault::Down;
    sleep(ids.reservation().until.since(wall.now()) - SECOND / 1000).await;
    ids.next().unwrap();
    sleep(SECOND / 1000).await;
    assert_fails(
        ids.next(),
        "has run out: the store is not reachable: connection refused",
    );

    let before = store.state().requests;
    assert_fails(ids.next_within(10 * SECOND).await, "connection refused");
    // With jitter, each pause is at least half a second.
    assert!(store.state().requests - before <= 21);
    store.state().fault = Fault::None;
    ids.next_within(2 * SECOND).await.unwrap();
    assert_eq!(ids.refill_error(), None);
}

async fn a_paused_holder_continues_under_another_number() {
    let (store, wall, mut issued) = (TestStore::default(), Wall::new(), Issued::default());
    let frozen = wall.ahead(0);
    let (paused, refills) = frozen.seats(&store).take("orders", small(1)).await.unwrap();
    let worker = paused.reservation().worker;
    sleep(40 * SECOND).await;
    let successor = orders(&wall.seats(&store).worker(worker), small(1)).await;

    // The clock of a virtual machine stands still during its pause, so the holder still trusts its reservation.
    frozen.step(-40_000);
    spawn(refills.run());
    issued.run(&[&paused, &successor], 60).await;
    assert_eq!(successor.reservation().worker, worker);
    assert_ne!(paused.reservation().worker, worker);
}

async fn a_restart_with_a_slow_clock_continues_after_the_reservation() {
    let (store, wall) = (TestStore::default(), Wall::new());
    let mut last = None;
    for step in [0, 0, -5, -60_000, -3_000_000] {
        wall.step(step);
        let seats = wall.seats(&store).worker(Worker(3));
        let (ids, _crashed) = seats.take("orders", small(2)).await.unwrap();
        for _ in 0..300 {
            let id = ids.next().ok();
            assert!(std::mem::replace(&mut last, id) < id);
        }
    }
}

async fn a_clock_behind_the_record_is_reported() {
    let capture = Capture::start();
    for (step, reports) in [
        (-20_000, 0),
        (-600_000, 1),
        (-3_700_000, 2),
        (-YEAR_MILLIS, 3),
    ] {
        let (store, wall) = (TestStore::default(), Wall::new());
        let seats = wall.seats(&store).worker(Worker(0));
        let last = seats.take("orders", small(0)).await.unwrap().0.next();
        wall.step(step);
        let first = seats.take("orders", small(0)).await.unwrap().0.next();
        assert_eq!(first.unwrap() > last.unwrap(), step > -3_600_000);
        assert_eq!(capture.count(r#"kind="clock_behind""#), reports);
    }
    // Without a fixed number, the process leaves the number that is ahead.
    let (store, wall) = (TestStore::default(), Wall::new());
    drop(wall.seats(&store).take("orders", small(0)).await.unwrap());
    wall.step(-600_000);
    assert!(wall.seats(&store).take("orders", small(0)).await.is_err());
    assert_eq!(capture.count("clock_behind"), 4);
    capture
        .assert_lines(&["clock is at 2027-01-15T07:50:00.010Z, worker 0 at 2027-01-15T08:00:00"]);
}

async fn quick_restarts_do_not_move_the_ids_into_the_future() {
    let capture = Capture::start();
    let wall = Wall::new();
    let seats = wall.seats(&TestStore::default()).worker(Worker(0));
    for _ in 0..100 {
        let (ids, refills) = seats.take("orders", small(0)).await.unwrap();
        let task = spawn(refills.run());
        assert!(time(small(0), ids.next().unwrap()) <= wall.now() + 30 * SECOND);
        sleep(2 * SECOND).await;
        task.abort();
    }
    assert_eq!(capture.count("clock_behind"), 0);
}

async fn a_step_back_of_a_day_stops_no_id() {
    let wall = Wall::new();
    let ids = orders(&wall.seats(&TestStore::default()), small(0)).await;
    let (mut last, until) = (ids.next().unwrap(), ids.reservation().until);
    wall.step(-86_400_000);
    for _ in 0..1000 {
        for _ in 0..30 {
            let id = ids.next().unwrap();
            assert!(std::mem::replace(&mut last, id) < id);
        }
        sleep(SECOND / 10).await;
    }
    assert!(time(small(0), last) > until + 30 * SECOND);
}

async fn a_step_forward_costs_one_refill() {
    let wall = Wall::new();
    let ids = orders(&wall.seats(&TestStore::default()), small(4)).await;
    let worker = ids.reservation().worker;
    sleep(SECOND / 2).await;
    wall.step(300 * YEAR_MILLIS);
    assert_eq!(ids.next(), Err(Error::Unreserved));
    let id = ids.next_within(SECOND / 50).await.unwrap();
    assert!(wall.now().since(time(small(4), id)) < SECOND / 100);
    assert_eq!(ids.reservation().worker, worker);
    wall.step(100 * YEAR_MILLIS);
    assert_fails(
        ids.next_within(SECOND).await,
        "not before the end of the layout",
    );
}

async fn a_clock_that_is_years_ahead_blocks_no_worker_number() {
    let (store, wall, mut issued) = (TestStore::default(), Wall::new(), Issued::default());
    // One clock is wrong from its start, and one steps while it holds the only number.
    for (at_start, later) in [(10 * YEAR_MILLIS, 0), (0, 5 * YEAR_MILLIS)] {
        let wrong = wall.ahead(at_start);
        let (ids, refills) = wrong.seats(&store).take("orders", small(0)).await.unwrap();
        let task = spawn(refills.run());
        wrong.step(later);
        sleep(2 * SECOND).await;
        issued.run(&[&ids], 30).await;
        task.abort();
    }
    let ids = orders(&wall.seats(&store), small(0)).await;
    assert!(time(small(0), issued.add(ids.next().unwrap())) <= wall.now());
}

async fn a_holder_leaves_a_number_before_it_reaches_spent_time() {
    let (store, wall) = (TestStore::default(), Wall::new());
    let seats = |wall: &Wall| {
        wall.seats(&store)
            .reservation(1800 * SECOND)
            .worker(Worker(0))
    };
    let (early, _) = seats(&wall.ahead(4_000_000))
        .take("orders", small(0))
        .await
        .unwrap();
    let spent = early.reservation();
    let ids = orders(&seats(&wall), small(0)).await;
    assert!(ids.reservation().from <= wall.now());
    for _ in 0..10 {
        wall.step(700_000);
        sleep(2 * SECOND).await;
        let time = time(small(0), ids.next().unwrap());
        assert!(!(spent.from..spent.until).contains(&time));
    }
}

async fn many_wrong_clocks_keep_the_record_small() {
    let (store, wall, mut issued) = (TestStore::default(), Wall::new(), Issued::default());
    let (name, label) = ("n".repeat(200), "l".repeat(200));
    for years in (0..60).chain(0..60) {
        let seats = wall.ahead(years * YEAR_MILLIS).seats(&store).label(&label);
        let taken = seats.worker(Worker(u16::MAX)).take(&name, small(16)).await;
        issued.add(taken.unwrap().0.next().unwrap());
    }
    let record = store.text(&format!("id/worker/65535/{name}"));
    assert_eq!(record.matches("..").count(), 9, "{record}");
}

async fn ids_need_no_requests() {
    let store = TestStore::default();
    let ids = orders(&Wall::new().seats(&store), Layout::BIGINT).await;
    store.state().requests = 0;
    Issued::default().run(&[&ids; 20], 65).await;
    // A read and a write about every ten seconds.
    assert!((10..=12).contains(&store.state().requests));
}

async fn an_outage_shorter_than_the_reservation_stops_no_id() {
    let capture = Capture::start();
    for fault in [
        Fault::Down,
        Fault::Silent,
        Fault::LostAnswers,
        Fault::Standby,
    ] {
        let (store, mut issued) = (TestStore::default(), Issued::default());
        let ids = orders(&Wall::new().seats(&store), small(0)).await;
        issued.run(&[&ids], 10).await;
        store.state().fault = fault;
        issued.run(&[&ids], 13).await;
        assert!(matches!(ids.refill_error(), Some(ReserveError::Store(_))));
        store.state().fault = Fault::None;
        issued.run(&[&ids], 30).await;
    }
    capture.assert_outage("id_refills");
}

async fn an_unconfirmed_refill_is_not_used_and_keeps_the_worker_number() {
    let store = TestStore::default();
    let ids = orders(&Wall::new().seats(&store), small(0)).await;
    let first = ids.reservation();
    store.state().fault = Fault::LostAnswers;
    sleep(60 * SECOND).await;
    assert_eq!(ids.reservation(), first);
    assert_fails(ids.next(), "the outcome at the store is unknown");
    store.state().fault = Fault::None;
    ids.next_within(2 * SECOND).await.unwrap();
    assert_eq!(ids.reservation().from, first.from);
}

async fn every_wait_for_the_store_ends() {
    let capture = Capture::start();
    let (store, start) = (TestStore::default(), Instant::now());
    let seats = Wall::new().seats(&store);
    store.state().fault = Fault::Conflicts;
    assert_fails(seats.take("orders", small(0)).await, "during 24 attempts");
    store.state().fault = Fault::None;
    let (ids, refills) = seats.take("orders", small(0)).await.unwrap();
    store.state().fault = Fault::Silent;
    let silent = StoreError::Unreachable("no answer within 5s".into());
    assert_eq!(
        seats.take("orders", small(0)).await.unwrap_err(),
        silent.into()
    );
    drop(ids);
    refills.run().await;
    assert!(start.elapsed() < 25 * SECOND);
    capture.assert_lines(&["free only after its lease", "message=ended"]);
}

async fn a_holder_repairs_a_lost_or_restored_store() {
    let (store, wall, mut issued) = (TestStore::default(), Wall::new(), Issued::default());
    let seats = wall.seats(&store);
    drop(seats.take("orders", small(0)).await.unwrap());
    let before_the_grant = store.state().records.clone();
    sleep(40 * SECOND).await;
    let ids = orders(&seats, small(0)).await;
    let after_the_grant = store.state().records.clone();
    for backup in [Default::default(), before_the_grant, after_the_grant] {
        issued.run(&[&ids], 40).await;
        store.state().records = backup;
        issued.run(&[&ids], 11).await;
        assert_fails(seats.take("orders", small(0)).await, "are reserved");
        let stored = seats.status("orders").await.unwrap();
        assert_eq!(stored[0].reservation, ids.reservation());
    }
}

async fn a_holder_does_not_take_a_restored_predecessor_for_a_successor() {
    let (store, wall) = (TestStore::default(), Wall::new());
    let seats = wall.seats(&store);
    let (predecessor, refills) = seats.take("orders", small(0)).await.unwrap();
    let before_the_release = store.state().records.clone();
    drop(predecessor);
    refills.run().await;
    sleep(SECOND).await;
    let ids = orders(&seats, small(0)).await;
    store.state().records = before_the_release;
    sleep(11 * SECOND).await;
    assert_eq!(
        seats.status("orders").await.unwrap()[0].reservation,
        ids.reservation()
    );
}

async fn a_holder_leaves_a_number_that_a_lost_store_has_given_away() {
    let (store, wall) = (TestStore::default(), Wall::new());
    let first = orders(&wall.seats(&store), small(1)).await;
    let worker = first.reservation().worker;
    store.state().records.clear();
    let second = orders(&wall.seats(&store).worker(worker), small(1)).await;
    // The operator has not waited, so the two share ids until the next refill.
    assert_eq!(first.next().unwrap(), second.next().unwrap());
    sleep(11 * SECOND).await;
    Issued::default().run(&[&first, &second], 40).await;
}

async fn a_name_keeps_its_layout() {
    let seats = Wall::new().seats(&TestStore::default());
    let with_epoch = |epoch_millis| {
        Layout::new(Fields {
            epoch_millis,
            ..small(4).fields()
        })
        .unwrap()
    };
    let future = with_epoch(START.as_millis() + 60_000);
    assert_fails(seats.take("orders", future).await, "before the epoch");
    let layouts = [small(4), small(5), with_epoch(0)];
    let taken = join_all(layouts.map(|layout| seats.take("orders", layout))).await;
    let (won, lost): (Vec<_>, Vec<_>) = taken.into_iter().partition(Result::is_ok);
    assert_eq!(won.len(), 1);
    for result in lost {
        assert_fails(result, "use the stored layout");
    }
    assert!(seats.take("users", small(6)).await.is_ok());
}

async fn a_batch_waits_for_the_rate_of_the_layout() {
    let wall = Wall::new();
    let seats = wall.seats(&TestStore::default()).reservation(3 * SECOND);
    let ids = orders(&seats, small(0)).await;
    for _ in 0..400 * 11 {
        let id = ids.next_within(SECOND / 20).await.unwrap();
        assert!(time(small(0), id) <= wall.now() + SECOND);
    }
    assert_eq!(wall.now().since(START).as_secs_f64().round(), 10.0);
}

async fn missing_refills_are_named() {
    let capture = Capture::start();
    let seats = Wall::new().seats(&TestStore::default());
    let (ids, refills) = seats.take("orders", small(0)).await.unwrap();
    sleep(30 * SECOND).await;
    assert_fails(ids.next_within(SECOND).await, "check that the refills run");
    drop(refills);
    let start = Instant::now();
    assert_fails(ids.next_within(60 * SECOND).await, "spawn their `run()`");
    assert_eq!(Instant::now(), start);
    capture.assert_lines(&[r#"dropped while needed task="id_refills""#]);
}

async fn bad_settings_are_refused_before_any_request() {
    let (store, wall) = (TestStore::default(), Wall::new());
    let (seats, long) = (|| wall.seats(&store), "x".repeat(201));
    for (name, rule) in [
        ("", "0 bytes, and must have 1 to 200"),
        (&long, "201 bytes"),
        ("orders\n", "\"orders\\n\" may contain only"),
        ("Orders", "may contain only a to z"),
    ] {
        assert_fails(seats().take(name, Layout::JAVASCRIPT).await, rule);
    }

    let reserving = |time| seats().reservation(time);
    let slow = wall.ahead(-50 * YEAR_MILLIS);
    for (seats, rule) in [
        (reserving(SECOND), "(1s) must be between 3 s and 30 min"),
        (reserving(std::time::Duration::MAX), "must be between"),
        (seats().worker(Worker(128)), "(128) must be less than"),
        (seats().label("a\nb"), "control character"),
        (seats().label(&long), "the label has 201 bytes"),
        (slow.seats(&store), "before the epoch"),
    ] {
        assert_fails(seats.take("a", Layout::JAVASCRIPT).await, rule);
    }
    assert_eq!(store.state().requests, 0);
}
