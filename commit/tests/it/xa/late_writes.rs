//! Writes that reach a store after it has lost its data, and sound stores that look similar.

use futures::future::join;
use synod_commit::TokioClock;
use synod_commit::xa::register::Identity;
use synod_core::{Decode as _, Encode as _};
use synod_store::Store as _;
use synod_testkit::texts::{assert_fails, assert_says};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::log::FOUNDING_MILLIS;
use super::site::{Fault, Process, RECOVERY, SECOND, Server, Site};

const LATE_SECONDS: u32 = 60;

/// Delays the writes of a store that have these ordinal numbers, from 0.
fn delay_writes(store: &Server, late: Vec<usize>) {
    let mut ordinals = 0..;
    store.set_rule(move |request| {
        let is_late = request == "write" && late.contains(&ordinals.next().unwrap());
        is_late.then_some(Fault::Late(LATE_SECONDS))
    });
}

/// Gives a fault to the request of a kind that has this ordinal number, from 0.
fn fail_once(store: &Server, kind: &'static str, ordinal: usize, fault: Fault) {
    let mut ordinals = 0..;
    store.set_rule(move |request| {
        (request == kind && ordinals.next() == Some(ordinal)).then_some(fault)
    });
}

/// Starts a process in seat 0. A start fails if a write of the founding is late.
async fn start(site: &Site) -> Process {
    for _ in 0..3 {
        if let Ok(process) = Process::try_start(site.builder().seat(0)).await {
            return process;
        }
    }
    panic!("no process starts");
}

/// Writes an identity of the log 7 to a store, as a founder of version 0.1.5 does.
async fn write_identity(site: &Site, store: usize, is_founded: bool) {
    let identity = Identity {
        log: 7,
        position: (store as u64, 3),
        is_founded,
    };
    let (data, version) = (site.stores[store].data(), u64::from(is_founded));
    let written = data.write("xa/orders", version, identity.to_bytes()).await;
    assert!(written.unwrap());
}

/// Returns a site on which a founder of version 0.1.5 has made so many of its six writes.
async fn founded_by_0_1_5(writes: usize) -> Site {
    let site = Site::new(3).await;
    for write in 0..writes {
        write_identity(&site, write % 3, write >= 3).await;
    }
    site
}

/// Lets `lost` and one other store log a commit, which reaches only one party. Then `lost` loses
/// its data and gets the late writes, and successors start while the other store is away or slow.
async fn assert_commit_survives(site: &Site, lost: usize, late: impl Future, case: &str) {
    let (witness, ignorant) = (&site.stores[(lost + 1) % 3], &site.stores[(lost + 2) % 3]);
    let process = start(site).await;
    // A store that no majority needs may lag, and would get its first writes with the commit.
    witness.fail("write", Fault::Down);
    sleep(RECOVERY).await;
    witness.heal();
    ignorant.fail("write", Fault::Down);
    site.servers[1].fail("finish", Fault::Down);
    site.commit(&process, "a").await;
    drop(process);
    sleep(SECOND).await;
    site.stores[lost].wipe().await;
    late.await;
    site.all_servers().for_each(Server::heal);
    for fault in [Fault::Down, Fault::Late(1)] {
        witness.fail("all", fault);
        let _early = Process::try_start(site.builder().seat(0)).await;
        sleep(SECOND).await;
    }
    witness.heal();
    let successor = start(site).await;
    sleep(SECOND).await;
    assert_eq!(site.has("a").await, [true; 2], "{case}");
    let status = successor.manager.status().await;
    assert_says(status, &format!("store {}: it has lost the log", lost + 1));
}

