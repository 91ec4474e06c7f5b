//! The stores of the log.

use std::collections::BTreeSet;

use futures::future::join_all;
use synod_commit::TokioClock;
use synod_commit::protocol::{Record, TransactionId};
use synod_commit::xa::{Answer, Decision, Outcome};
use synod_core::Decode as _;
use synod_store::Store as _;
use synod_testkit::capture::Capture;
use synod_testkit::texts::{assert_fails, assert_says};
use tokio::time::{sleep, timeout};

use super::recovery::half_committed;
use super::site::{Fault, Process, RECOVERY, SECOND, Site, assert_rolled_back};

/// More than the founding of a log on three stores takes.
pub(super) const FOUNDING_MILLIS: u32 = 400;

#[tokio::test(start_paused = true)]
async fn the_coordinator_and_any_one_of_three_acceptors_may_die() {
    for (acceptor, is_wiped) in (0..3).flat_map(|acceptor| [(acceptor, false), (acceptor, true)]) {
        let site = Site::new(3).await;
        drop(half_committed(&site).await);
        site.servers[1].heal();
        match is_wiped {
            true => site.stores[acceptor].wipe().await,
            false => site.stores[acceptor].fail("all", Fault::Late(3600)),
        }
        let successor = site.start().await;
        sleep(2 * RECOVERY).await;
        assert_eq!(site.has("a").await, [true; 2]);
        timeout(SECOND, site.commit(&successor, "b")).await.unwrap();
        let expected = if is_wiped {
            &format!("store {}", acceptor + 1)
        } else {
            "no answer in time"
        };
        assert_says(&successor.manager.metrics().errors[0], expected);
        let status = timeout(10 * SECOND, successor.manager.status());
        status.await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_wiped_acceptor_does_not_count_as_one_without_a_commit() {
    let site = Site::new(3).await;
    let successor = site.start().await;
    site.stores[2].fail("write", Fault::Down);
    drop(half_committed(&site).await);
    site.stores[0].wipe().await;
    site.stores[1].fail("all", Fault::Down);
    site.stores[2].heal();
    site.servers[1].heal();
    sleep(RECOVERY).await;
    assert_eq!(site.prepared().await.len(), 1);
    assert_rolled_back(
        site.write(&successor.manager, "b").await,
        "is not available",
    );
    assert_fails(
        site.builder().open(TokioClock::new()).await,
        "store 2: the store is not reachable",
    );
    site.stores[1].heal();
    sleep(RECOVERY).await;
    assert_eq!(site.has("a").await, [true; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_commit_on_a_minority_is_not_reported_and_may_be_rolled_back() {
    let site = Site::new(3).await;
    let (process, successor) = (site.start().await, site.start().await);
    site.stores[1..]
        .iter()
        .for_each(|store| store.fail("write", Fault::Down));
    let id = site.leave_in_doubt(&process, "a").await;
    assert_eq!(successor.manager.ask(id).await, Ok(Answer::Pending));
    drop(process);
    let commit = |id| successor.manager.resolve(id, Decision::Commit, "");
    assert_fails(commit(id.transaction()).await, "is deciding");
    site.stores[0].fail("all", Fault::Down);
    site.stores[1..].iter().for_each(|store| store.heal());
    sleep(RECOVERY).await;
    site.stores[0].heal();
    assert_eq!(successor.manager.ask(id).await, Ok(Answer::RolledBack));
    site.assert_settled("a", false).await;
    // The free seat is written again, so that the two remaining stores agree.
    site.stores[1].wipe().await;
    sleep(RECOVERY).await;
    assert_eq!(successor.manager.ask(id).await, Ok(Answer::RolledBack));
}

#[tokio::test(start_paused = true)]
async fn processes_that_start_together_after_an_interrupted_founding_get_one_log_and_different_seats()
 {
    for millis in (0..=FOUNDING_MILLIS).step_by(synod_testkit::cases!(40, 8)) {
        let site = Site::new(3).await;
        let _interrupted = timeout(SECOND / 1000 * millis, site.start()).await;
        let last = site.stores[2].data().read("xa/orders").await.unwrap();
        let is_founded = last.version == 2;
        assert!(is_founded || millis < FOUNDING_MILLIS, "the range is short");
        let processes = join_all((0..5).map(|_| site.start())).await;
        let ids = || processes.iter().map(Process::next_id);
        assert_eq!(BTreeSet::from_iter(ids().map(|id| id.log)).len(), 1);
        assert_eq!(BTreeSet::from_iter(ids().map(|id| id.coordinator)).len(), 5);
    }
}

#[tokio::test(start_paused = true)]
async fn another_list_of_stores_is_refused() {
    let site = Site::new(3).await;
    site.start().await.stop().await;
    for (order, rule) in [
        (&[0][..], "store 1 of 1 was store 1 of 3"),
        (&[0, 2, 1], "store 2 of 3 was store 3 of 3"),
        (&[0, 0, 0], "each once"),
    ] {
        let mut other = site.clone();
        other.stores = Vec::from_iter(order.iter().map(|store| site.stores[*store].clone()));
        assert_fails(other.builder().open(TokioClock::new()).await, rule);
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_in_format_1_is_finished() {
    let site = with_seat_in_format_1().await;
    // The log has only the commit of the first.
    for sequence in ["1", "2"] {
        prepare_in_stock(&site, &format!("0000000000000007-0-1-{sequence}"), sequence).await;
    }
    let _process = Process::start(site.builder().seat(0)).await;
    sleep(SECOND).await;
    assert!(site.servers[1].has("1").await);
    assert!(!site.servers[1].has("2").await);
    assert_eq!(site.prepared().await, []);
}

const IDENTITY: &[u8] = b"\x01\x07\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01";
const SEAT: &[u8] = b"\x01\x01\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\xa2\0\0\0\
    \x01\x01\t\0\0\0the first\x10'\0\0\0\0\0\0\x02\0\0\0\x06\0\0\0ledger\x05\0\0\0stock\x02\0\0\0\
    \x01\x01\x07\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\
    \x01\x02\x07\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\x10\0\0\0\0\0\0\x01\x10\0\0\0\0\0\0\
    \0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0";
const SEAT_KEY: &str = "xa/orders/0000000000000007/0";

async fn with_seat_in_format_1() -> Site {
    let site = Site::new(1).await;
    site.stores[0].insert("xa/orders", IDENTITY).await;
    site.stores[0].insert(SEAT_KEY, SEAT).await;
    site
}

async fn prepare_in_stock(site: &Site, id: &str, key: &str) {
    let xid = format!("synod-{id}:orders/stock");
    site.servers[1].prepare(&xid, key).await;
}

#[tokio::test(start_paused = true)]
async fn a_seat_whose_reservations_version_0_1_0_has_dropped_is_still_finished() {
    let site = with_seat_in_format_1().await;
    Process::start(site.builder().seat(0)).await;
    prepare_in_stock(&site, "0000000000000007-0-1-5c14f46831563311", "early").await;
    prepare_in_stock(&site, "0000000000000007-0-2-5c14f46831563311", "foreign").await;
    let _process = Process::start(site.builder().seat(0)).await;
    sleep(SECOND).await;
    let prepared = site.prepared().await;
    let starts = prepared.iter().map(|xid| xid.transaction().start);
    assert_eq!(Vec::from_iter(starts), [2]);
}

/// A seat stores its evidence as the ends of transactions that are not open.
#[tokio::test(start_paused = true)]
async fn reservations_and_receipts_keep_a_seat_in_format_1() {
    type Head = ((u8, Option<String>), (u64, Vec<String>));
    type History = ((Vec<(u64, u64)>, (u64, u64)), Vec<(TransactionId, String)>);
    let site = Site::new(1).await;
    let store = site.stores[0].data();
    store.write("xa/orders", 0, IDENTITY.into()).await.unwrap();
    drop(half_committed(&site).await);
    let value = store.read(SEAT_KEY).await.unwrap().value.slice(29..);
    let ((_, records), _) = <((Head, Vec<Record>), History)>::decode_all(value).unwrap();
    let [Record::Started(_), Record::Committed(id, _), evidence @ ..] = &records[..] else {
        panic!("{records:?}")
    };
    let evidence = Vec::from_iter(evidence.iter().map(|record| match record {
        Record::Closed(id) => (id.coordinator.0, id.sequence, id.log, id.start),
        other => panic!("{other:?}"),
    }));
    let (first, high, low) = (id.sequence, id.sequence >> 32, id.sequence << 32);
    let reservation = (u64::MAX, first, 0, first + (2 << 20));
    assert_eq!(
        evidence,
        [
            reservation,
            (4096, first, high, low),
            (4097, first, high, low),
            (u64::MAX - 1, 0, 0, 0)
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn an_outage_of_the_log_costs_no_live_process_its_seat() {
    let capture = Capture::start();
    let site = Site::new(1).await;
    let processes = join_all((0..5).map(|_| site.start())).await;
    let starts = || {
        let ids = processes.iter().map(Process::next_id);
        Vec::from_iter(ids.map(|id| (id.coordinator, id.start)))
    };
    let before = starts();
    sleep(RECOVERY).await;
    site.stores[0].fail("all", Fault::Down);
    sleep(RECOVERY).await;
    site.stores[0].fail("write", Fault::Late(1));
    sleep(RECOVERY).await;
    assert_eq!(starts(), before);
    capture.assert_outage("xa_log");
    capture.assert_outage("xa_driver");
}

#[tokio::test(start_paused = true)]
async fn a_damaged_seat_prevents_no_start_and_a_gap_hides_no_seat() {
    let site = Site::new(1).await;
    let fixed = Process::start(site.builder().seat(5).label("fixed")).await;
    let key = format!("xa/orders/{:016x}/0", fixed.next_id().log);
    site.stores[0].insert(&key, b"\x02").await;
    let status = site.start().await.manager.status().await;
    assert_says(&status, "seat 5: fixed");
    assert_says(&status, "seat 0: a record is unreadable");
    assert_says(&status, "format version 2");
}

#[tokio::test(start_paused = true)]
async fn an_idle_manager_costs_the_same_beside_many_others_and_after_them() {
    let site = Site::new(1).await;
    let mut processes = Vec::new();
    for size in [1, synod_testkit::cases!(6, 24), 1] {
        while processes.len() < size {
            processes.push(site.start().await);
        }
        // The others crash, and the first frees their seats, one in each round.
        processes.truncate(size);
        sleep(3 * RECOVERY).await;
        assert_eq!(processes[0].manager.status().await.seats.len(), size);
        site.stores[0].state().requests.clear();
        sleep(RECOVERY).await;
        let requests = site.stores[0].state().requests.len();
        assert!(requests <= 50 * size, "{requests} in 3 leases of {size}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_seat_with_a_prepared_branch_does_not_wait_for_its_turn() {
    let site = Site::new(1).await;
    let mut processes = join_all((0..16).map(|_| site.start())).await;
    processes.sort_by_key(|process| process.next_id().coordinator);
    let last = processes.pop().unwrap();
    site.servers[1].fail("finish", Fault::Down);
    site.commit(&last, "a").await;
    drop(last);
    site.servers[1].heal();
    sleep(15 * SECOND + SECOND / 2).await;
    assert_eq!(site.has("a").await, [true; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_seat_that_a_caller_asks_about_does_not_wait_for_its_turn() {
    for asks_status in [false, true] {
        let site = Site::new(1).await;
        // No round of reads reaches a seat after this gap.
        let failed = Process::start(site.builder().seat(9)).await;
        let id = failed.next_id();
        drop(failed);
        let process = site.start().await;
        let id = format!("doubt2-{id}").parse().unwrap();
        match asks_status {
            true => assert_eq!(process.manager.status().await.seats.len(), 2),
            false => assert_eq!(process.manager.ask(id).await, Ok(Answer::Pending)),
        }
        sleep(15 * SECOND).await;
        assert_eq!(process.manager.ask(id).await, Ok(Answer::RolledBack));
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_commits_share_a_write_and_need_no_read() {
    let (site, process) = Site::with_process().await;
    sleep(SECOND).await;
    site.stores[0].state().requests.clear();
    let commits = (0..16).map(|key| site.write(&process.manager, &key.to_string()));
    assert_eq!(join_all(commits).await, vec![Outcome::Committed(()); 16]);
    assert_eq!(site.stores[0].count("read"), 0);
    assert!(site.stores[0].count("write") <= 4);
}
