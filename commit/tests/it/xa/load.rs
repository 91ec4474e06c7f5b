//! More transactions than may have branches.

use std::convert::Infallible;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use synod_commit::xa::{Cause, Error, Outcome, Party};
use synod_testkit::texts::assert_fails;
use tokio::time::{Instant, sleep, timeout};

use super::recovery::half_committed;
use super::site::{Fault, Process, RECOVERY, SECOND, Server, Site, assert_rolled_back};

/// Writes a key in these parties, and then works for a while.
fn write(
    process: &Process,
    parties: &[Party<Server>],
    key: u32,
    work: Duration,
) -> BoxFuture<'static, Outcome<(), Error>> {
    let manager = process.manager.clone();
    let parties = parties.to_vec();
    Box::pin(async move {
        let outcome = manager.transaction(async |tx| {
            for party in &parties {
                tx.on(party).await?.put(&key.to_string()).unwrap();
            }
            sleep(work).await;
            Ok(())
        });
        outcome.await
    })
}

#[tokio::test(start_paused = true)]
async fn a_burst_in_both_orders_of_the_parties_commits_within_the_limit() {
    let site = Site::new(1).await;
    let process = Process::start(site.builder().max_active(2)).await;
    let burst = (0..20).map(|key| {
        let mut parties = site.parties.to_vec();
        parties.rotate_left(key as usize % 2);
        let write = write(&process, &parties, key, SECOND / 10);
        async { (write.await, Instant::now()) }
    });
    let watch = async {
        sleep(SECOND / 20).await;
        assert_eq!(
            site.servers.each_ref().map(|server| server.count("start")),
            [2; 2]
        );
        assert_eq!(process.manager.metrics().queued, 18);
    };
    let (ends, ()) = tokio::join!(join_all(burst), watch);
    assert!(
        ends.iter()
            .all(|(outcome, _)| *outcome == Outcome::Committed(()))
    );
    assert!(
        ends.iter()
            .zip(&ends[3..])
            .all(|(earlier, later)| earlier.1 < later.1),
        "the order of arrival"
    );
}

#[tokio::test(start_paused = true)]
async fn commits_keep_their_rate_at_twice_the_load() {
    let site = Site::new(1).await;
    let process = Process::start(site.builder().max_active(2)).await;
    // A transaction takes about 135 ms, so 15 fit into a second. Callers wait for one second.
    let mut calls = Vec::new();
    for key in 0..300 {
        let write = write(&process, &site.parties, key, SECOND / 10);
        calls.push(tokio::spawn(timeout(SECOND, write)));
        sleep(SECOND / 30).await;
    }
    let last_five_seconds = join_all(calls.split_off(150)).await.into_iter();
    let commits = last_five_seconds
        .filter(|end| matches!(end, Ok(Ok(Outcome::Committed(())))))
        .count();
    assert!(commits >= 65, "{commits}");
}

#[tokio::test(start_paused = true)]
async fn recovery_passes_a_full_queue_whose_callers_get_an_error() {
    let site = Site::new(1).await;
    drop(half_committed(&site).await);
    site.servers[1].heal();
    let process = Process::start(site.builder().max_active(1)).await;
    let mut holder = process.manager.begin().unwrap();
    holder.on(&site.parties[0]).await.unwrap();
    let mut late = process.manager.begin().unwrap();
    let recovery = async {
        sleep(RECOVERY).await;
        assert_eq!(process.manager.metrics().queued, 1);
        assert_eq!(site.has("a").await, [true; 2]);
    };
    let (refused, ()) = tokio::join!(late.on(&site.parties[0]), recovery);
    assert_eq!(refused.err(), Some(Error::Busy(1)));
    drop(holder);
    site.commit(&process, "b").await;
    let unusable = Process::try_start(site.builder().max_active(0)).await;
    assert_fails(unusable, "max_active (0)");
}

#[tokio::test(start_paused = true)]
async fn a_commit_keeps_its_permit_after_its_caller_has_left() {
    let site = Site::new(1).await;
    let process = Process::start(site.builder().max_active(1)).await;
    site.servers[1].fail("finish", Fault::Late(3));
    timeout(SECOND, site.write(&process.manager, "a"))
        .await
        .unwrap_err();
    let mut next = process.manager.begin().unwrap();
    next.on(&site.parties[0]).await.unwrap();
    assert_eq!(site.has("a").await, [true; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_silent_party_does_not_take_the_permits_of_other_transactions() {
    let site = Site::new(1).await;
    let process = Process::start(site.builder().max_active(2)).await;
    site.servers[1].fail("start", Fault::Late(3600));
    assert_rolled_back(site.write(&process.manager, "a").await, "party stock");
    let trial = tokio::spawn(site.write(&process.manager, "b"));
    sleep(SECOND).await;
    assert_rolled_back(
        site.write(&process.manager, "c").await,
        "another transaction is trying it",
    );
    let alone = write(&process, &site.parties[..1], 1, Duration::ZERO);
    assert_eq!(timeout(SECOND, alone).await, Ok(Outcome::Committed(())));

    site.servers[1].heal();
    assert_rolled_back(trial.await.unwrap(), "party stock");
    for keys in [&["d"][..], &["e", "f"]] {
        join_all(keys.iter().map(|key| site.commit(&process, key))).await;
    }
}

#[test]
fn a_conflict_is_told_from_other_causes() {
    let refused = |text: &str| Cause::<Infallible>::Refused("ledger".into(), text.into());
    assert!(refused("could not serialize access (SQLSTATE 40001)").is_conflict());
    assert!(Cause::Application("deadlock detected (SQLSTATE 40P01)").is_conflict());
    assert!(!refused("duplicate key 40001 (SQLSTATE 23505)").is_conflict());
}
