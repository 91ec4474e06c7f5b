//! Seats and counters on a real server. There is one test, because a server takes seconds to create.

use std::collections::HashSet;
use std::time::Duration;

use futures::future::join_all;
use synod_id::{Layout, Seats, Segments, TokioClock};
use synod_postgres::{Connector, LockTables, PostgresLocks, TestServer};
use synod_testkit::trials::{self, Trial};
use tokio_postgres::NoTls;

use crate::support::{Issued, Wall, assert_fails, block_on, check_store, running, small};

crate::tests! { with_server:
    ids_stay_unique_through_a_kill_and_a_data_loss,
}

const LONG: Duration = Duration::from_secs(60);

fn with_server<F: Future<Output = ()> + 'static>(name: String, test: fn(TestServer) -> F) -> Trial {
    let run = move |_| block_on(Box::pin(test(TestServer::start().unwrap())));
    trials::needing(name, TestServer::programs, run)
}

async fn ids_stay_unique_through_a_kill_and_a_data_loss(mut server: TestServer) {
    let config: tokio_postgres::Config = server.url().parse().unwrap();
    let connect = || Connector::new(config.clone(), NoTls);
    let stores = [(); 2].map(|()| PostgresLocks::new(connect()));
    let (wall, mut issued) = (Wall::new(), Issued::default());
    // Only the steps of the test's clock end these reservations, however slow the machine is.
    let seats = |index: usize| wall.seats(&stores[index % 2]).reservation(10 * LONG);
    assert_fails(seats(0).take("orders", small(3)).await, "LockTables");
    LockTables::default().create(connect()).await.unwrap();
    check_store([&stores[0], &stores[1]]).await;

    // Ten containers start together, and the layout has eight numbers.
    let ten: Vec<Seats> = (0..10).map(seats).collect();
    let taken = join_all(ten.iter().map(|seats| seats.take("orders", small(3)))).await;
    let (won, lost): (Vec<_>, Vec<_>) = taken.into_iter().partition(Result::is_ok);
    lost.into_iter()
        .for_each(|result| assert_fails(result, "8 of 8 worker numbers"));
    let all = Vec::from_iter(won.into_iter().map(running));
    let workers = HashSet::<_>::from_iter(all.iter().map(|ids| ids.reservation().worker));
    assert_eq!((all.len(), workers.len()), (8, 8));
    let segments = Segments::new(stores[0].clone(), TokioClock::new());
    segments.start_at("tickets", 1).await.unwrap();
    let first_ticket = async || {
        segments
            .take("tickets")
            .await
            .unwrap()
            .0
            .next()
            .map(u64::from)
    };
    assert_eq!(first_ticket().await, Ok(1));

    server.kill().unwrap();
    for ids in &all {
        issued.add(ids.next().unwrap());
    }
    wall.step(700_000);
    assert!(all.iter().all(|ids| ids.next().is_err()));
    server.restart(&[]).unwrap();
    for ids in &all {
        issued.add(ids.next_within(LONG).await.unwrap());
    }
    assert_eq!(first_ticket().await, Ok(1001));
    assert_fails(
        seats(0).take("orders", Layout::BIGINT).await,
        "use the stored layout",
    );

    // The recovery of locks empties all values. Holders write theirs again, and a counter waits for the operator.
    let recovery = LockTables::default().after_data_loss();
    synod_postgres::Database::fetch(&connect(), &recovery, &[])
        .await
        .unwrap();
    wall.step(700_000);
    for ids in &all {
        issued.add(ids.next_within(LONG).await.unwrap());
    }
    assert_fails(
        seats(1).take("orders", small(3)).await,
        "8 of 8 worker numbers",
    );
    assert_fails(segments.take("tickets").await, "no counter");
}