/// The first writes to a store are those of the founding, and those of the seat follow. The first
/// store differs from the others in that its late identity names another log.
#[tokio::test(start_paused = true)]
async fn no_one_or_two_late_writes_make_a_lost_store_count() {
    let pairs = (0..7).flat_map(|first| [1, 2].map(|gap| vec![first, first + gap]));
    let singles = (0..5).flat_map(|only| [0, 2].map(|lost| (lost, vec![only])));
    for (lost, late) in pairs.map(|pair| (2, pair)).chain(singles) {
        let site = Site::new(3).await;
        let case = format!("the writes {late:?} of store {lost}");
        delay_writes(&site.stores[lost], late);
        let arrival = sleep_until(Instant::now() + 2 * LATE_SECONDS * SECOND);
        assert_commit_survives(&site, lost, arrival, &case).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_of_0_1_5_is_protected_from_the_late_writes_of_its_founding() {
    let site = founded_by_0_1_5(6).await;
    assert_commit_survives(&site, 2, refill_store_3(&site), "both identities").await;
}

const LOST: &str = "store 3: it has lost the log";

/// Delivers both writes of the founding to the third store, which has lost its data.
async fn refill_store_3(site: &Site) {
    write_identity(site, 2, false).await;
    write_identity(site, 2, true).await;
}

#[tokio::test(start_paused = true)]
async fn a_marker_that_reaches_a_store_after_its_loss_does_not_make_it_count() {
    let site = founded_by_0_1_5(6).await;
    fail_once(&site.stores[2], "write", 0, Fault::Late(2));
    let loss = async {
        sleep(SECOND).await;
        site.stores[2].wipe().await;
    };
    let (first, ()) = join(site.start(), loss).await;
    assert_says(first.manager.status().await, LOST);
    assert_says(site.start().await.manager.status().await, LOST);
}

#[tokio::test(start_paused = true)]
async fn a_store_that_had_a_wrong_address_at_the_upgrade_counts_afterwards() {
    let site = founded_by_0_1_5(6).await;
    let mut wrong = site.clone();
    wrong.stores[2] = Site::new(1).await.stores[0].clone();
    assert_says(wrong.start().await.manager.status().await, LOST);
    assert_all_stores_count(&site, "a wrong address").await;
}

#[tokio::test(start_paused = true)]
async fn a_store_that_an_interrupted_upgrade_has_exposed_gets_no_second_marker() {
    let site = founded_by_0_1_5(6).await;
    // Only the first store gets the pointer.
    fail_once(&site.stores[1], "write", 1, Fault::Down);
    drop(site.start().await);
    site.stores[2].wipe().await;
    refill_store_3(&site).await;
    drop(site.start().await);
    site.stores[0].fail("all", Fault::Down);
    assert_fails(site.builder().open(TokioClock::new()).await, LOST);
}

#[tokio::test(start_paused = true)]
async fn a_process_whose_pointer_is_refused_or_comes_second_detects_a_lost_store() {
    for fault in [Fault::Late(2), Fault::Down] {
        let site = founded_by_0_1_5(6).await;
        fail_once(&site.stores[0], "write", 1, fault);
        let winner = async {
            sleep(SECOND).await;
            site.start().await
        };
        let (loser, _winner) = join(site.start(), winner).await;
        site.stores[2].wipe().await;
        refill_store_3(&site).await;
        assert_says(loser.manager.status().await, LOST);
    }
}

/// Asserts that a process commits on each pair of stores.
async fn assert_all_stores_count(site: &Site, case: &str) {
    site.all_servers().for_each(Server::heal);
    let process = start(site).await;
    for (number, store) in site.stores.iter().enumerate() {
        store.fail("all", Fault::Down);
        site.commit(&process, &format!("{case}, without {number}"))
            .await;
        store.heal();
    }
    assert_eq!(process.manager.status().await.errors, [], "{case}");
}

#[tokio::test(start_paused = true)]
async fn a_single_store_that_is_lost_during_a_start_gives_no_seat() {
    let (site, _founder) = Site::with_process().await;
    let store = &site.stores[0];
    fail_once(store, "write", 0, Fault::Late(2));
    let loss = async {
        sleep(SECOND).await;
        store.wipe().await;
    };
    let start = site.builder().seat(1).open(TokioClock::new());
    assert_fails(join(start, loss).await.0, "has lost the log");
}

#[tokio::test(start_paused = true)]
async fn all_stores_count_after_a_founding_that_was_interrupted() {
    for writes in 1..=6 {
        let site = founded_by_0_1_5(writes).await;
        assert_all_stores_count(&site, &format!("{writes} writes of 0.1.5")).await;
    }
    for millis in (0..FOUNDING_MILLIS).step_by(synod_testkit::cases!(40, 8)) {
        let site = Site::new(3).await;
        let _interrupted = timeout(SECOND / 1000 * millis, site.start()).await;
        assert_all_stores_count(&site, &format!("{millis} ms")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn all_stores_count_after_a_first_start_that_has_listed_one_twice() {
    for order in [[0, 0, 0], [0, 0, 2]] {
        let site = Site::new(3).await;
        let mut wrong = site.clone();
        wrong.stores = order.map(|store| site.stores[store].clone()).into();
        assert_fails(wrong.builder().open(TokioClock::new()).await, "each once");
        assert_all_stores_count(&site, &format!("{order:?}")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_that_an_interrupted_founding_has_left_without_an_identity_may_be_replaced() {
    for write in 0..4 {
        let site = Site::new(3).await;
        fail_once(&site.stores[1], "write", write, Fault::Down);
        assert_fails(site.builder().open(TokioClock::new()).await, "store 2");
        let identity = site.stores[2].data().read("xa/orders").await.unwrap();
        if identity.value.is_empty() {
            site.stores[2].wipe().await;
        }
        assert_all_stores_count(&site, &format!("write {write}")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_that_was_read_before_its_founding_gets_a_marker() {
    let site = founded_by_0_1_5(2).await;
    (site.stores[..2].iter()).for_each(|store| fail_once(store, "read", 0, Fault::Late(2)));
    let founder = async {
        sleep(SECOND).await;
        for write in 2..6 {
            write_identity(&site, write % 3, write >= 3).await;
        }
    };
    join(start(&site), founder).await;
    assert_all_stores_count(&site, "a slow survey").await;
}

#[tokio::test(start_paused = true)]
async fn a_store_that_fails_during_the_upgrade_of_a_log_counts_afterwards() {
    for (requests, fault) in [
        ("all", Fault::Down),
        ("write", Fault::Down),
        ("write", Fault::ReplyLost),
        ("write", Fault::Late(6)),
    ] {
        // After five writes, the last store does not know that the log is founded.
        let site = founded_by_0_1_5(if requests == "all" { 5 } else { 6 }).await;
        site.stores[2].fail(requests, fault);
        site.commit(&site.start().await, "a").await;
        assert_all_stores_count(&site, &format!("{requests}: {fault:?}")).await;
    }
}

/// `XaLogTable` moves only keys that have the form of a seat's.
#[tokio::test(start_paused = true)]
async fn a_marker_and_its_pointer_are_in_format_1() {
    let site = founded_by_0_1_5(6).await;
    site.start().await;
    let data = site.stores[2].data();
    let value = async |number| {
        let key = format!("xa/orders/0000000000000007/{number}");
        data.read(&key).await.unwrap().value
    };
    let (format, marker) = <(u8, u64)>::decode_all(value(4096).await).unwrap();
    assert_eq!(format, 1);
    let identity = b"\x01\x07\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x01";
    assert_eq!(value(marker).await, identity[..]);
    assert_eq!(data.read("xa/orders").await.unwrap().value, identity[..]);
}
