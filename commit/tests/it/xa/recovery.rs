//! Processes that crash, pause and stop.

use synod_commit::xa::{Answer, Outcome, Xid};
use synod_testkit::capture::Capture;
use synod_testkit::texts::{assert_fails, assert_says};
use tokio::time::{sleep, timeout};

use super::site::{Fault, Process, RECOVERY, SECOND, Site, assert_rolled_back};

#[tokio::test(start_paused = true)]
async fn a_crash_at_any_step_is_finished_by_a_successor() {
    for stores in [1, 3] {
        let mut ends = Vec::new();
        for millis in (0..50).step_by(synod_testkit::cases!(4, 1)) {
            let site = Site::new(stores).await;
            let process = site.start().await;
            let caller = tokio::spawn(site.write(&process.manager, "a"));
            sleep(SECOND / 1000 * millis).await;
            drop(process);
            let (outcome, successor) = (caller.await.unwrap(), site.start().await);
            sleep(RECOVERY).await;
            let is_committed = match outcome {
                Outcome::Committed(()) => true,
                Outcome::RolledBack(_) => false,
                Outcome::InDoubt(id) => {
                    successor.manager.ask(id).await.unwrap() == Answer::Committed
                }
            };
            assert_eq!(site.has("a").await, [is_committed; 2], "{millis} ms");
            assert_eq!(site.prepared().await, [], "{millis} ms");
            assert_eq!(
                successor.manager.status().await.seats.len(),
                1,
                "the seat is free again"
            );
            ends.push(matches!(outcome, Outcome::InDoubt(_)));
        }
        assert!(ends.contains(&true));
    }
}

/// Returns a process whose transaction "a" is committed in the ledger, and prepared in the stock.
pub(super) async fn half_committed(site: &Site) -> Process {
    let process = Process::start(site.builder().label("the first")).await;
    site.servers[1].fail("finish", Fault::Down);
    site.commit(&process, "a").await;
    assert_eq!(site.has("a").await, [true, false]);
    process
}

