//! The CPU time of clients that do nothing, and of locks that are only renewed.

use std::time::{Duration, Instant};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use synod_bench_servers::{heading, own_cpu};
use synod_lock::{BestEffort, Config, Locks, MemoryLocks};
use synod_node::clock::TokioClock;

use crate::counted::Clients;
use crate::process::Redis;
use crate::stores::{Servers, Store, redis_cpu};
use crate::{Result, TTL};

const SESSIONS: usize = 100_000;
const SHORT: Duration = Duration::from_secs(2);

/// Measures the loads that need no server. Call it first, because replicas use CPU time of this process.
pub async fn in_memory() -> Result {
    heading("load | requests/s | this process, % of a core | Redis, % of a core");
    let (mut clients, store) = (Clients::default(), MemoryLocks::new(TokioClock::new()));
    let handles = Vec::from_iter((0..SESSIONS).map(|_| clients.open(store.clone())));
    for locks in &handles {
        locks.acquire("first", TTL).await?.release().await?;
    }
    // The timers of these requests fire once.
    tokio::time::sleep(Config::default().request_timeout + SHORT / 2).await;
    row(
        &[],
        &clients,
        &format!("{SESSIONS} clients without locks: memory"),
        SHORT,
    )
    .await;
    hold(&[], &clients, &handles[0], Store::Memory).await?;
    drop(handles);
    clients.close().await;
    Ok(())
}

pub async fn on_servers(servers: &Servers) -> Result {
    let (redis, mut clients) = (&servers.redis[..1], Clients::default());
    row(
        redis,
        &clients,
        "servers without clients (part of the rows below)",
        SHORT,
    )
    .await;
    for store in [Store::Redis, Store::InProcess] {
        let locks = servers.open(store, &mut clients).await?;
        hold(redis, &clients, &locks, store).await?;
    }
    Ok(())
}

async fn hold(
    redis: &[Redis],
    clients: &Clients,
    locks: &Locks<BestEffort>,
    store: Store,
) -> Result {
    let requests = stream::iter(0..SESSIONS)
        .map(|number| locks.acquire(&format!("idle {number}"), TTL).into_future());
    let held: Vec<_> = requests.buffer_unordered(500).try_collect().await?;
    // Each lock is renewed once in this time.
    row(
        redis,
        clients,
        &format!("{SESSIONS} held locks: {}", store.name()),
        TTL / 3,
    )
    .await;
    // A release fails if its lock was lost.
    stream::iter(held)
        .map(Ok)
        .try_for_each_concurrent(500, synod_lock::Held::release)
        .await?;
    Ok(())
}

async fn row(redis: &[Redis], clients: &Clients, load: &str, window: Duration) {
    let cpu = || [own_cpu(), redis_cpu(redis)];
    clients.take_counts();
    let (before, began) = (cpu(), Instant::now());
    tokio::time::sleep(window).await;
    let (after, seconds) = (cpu(), began.elapsed().as_secs_f64());
    let [own, redis] = [0, 1].map(|process| (after[process] - before[process]) / seconds * 100.0);
    println!(
        "| {load} | {:.0} | {own:.2} | {redis:.2} |",
        clients.take_counts()[0] / seconds
    );
}
