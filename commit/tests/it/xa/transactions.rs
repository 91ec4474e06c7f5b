//! Transactions of a process that does not fail.

use std::convert::Infallible;
use std::future::pending;

use futures::future::join_all;
use synod_commit::TokioClock;
use synod_commit::xa::{Answer, Cause, DoubtId, Error, Outcome, Party};
use synod_testkit::capture::Capture;
use synod_testkit::texts::assert_fails;
use tokio::time::{Instant, sleep, timeout};

use super::site::{Fault, Process, RECOVERY, SECOND, Site, assert_rolled_back};

#[tokio::test(start_paused = true)]
async fn a_commit_is_visible_when_it_returns_and_shares_its_write_with_others() {
    let site = Site::new(1).await;
    let process = Process::start(site.builder().max_active(100)).await;
    let before = site.stores[0].count("write");
    site.commit(&process, "a").await;
    assert_eq!(site.has("a").await, [true; 2]);
    assert_eq!(site.stores[0].count("write") - before, 1);

    let writes = (0..100).map(|key| site.write(&process.manager, &key.to_string()));
    for outcome in join_all(writes.map(tokio::spawn)).await {
        assert_eq!(outcome.unwrap(), Outcome::Committed(()));
    }
    assert!(site.stores[0].count("write") - before < 10);
    assert_eq!(process.manager.metrics().committed, 101);
}

#[tokio::test(start_paused = true)]
async fn readers_and_a_single_party_need_no_second_phase_and_no_log() {
    let (site, process) = Site::with_process().await;
    let before = site.stores[0].count("write");
    let mut reading = process.manager.begin().unwrap();
    for party in &site.parties {
        reading.on(party).await.unwrap();
    }
    let alone = site.begin_in_ledger(&process, "a").await;
    for transaction in [reading, alone, process.manager.begin().unwrap()] {
        assert_eq!(transaction.commit().await, Outcome::Committed(()));
    }
    assert_eq!(site.has("a").await, [true, false]);
    assert_eq!(site.servers[0].count("prepare"), 1);
    assert_eq!(site.servers[0].count("finish"), 0);
    assert_eq!(site.stores[0].count("write"), before);
}

#[tokio::test(start_paused = true)]
async fn a_swallowed_error_still_rolls_everything_back() {
    let site = Site::new(1).await;
    let (process, [ledger, stock]) = (site.start().await, &site.parties);
    let mut holder = process.manager.begin().unwrap();
    holder.on(stock).await.unwrap().put("locked").unwrap();
    let careless = async |key| {
        let outcome = process.manager.transaction(async |tx| {
            tx.on(ledger).await.unwrap().put("a").unwrap();
            let _ignored = tx.on(stock).await.map(|branch| branch.put(key));
            Ok::<_, Infallible>(())
        });
        outcome.await
    };
    assert_rolled_back(
        careless("locked").await,
        "party stock has refused the commit: the key \"locked\" is locked",
    );
    site.servers[1].fail("start", Fault::Down);
    assert_rolled_back(careless("a").await, "party stock: Down");
    site.servers[1].heal();
    site.assert_settled("a", false).await;
    assert_eq!(careless("a").await, Outcome::Committed(()));
}

