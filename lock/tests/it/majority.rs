//! Locks on a majority of five servers.

use synod_lock::{Error, Lost, ServerError};
use synod_testkit::capture::Capture;
use tokio::time::{Instant, sleep};

use crate::support::{Network, TTL, client, memory, ms};

#[tokio::test(start_paused = true)]
async fn l2_a_grant_takes_one_round_trip_beside_two_hung_servers() {
    let network = Network::new(5);
    (0..2).for_each(|server| network.path(server).outbound = TTL * 100);
    let began = Instant::now();
    let held = client(&network).acquire("a", TTL).await.unwrap();
    assert_eq!(began.elapsed(), ms(2));
    held.run(async |_| sleep(TTL * 3).await).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn l2_a_failed_attempt_is_released_also_where_it_timed_out() {
    let network = Network::new(5);
    (0..3).for_each(|server| network.path(server).inbound = TTL * 100);
    let error = client(&network).try_acquire("a", TTL).await.unwrap_err();
    assert!(matches!(error, Error::Server(ServerError::Unknown(_))));
    sleep(ms(5)).await;
    assert_eq!(network.leases("a").await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_renewal_takes_servers_that_have_become_free() {
    let network = Network::new(5);
    let others = tokio::try_join!(
        network.direct(3).acquire("a", TTL).into_future(),
        network.direct(4).acquire("a", TTL).into_future()
    );
    let held = client(&network).acquire("a", TTL).await.unwrap();
    sleep(ms(10)).await;
    drop(others.unwrap());
    sleep(TTL / 2).await;
    network.path(0).server = memory();
    assert!(matches!(
        client(&network).try_acquire("a", TTL).await,
        Err(Error::Held { .. })
    ));
    sleep(TTL).await;
    assert_eq!(network.leases("a").await, 5);
    (0..3).for_each(|server| network.path(server).server = memory());
    assert_eq!(held.lost().await, Lost::Revoked);
}

#[tokio::test(start_paused = true)]
async fn only_a_majority_of_failures_is_an_outage() {
    let capture = Capture::start();
    let network = Network::new(5);
    let locks = client(&network);
    let _held = locks.acquire("a", TTL).await.unwrap();
    (0..2).for_each(|server| network.path(server).is_down = true);
    assert!(matches!(
        locks.try_acquire("a", TTL).await,
        Err(Error::Held { .. })
    ));
    assert_eq!(locks.status("a").await.unwrap().len(), 1);
    let failing = |name| capture.gauge(&format!("synod_task_failing,task=lock_server,name={name}"));
    assert_eq!([1, 2, 3].map(failing), [1.0, 1.0, 0.0]);
    network.path(2).is_down = true;
    assert!(matches!(
        locks.try_acquire("a", TTL).await,
        Err(Error::Server(ServerError::Unreachable(_)))
    ));
    locks.status("a").await.unwrap_err();
    // The error is that of an unreachable server, but the two others have ended the lease.
    let owner = network.direct(4).status("a").await.unwrap()[0].owner;
    let error = locks.break_lock("a", owner, "why").await.unwrap_err();
    assert!(matches!(&error, Error::Server(cause) if !cause.may_have_effect()));
    assert!(error.may_have_effect());
    assert_eq!(network.direct(4).leader("a").await, Ok(None));
}

#[tokio::test(start_paused = true)]
async fn the_holder_of_a_minority_is_not_the_leader() {
    let network = Network::new(5);
    let _loser = network.direct(0).acquire("a", TTL).await.unwrap();
    assert_eq!(client(&network).leader("a").await, Ok(None));
}
