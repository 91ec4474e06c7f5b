//! Futures that are dropped at each of their awaits.

use synod_id::{Segments, TokioClock, Worker};
use synod_testkit::interrupt::ends_within;
use tokio::time::sleep;

use crate::support::{
    Issued, SECOND, TestStore, Wall, orders, running, small, spawn, virtual_time,
};

crate::tests! { virtual_time:
    a_dropped_take_keeps_a_number_for_at_most_one_reservation,
    dropped_refills_repeat_nothing,
    dropped_futures_of_a_counter_repeat_nothing,
    all_futures_can_be_spawned,
}

async fn a_dropped_take_keeps_a_number_for_at_most_one_reservation() {
    for awaits in 1.. {
        let seats = Wall::new().seats(&TestStore::default());
        let take = async { drop(seats.take("orders", small(0)).await.unwrap()) };
        if ends_within(awaits, take).await {
            return assert!(awaits > 8);
        }
        sleep(30 * SECOND).await;
        orders(&seats, small(0)).await.next().unwrap();
    }
}

async fn dropped_refills_repeat_nothing() {
    for awaits in 1.. {
        let seats = Wall::new().seats(&TestStore::default());
        let seats = seats.reservation(3 * SECOND).worker(Worker(0));
        let (ids, refills) = seats.take("orders", small(0)).await.unwrap();
        let mut last = None;
        let work = async {
            for _ in 0..1000 {
                last = Some(ids.next_within(SECOND).await.unwrap());
            }
            drop(ids);
        };
        let both = async { futures::future::join(work, refills.run()).await.1 };
        if ends_within(awaits, both).await {
            return assert!(awaits > 150);
        }
        let (successor, _) = seats.take("orders", small(0)).await.unwrap();
        assert!(successor.next().ok() > last);
    }
}

async fn dropped_futures_of_a_counter_repeat_nothing() {
    let segments = Segments::new(TestStore::default(), TokioClock::new()).min_size(1);
    let mut issued = Issued::default();
    for awaits in 1.. {
        let all = async {
            segments.start_at("tickets", 1).await.unwrap();
            let (ids, refills) = segments.take("tickets").await.unwrap();
            let work = async {
                for _ in 0..5 {
                    issued.add(ids.next_within(SECOND).await.unwrap());
                }
                drop(ids);
            };
            futures::future::join(work, refills.run()).await;
        };
        if ends_within(awaits, all).await {
            return assert!(awaits > 16);
        }
    }
}

async fn all_futures_can_be_spawned() {
    let store = TestStore::default();
    let seats = Wall::new().seats(&store);
    let segments = Segments::new(store, TokioClock::new());
    let task = spawn(async move {
        let ids = orders(&seats, small(0)).await;
        ids.next_within(SECOND).await.unwrap();
        seats.status("orders").await.unwrap();
        segments.start_at("tickets", 1).await.unwrap();
        let tickets = running(segments.take("tickets").await);
        tickets.next_within(SECOND).await.unwrap();
    });
    task.await.unwrap();
}
