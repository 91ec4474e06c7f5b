//! Alerts, the status, and manual decisions.

use synod_commit::TokioClock;
use synod_commit::xa::{BranchState, Decision, Heuristic, ResourceManager as _};
use synod_testkit::capture::Capture;
use synod_testkit::texts::{assert_fails, assert_says};
use tokio::time::sleep;

use super::recovery::half_committed;
use super::site::{Fault, Process, RECOVERY, SECOND, Site, assert_rolled_back};

#[tokio::test(start_paused = true)]
async fn a_stuck_branch_has_an_age_a_holder_and_a_reason() {
    let capture = Capture::start();
    let site = Site::new(1).await;
    let (process, other) = (half_committed(&site).await, site.start().await);
    sleep(100 * SECOND).await;
    assert!(other.manager.metrics().oldest_prepared.unwrap() > 95 * SECOND);
    let status = process.manager.status().await;
    assert_eq!(
        status.branches[0].state,
        BranchState::Committing(Some("Down".into()))
    );
    for part in [
        ":orders/stock, for 9",
        "seat 0: the first",
        "commits on ledger, stock",
    ] {
        assert_says(&status, part);
    }
    let id = status.branches[0].xid.transaction();
    let abort = other.manager.resolve(id, Decision::Abort, "").await;
    assert_fails(abort, "could break atomicity: the log has its commit");

    site.servers[1].fail("all", Fault::Down);
    sleep(100 * SECOND).await;
    let metrics = other.manager.metrics();
    assert!(
        metrics.oldest_prepared.unwrap() > 195 * SECOND,
        "the alert stays on"
    );
    assert_says(&metrics.errors[0], "party stock");
    site.servers[1].heal();
    sleep(RECOVERY).await;
    assert_eq!(other.manager.metrics(), Default::default());
    capture.assert_outage("xa_recovery");
    capture.assert_outage("xa_completions");
}