#[tokio::test(start_paused = true)]
async fn a_process_with_a_fixed_seat_recovers_without_waiting() {
    let site = Site::new(1).await;
    drop(half_committed(&site).await);
    site.servers[1].heal();
    let _process = Process::start(site.builder().seat(0)).await;
    sleep(SECOND).await;
    assert_eq!(site.has("a").await, [true; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_stuck_transaction_prevents_neither_a_start_nor_other_commits() {
    let site = Site::new(1).await;
    drop(half_committed(&site).await);
    site.servers[1].fail("all", Fault::Late(3600));
    let process = Process::start(site.builder().seat(0).one_phase(false)).await;
    let transaction = site.begin_in_ledger(&process, "b").await;
    assert_eq!(transaction.commit().await, Outcome::Committed(()));
}

#[tokio::test(start_paused = true)]
async fn a_paused_process_cannot_commit_what_its_successor_has_rolled_back() {
    let capture = Capture::start();
    let site = Site::new(1).await;
    let (paused, _successor) = (site.start().await, site.start().await);
    site.servers[1].fail("prepare", Fault::Late(1));
    let caller = tokio::spawn(site.write(&paused.manager, "a"));
    sleep(SECOND / 2).await;
    paused.pause.set(true);
    // The successor rolls back while the votes are still on time.
    let thief = Process::start(site.builder().seat(0)).await;
    sleep(4 * SECOND).await;
    assert_eq!(site.prepared().await, []);
    // It gets the late vote before it learns that its seat is lost.
    site.stores[0].fail("all", Fault::Late(1));
    paused.pause.set(false);
    let Outcome::InDoubt(id) = caller.await.unwrap() else {
        panic!("it has tried to write its commit")
    };
    site.stores[0].heal();
    sleep(5 * SECOND).await;
    assert_eq!(thief.manager.ask(id).await, Ok(Answer::RolledBack));
    assert_eq!(site.has("a").await, [false; 2]);
    sleep(SECOND).await;
    // It has another seat.
    site.commit(&paused, "a").await;
    capture.assert_lines(&[r#"kind="lost_seat""#]);
}

#[tokio::test(start_paused = true)]
async fn c3_recovery_touches_no_foreign_branch_and_none_of_a_live_process() {
    let site = Site::new(1).await;
    let (process, _other) = (site.start().await, site.start().await);
    let own = process.next_id();
    let foreign = [
        format!("synod-{own}:billing/ledger"),
        format!("synod-{own}:orders/another-party"),
        "synod-0000000000000007-0-1-1:orders/ledger".into(),
        format!("synod-{:016x}-0-9-1:orders/ledger", own.log),
    ];
    for text in &foreign {
        site.servers[0].prepare(text, text).await;
    }
    site.servers[1].fail("prepare", Fault::Late(9));
    site.commit(&process, "a").await;
    sleep(RECOVERY).await;
    assert_eq!(site.has("a").await, [true; 2]);
    assert_eq!(site.prepared().await.len(), foreign.len());

    for text in [
        "",
        "other-tm-1:orders/ledger",
        "synod-7-0-1-1:orders/ledger",
        "synod-0000000000000007-0-1-1:orders/'",
    ] {
        assert_fails(text.parse::<Xid>(), "must be a branch of synod");
    }
}

#[tokio::test(start_paused = true)]
async fn a_branch_that_appears_after_its_seat_was_freed_is_rolled_back() {
    let site = Site::new(1).await;
    let (process, _other) = (site.start().await, site.start().await);
    site.servers[1].fail("prepare", Fault::Late(60));
    let _dropped = timeout(SECOND, site.write(&process.manager, "a")).await;
    drop(process);
    sleep(59 * SECOND + SECOND / 10).await;
    assert_eq!(site.servers[1].prepared().await.len(), 1);
    sleep(10 * SECOND).await;
    assert_eq!(site.prepared().await, []);
}

#[tokio::test(start_paused = true)]
async fn a_clean_stop_finishes_its_commits_and_frees_its_seat() {
    let capture = Capture::start();
    let site = Site::new(1).await;
    let process = half_committed(&site).await;
    site.servers[1].heal();
    process.stop().await;
    assert_eq!(site.has("a").await, [true; 2]);
    let id = site.start().await.next_id();
    assert_eq!((id.coordinator.0, id.start), (0, 2));
    assert_eq!(capture.count("lost_seat"), 0);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_has_outlived_its_seat_is_rolled_back() {
    let (site, process) = Site::with_process().await;
    let transaction = site.begin_in_ledger(&process, "a").await;
    let _thief = Process::start(site.builder().seat(0)).await;
    sleep(5 * SECOND).await;
    assert_rolled_back(transaction.commit().await, "lost its seat");
}

#[tokio::test(start_paused = true)]
async fn a_broken_party_gets_no_growing_number_of_requests() {
    let (site, process) = Site::with_process().await;
    site.servers[1].fail("prepare, finish, recover", Fault::Down);
    for key in 0..20 {
        assert_rolled_back(site.write(&process.manager, &key.to_string()).await, "Down");
    }
    sleep(RECOVERY).await;
    let requests = site.servers[1].count("finish");
    sleep(RECOVERY).await;
    assert_eq!(site.servers[1].count("finish"), requests);
}

#[tokio::test(start_paused = true)]
async fn a_party_that_returns_gets_its_commit_within_a_lease() {
    let site = Site::new(1).await;
    let process = Process::start(site.builder().lease(SECOND)).await;
    site.servers[1].fail("finish", Fault::Down);
    site.commit(&process, "a").await;
    sleep(5 * SECOND).await;
    site.servers[1].heal();
    sleep(SECOND / 2).await;
    assert_eq!(site.has("a").await, [true; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_panic_of_a_resource_is_an_unknown_answer() {
    let (site, process) = Site::with_process().await;
    site.servers[1].fail("finish", Fault::Panics);
    site.commit(&process, "a").await;
    assert_says(process.manager.status().await, "has panicked");
    site.servers[1].heal();
    sleep(RECOVERY).await;
    assert_eq!(site.has("a").await, [true; 2]);
}
