//! Tasks that acquire and release one lock in a loop.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::{Duration, Instant};

use synod_bench_servers::{heading, percentile};
use synod_lock::{BestEffort, HighWater, Locks};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::counted::Clients;
use crate::stores::{Servers, Store};
use crate::{Result, TTL};

const WARM_UP: Duration = Duration::from_millis(500);
const WINDOW: Duration = Duration::from_millis(1500);

#[derive(Default)]
struct Resource {
    seen: HighWater,
    /// The time and the client of each grant.
    grants: Vec<(Instant, usize)>,
}

pub async fn run(servers: &Servers) -> Result {
    heading(
        "store | clients × tasks | cycles/s | p50, ms | p99, ms | requests | wake-ups | clients served",
    );
    for store in Store::ALL {
        for (clients, tasks) in [(1, 1), (100, 1), (100, 100)] {
            row(servers, store, clients, tasks).await?;
        }
    }
    Ok(())
}

async fn row(servers: &Servers, store: Store, client_count: usize, tasks: usize) -> Result {
    let name = format!("{} | {client_count} × {tasks}", store.name());
    let (mut clients, mut handles) = (Clients::default(), Vec::new());
    for _ in 0..client_count {
        handles.push(servers.open(store, &mut clients).await?);
    }
    let (resource, mut contenders) = (Rc::<RefCell<Resource>>::default(), JoinSet::new());
    for (client, locks) in handles.into_iter().enumerate() {
        for _ in 0..tasks {
            contenders.spawn_local(contend(
                locks.clone(),
                name.clone(),
                client,
                resource.clone(),
            ));
        }
    }
    sleep(WARM_UP).await;
    resource.borrow_mut().grants.clear();
    clients.take_counts();
    let began = Instant::now();
    sleep(WINDOW).await;

    let grants = resource.take().grants;
    let rate = grants.len() as f64 / began.elapsed().as_secs_f64();
    let [requests, wakeups] = clients
        .take_counts()
        .map(|count| count / grants.len() as f64);
    if let Some(failed) = contenders.try_join_next() {
        return failed?.map_err(|error| format!("{name}: {error}").into());
    }
    let gaps = grants
        .windows(2)
        .map(|pair| (pair[1].0 - pair[0].0).as_secs_f64() * 1e3);
    let [p50, p99] = [50, 99].map(|percent| percentile(gaps.clone(), percent));
    let served = BTreeSet::from_iter(grants.iter().map(|(_, client)| client)).len();
    println!(
        "| {name} | {rate:.0} | {p50:.3} | {p99:.3} | {requests:.2} | {wakeups:.2} | {served} |"
    );
    Ok(())
}

async fn contend(
    locks: Locks<BestEffort>,
    name: String,
    client: usize,
    resource: Rc<RefCell<Resource>>,
) -> Result {
    loop {
        let held = locks.acquire(&name, TTL).await?;
        resource.borrow_mut().seen.admit(held.fence())?;
        resource.borrow_mut().grants.push((Instant::now(), client));
        held.release().await?;
    }
}