#[tokio::test(start_paused = true)]
async fn after_the_loss_of_the_log_nothing_is_presumed_and_an_operator_decides() {
    let capture = Capture::start();
    let site = Site::new(1).await;
    let earlier = half_committed(&site).await;
    site.stores[0].wipe().await;
    sleep(RECOVERY).await;
    assert_rolled_back(
        site.write(&earlier.manager, "b").await,
        "it has lost the log",
    );
    drop(earlier);
    site.servers[1].heal();
    let process = Process::start(site.builder().label("console")).await;
    sleep(RECOVERY).await;
    let branch = process.manager.status().await.branches.remove(0);
    assert_eq!(branch.state, BranchState::Orphaned);

    let id = branch.xid.transaction();
    let commit = |note| process.manager.resolve(id, Decision::Commit, note);
    assert_eq!(commit("the ledger\nhas it").await, Ok(vec![branch.xid]));
    assert_eq!(site.has("a").await, [true; 2]);
    assert_fails(commit("").await, "must have a prepared branch");
    process.stop().await;
    assert_says(
        site.start().await.manager.status().await,
        "console has requested a manual commit: the ledger has it",
    );
    capture.assert_lines(&[r#"kind="orphan""#, r#"kind="manual_decision""#]);
}

#[tokio::test(start_paused = true)]
async fn a_heuristic_outcome_is_durable_before_its_party_forgets_it() {
    let capture = Capture::start();
    let (site, process) = Site::with_process().await;
    site.servers[1].state().heuristic = Some(Heuristic::RolledBack);
    let (store, server) = (site.stores[0].clone(), site.servers[0].clone());
    server.set_rule(move |request| {
        (request == "finish")
            .then(|| store.fail("write", Fault::Down))
            .and(None)
    });
    site.commit(&process, "a").await;
    sleep(5 * SECOND).await;
    assert_eq!(site.servers[1].count("forget"), 0);
    assert_eq!(process.manager.metrics().incidents, 0);
    site.stores[0].heal();
    sleep(5 * SECOND).await;
    assert_eq!(site.servers[1].count("forget"), 1);
    assert_eq!(process.manager.metrics().incidents, 1);
    assert_says(
        process.manager.status().await,
        "the decision was commit, but the branch of stock was rolled back without the manager",
    );
    capture.assert_lines(&[r#"kind="heuristic""#]);
}

#[tokio::test(start_paused = true)]
async fn a_branch_that_has_vanished_before_its_commit_is_an_incident() {
    let site = Site::new(1).await;
    let process = half_committed(&site).await;
    let xid = &site.prepared().await[0];
    site.servers[1].data().finish(xid, Decision::Abort).await;
    sleep(RECOVERY).await;
    assert_says(
        process.manager.status().await,
        "the branch of stock was ended in an unknown way",
    );
}

#[tokio::test(start_paused = true)]
async fn a_commit_waits_for_a_missing_party_until_that_is_retired() {
    let capture = Capture::start();
    let site = Site::new(1).await;
    drop(half_committed(&site).await);
    let without_stock = || site.only(0).seat(0);
    let process = Process::start(without_stock()).await;
    sleep(RECOVERY).await;
    let status = process.manager.status().await;
    assert_says(&status, "commits on ledger, stock");
    assert_says(&status.errors[0], "the log names the party \"stock\"");
    drop(process);
    let process = Process::start(without_stock().retired_party("stock")).await;
    site.stores[0].fail("write", Fault::Down);
    sleep(SECOND).await;
    assert_eq!(capture.count("retired_party"), 0, "the log lacks it");
    site.stores[0].heal();
    sleep(RECOVERY).await;
    let status = process.manager.status().await;
    assert_eq!(status.seats[0].commits, []);
    assert_says(status, "the retired party stock may lack this commit");
    assert_eq!(capture.count(r#"kind="retired_party""#), 1);
}

#[tokio::test(start_paused = true)]
async fn the_log_forgets_a_retired_party_in_all_seats() {
    let site = Site::new(1).await;
    let (first, second) = (site.start().await, site.start().await);
    first.stop().await;
    second.stop().await;
    let without_stock = || site.only(0);
    let retiring = without_stock().retired_party("stock");
    let _process = Process::start(retiring).await;
    sleep(RECOVERY).await;
    let status = without_stock().status(TokioClock::new()).await.unwrap();
    assert_eq!(status.errors, []);
}

#[tokio::test(start_paused = true)]
async fn no_manual_decision_is_made_without_a_party_of_the_log() {
    let site = Site::new(1).await;
    drop(half_committed(&site).await);
    site.servers[1].heal();
    site.stores[0].wipe().await;
    site.start().await.stop().await;
    let without_ledger = site.only(1);
    let process = Process::start(without_ledger).await;
    let id = site.prepared().await[0].transaction();
    let result = process.manager.resolve(id, Decision::Abort, "").await;
    assert_fails(result, "the log names the party \"ledger\"");
    assert_eq!(site.prepared().await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_branch_of_a_start_that_the_log_lacks_is_an_incident() {
    let capture = Capture::start();
    let site = Site::new(1).await;
    let process = half_committed(&site).await;
    sleep(RECOVERY).await;
    assert_eq!(capture.count("orphan"), 0);
    let log = process.next_id().log;
    let xid = format!("synod-{log:016x}-0-9-1:orders/ledger");
    site.servers[0].prepare(&xid, "b").await;
    sleep(RECOVERY).await;
    capture.assert_lines(&[&format!(r#"kind="orphan" count=1 cause="{xid}"#)]);
}

#[tokio::test(start_paused = true)]
async fn a_process_that_lacks_a_party_does_not_keep_a_seat_from_one_that_has_it() {
    let site = Site::new(1).await;
    drop(half_committed(&site).await);
    site.servers[1].heal();
    let _earlier_version = Process::start(site.only(0)).await;
    sleep(RECOVERY).await;
    let _later_version = site.start().await;
    sleep(RECOVERY).await;
    assert_eq!(site.has("a").await, [true; 2]);
}

#[tokio::test(start_paused = true)]
async fn no_manual_decision_races_with_a_log_that_is_away() {
    let (site, process) = Site::with_process().await;
    site.stores[0].fail("all", Fault::Down);
    let id = site.leave_in_doubt(&process, "a").await.transaction();
    let abort = process.manager.resolve(id, Decision::Abort, "").await;
    assert_fails(abort, "the log cannot be read");
}

#[tokio::test(start_paused = true)]
async fn a_process_that_lacks_one_party_commits_in_the_other() {
    let site = Site::new(1).await;
    drop(half_committed(&site).await);
    site.servers[1].heal();
    let _process = Process::start(site.only(1)).await;
    sleep(RECOVERY).await;
    assert_eq!(site.has("a").await, [true; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_process_takes_no_seat_that_may_have_branches_in_a_party_that_it_lacks() {
    let site = Site::new(1).await;
    site.start().await.stop().await;
    for (builder, seat) in [
        (site.log("orders"), 1),
        (site.log("orders").retired_party("stock"), 0),
    ] {
        let process = Process::start(builder.party(&site.parties[0])).await;
        assert_eq!(process.next_id().coordinator.0, seat);
    }
}