#[tokio::test(start_paused = true)]
async fn failed_and_hung_work_is_rolled_back() {
    let (site, process) = Site::with_process().await;
    for (hangs, cause) in [
        (false, Cause::Application("no money")),
        (true, Cause::Expired),
    ] {
        let outcome = process.manager.transaction(async |tx| {
            tx.on(&site.parties[0]).await.unwrap().put("a").unwrap();
            if hangs {
                pending().await
            } else {
                Err::<(), _>("no money")
            }
        });
        assert_eq!(outcome.await, Outcome::RolledBack(cause));
    }
    let late = site.begin_in_ledger(&process, "a").await;
    sleep(61 * SECOND).await;
    assert_eq!(late.commit().await, Outcome::RolledBack(Cause::Expired));
    assert_eq!(site.has("a").await, [false; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_is_dropped_at_any_await_is_all_or_nothing() {
    let site = Site::new(1).await;
    let (process, mut ends) = (site.start().await, Vec::new());
    for millis in 0..60 {
        let key = millis.to_string();
        let _dropped = timeout(SECOND / 1000 * millis, site.write(&process.manager, &key)).await;
        sleep(SECOND).await;
        let [ledger, _] = site.has(&key).await;
        site.assert_settled(&key, ledger).await;
        // The locks are free.
        site.commit(&process, &key).await;
        ends.push(ledger);
    }
    assert!(ends.contains(&true) && ends.contains(&false));
}

#[tokio::test(start_paused = true)]
async fn a_prepare_that_takes_effect_after_its_rollback_is_found_by_a_scan() {
    let (site, process) = Site::with_process().await;
    site.servers[1].set_rule(|request| match request {
        "prepare" => Some(Fault::Late(15)),
        "finish" => Some(Fault::RequestLost),
        _ => None,
    });
    assert_rolled_back(site.write(&process.manager, "a").await, "stock");
    sleep(6 * SECOND).await;
    assert_eq!(site.prepared().await.len(), 1);
    site.servers[1].heal();
    sleep(RECOVERY).await;
    site.assert_settled("a", false).await;
}

#[tokio::test(start_paused = true)]
async fn an_unknown_answer_in_phase_2_is_asked_again_until_the_branch_is_gone() {
    for fault in [Fault::RequestLost, Fault::ReplyLost, Fault::Down] {
        let (site, process) = Site::with_process().await;
        site.servers[1].set_rule(move |request| match request {
            "finish" => Some(fault),
            "recover" => Some(Fault::Down),
            _ => None,
        });
        site.commit(&process, "a").await;
        sleep(100 * SECOND).await;
        assert_eq!(process.manager.status().await.seats[0].commits.len(), 1);
        site.servers[1].heal();
        sleep(RECOVERY).await;
        let seat = process.manager.status().await.seats.remove(0);
        assert_eq!(site.has("a").await, [true; 2], "{fault:?}");
        assert_eq!(seat.commits, [], "{fault:?}");
        assert_eq!(seat.incidents, [], "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn c8_a_slow_log_gives_an_id_to_ask_by_and_refuses_new_work() {
    let (site, process) = Site::with_process().await;
    site.stores[0].fail("write", Fault::ReplyLost);
    let id = site.leave_in_doubt(&process, "a").await;
    assert_eq!(format!(" '{id}'\r\n").parse(), Ok(id));
    assert_fails(
        id.transaction().to_string().parse::<DoubtId>(),
        "such as doubt2-",
    );
    let starts = site.servers[0].count("start");
    assert_rolled_back(
        site.write(&process.manager, "b").await,
        "the log of the transaction manager is not available",
    );
    assert_eq!(site.has("a").await, [false; 2]);
    assert_eq!(site.servers[0].count("start"), starts);

    site.stores[0].heal();
    sleep(RECOVERY).await;
    assert_eq!(process.manager.ask(id).await, Ok(Answer::Committed));
    assert_eq!(site.has("a").await, [true; 2]);
    process.stop().await;
    let process = Process::start(site.builder().lease(3600 * SECOND)).await;
    assert_eq!(process.manager.ask(id).await, Ok(Answer::Committed));
    sleep(8 * 24 * 3600 * SECOND).await;
    assert_eq!(
        process.manager.ask(id).await,
        Ok(Answer::Unknown),
        "a forgotten commit is not presumed to be an abort"
    );
}

#[tokio::test(start_paused = true)]
async fn the_lost_answer_of_a_single_party_is_in_doubt_unless_it_has_two_phases() {
    let site = Site::new(1).await;
    site.servers[0].fail("one phase, finish", Fault::ReplyLost);
    for one_phase in [true, false] {
        let process = Process::start(site.builder().one_phase(one_phase)).await;
        let transaction = site.begin_in_ledger(&process, "a").await;
        match transaction.commit().await {
            Outcome::InDoubt(id) if one_phase => {
                assert_eq!(process.manager.ask(id).await, Ok(Answer::Unknown))
            }
            outcome => assert!(
                !one_phase && outcome == Outcome::Committed(()),
                "{outcome:?}"
            ),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_commit_ends_even_if_the_driver_never_runs() {
    let capture = Capture::start();
    let site = Site::new(1).await;
    let (manager, driver) = site.builder().open(TokioClock::new()).await.unwrap();
    let began = Instant::now();
    assert_rolled_back(site.write(&manager, "a").await, "have not voted");
    assert!(began.elapsed() < 31 * SECOND);
    drop(driver);
    assert_eq!(manager.begin().unwrap_err(), Error::Stopped);
    capture.assert_lines(&[r#"dropped while needed task="xa_driver""#]);
}

#[tokio::test(start_paused = true)]
async fn bad_settings_and_unfit_servers_are_refused_before_any_work() {
    let site = Site::new(1).await;
    let named = |name| Party::new(name, site.servers[0].clone());
    let with_party = |name| site.builder().party(&named(name));
    let capitalised = site.log("Orders").party(&site.parties[0]);
    let two_stores = site.builder().acceptor(site.stores[0].clone());
    for (builder, rule) in [
        (capitalised, "\"Orders\" must have 1 to 31"),
        (with_party("x'; DROP TABLE t"), "must have 1 to 31"),
        (with_party("stock"), "\"stock\" must be named only once"),
        (site.log("orders"), "parties (0)"),
        (two_stores, "stores (2) must be odd"),
        (site.builder().lease(SECOND / 100), "lease (10ms)"),
        (site.builder().seat(4096), "seat (4096)"),
        (site.builder().label("a\n"), "control character"),
        (site.builder().max_open(0), "max_open (0)"),
    ] {
        assert_fails(builder.open(TokioClock::new()).await, rule);
    }
    site.servers[1].fail("check", Fault::Lies);
    assert_fails(
        site.builder().open(TokioClock::new()).await,
        "party stock: raise max_prepared",
    );

    // A party that is away at the start is checked at its first use.
    site.servers[1].fail("all", Fault::Down);
    let process = Process::start(site.builder().max_open(1)).await;
    site.servers[1].fail("check", Fault::Lies);
    assert_rolled_back(
        site.write(&process.manager, "a").await,
        "raise max_prepared",
    );
    let mut open = process.manager.begin().unwrap();
    assert_fails(open.on(&named("ledger")).await, "given to the builder");
    assert_eq!(process.manager.begin().unwrap_err(), Error::Full(1));
}
