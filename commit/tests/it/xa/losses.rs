//! Stores and parties that may have lost commits.

use synod_commit::xa::{Answer, BranchState, History};
use synod_store::Store as _;
use synod_testkit::capture::Capture;
use tokio::time::sleep;

use super::recovery::half_committed;
use super::site::{Fault, Process, RECOVERY, SECOND, Server, Site, assert_rolled_back};

pub(super) fn set_history(server: &Server, id: u64, is_synchronous: bool) {
    server.state().history = Some(History {
        id,
        is_replicated: is_synchronous,
        was_standby: id > 1,
    });
}

/// Aborts a transaction whose branch stays prepared in the stock, until that is healed.
async fn leave_aborted(site: &Site, process: &Process) {
    site.servers[1].set_rule(|request| match request {
        "prepare" => Some(Fault::ReplyLost),
        _ => (request == "finish").then_some(Fault::Down),
    });
    assert_rolled_back(site.write(&process.manager, "b").await, "ReplyLost");
}

async fn assert_is_orphan(site: &Site) {
    let capture = Capture::start();
    let successor = site.start().await;
    sleep(2 * RECOVERY).await;
    let branches = successor.manager.status().await.branches;
    let states = Vec::from_iter(branches.iter().map(|branch| &branch.state));
    assert_eq!(states, [&BranchState::Orphaned]);
    let id = format!("doubt2-{}", branches[0].xid.transaction());
    let answer = successor.manager.ask(id.parse().unwrap()).await;
    assert_eq!(answer, Ok(Answer::Unknown));
    assert!(capture.count("orphan") > 0);
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_a_store_has_lost_is_not_rolled_back() {
    for stores in [1, 3] {
        let site = Site::new(stores).await;
        let process = site.start().await;
        sleep(SECOND).await;
        let key = format!("xa/orders/{:016x}/0", process.next_id().log);
        let before = site.stores[0].read(&key).await.unwrap().value;
        // The last store lacks the commit, so it and the first one are a majority without it.
        site.stores.get(2).inspect(|it| it.fail("all", Fault::Down));
        site.servers[1].fail("finish", Fault::Down);
        site.commit(&process, "a").await;
        drop(process);
        sleep(SECOND).await;

        let version = site.stores[0].read(&key).await.unwrap().version;
        assert_eq!(site.stores[0].write(&key, version, before).await, Ok(true));
        set_history(&site.stores[0], 2, false);
        site.all_servers().for_each(Server::heal);
        site.stores.get(1).inspect(|it| it.fail("all", Fault::Down));
        assert_is_orphan(&site).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_a_party_has_lost_is_not_rolled_back() {
    for survives in [false, true] {
        let site = Site::new(1).await;
        set_history(&site.servers[1], 1, false);
        let process = half_committed(&site).await;
        let xid = site.prepared().await[0].to_string();
        site.servers[1].heal();
        sleep(RECOVERY).await;
        let _process = survives.then_some(process);

        site.servers[1].wipe().await;
        site.servers[1].prepare(&xid, "a").await;
        set_history(&site.servers[1], 2, false);
        if survives {
            sleep(RECOVERY).await;
            site.assert_settled("a", true).await;
        } else {
            assert_is_orphan(&site).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_process_that_outlives_a_failover_finishes_its_aborts() {
    let capture = Capture::start();
    let site = Site::new(1).await;
    set_history(&site.servers[1], 1, false);
    let process = site.start().await;
    leave_aborted(&site, &process).await;
    site.all_servers().for_each(|it| set_history(it, 2, false));
    sleep(RECOVERY).await;
    site.servers[1].heal();
    sleep(RECOVERY).await;
    site.assert_settled("b", false).await;
    assert_eq!(capture.count("lost_commits"), 1);

    // The failover is over for the transactions that follow it.
    leave_aborted(&site, &process).await;
    drop(process);
    site.servers[1].heal();
    let _successor = site.start().await;
    sleep(RECOVERY).await;
    site.assert_settled("b", false).await;
}

#[tokio::test(start_paused = true)]
async fn a_synchronous_promotion_needs_no_operator() {
    let site = Site::new(1).await;
    set_history(&site.servers[1], 1, true);
    let process = site.start().await;
    leave_aborted(&site, &process).await;
    drop(process);
    set_history(&site.servers[1], 2, false);
    site.servers[1].heal();
    let _successor = site.start().await;
    sleep(RECOVERY).await;
    site.assert_settled("b", false).await;
}

#[tokio::test(start_paused = true)]
async fn two_processes_that_have_won_one_ballot_do_not_share_their_seat() {
    let (capture, site) = (Capture::start(), Site::new(1).await);
    let process = site.start().await;
    let key = format!("xa/orders/{:016x}/0", process.next_id().log);
    process.stop().await;
    let free = site.stores[0].read(&key).await.unwrap();
    let _first = site.start().await;

    assert_eq!(
        site.stores[0]
            .write(&key, free.version + 2, free.value)
            .await,
        Ok(true)
    );
    let _second = site.start().await;
    sleep(RECOVERY).await;
    assert_eq!(capture.count("lost_seat"), 1);
}
