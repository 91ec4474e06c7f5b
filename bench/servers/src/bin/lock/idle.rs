//! The CPU time of clients that do nothing, and of locks that are only renewed.

use std::time::{Duration, Instant};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use synod::node::clock::TokioClock;
use synod_bench::own_cpu;
use synod_bench::{Bench, Metric, Recorder, Result};
use synod_lock::{Config, Held, MemoryLocks};
use tokio::time::sleep;

use crate::TTL;
use crate::contender::Contender;
use crate::counted::Clients;
use crate::stores::{Redis, Replicas, Store};

const SHORT: Duration = Duration::from_secs(1);

pub async fn run(bench: &Bench) -> Result {
    let count = bench.pick(100_000, 1000);
    let table = bench.table("idle", "Idle clients and held locks");
    let table =
        table.note("CPU times are in % of a core. The replicas of Raft are in this process.");

    let memory = MemoryLocks::new(TokioClock::new());
    let mut clients = Clients::default();
    let handles = Vec::from_iter((0..count).map(|_| clients.open(memory.clone())));
    for locks in &handles {
        locks.acquire("first", TTL).await?.release().await?;
    }
    // The timers of these requests fire once.
    sleep(Config::default().request_timeout + SHORT).await;
    let case = format!("{count} clients without locks");
    watch(&table, &case, Store::Memory(&memory), &clients, SHORT).await?;
    drop(handles);
    clients.close().await;

    hold(&table, Store::Memory(&memory), count).await?;
    if let Some(redis) = Redis::start(bench).await? {
        hold(&table, Store::Redis(&redis), count).await?;
    }
    hold(&table, Store::InProcess(&Replicas::start().await?), count).await
}

async fn hold(table: &Recorder<'_>, store: Store<'_>, count: usize) -> Result {
    let mut clients = Clients::default();
    watch(table, "no client", store, &clients, SHORT).await?;

    let Contender::Synod(locks) = store.open(&mut clients).await? else {
        unreachable!("the stores are those of synod")
    };
    let acquire = |number| locks.acquire(&format!("idle {number}"), TTL).into_future();
    let requests = stream::iter(0..count).map(acquire);
    let held: Vec<_> = requests.buffer_unordered(500).try_collect().await?;
    // Each lock is renewed once in this time.
    let case = format!("{count} held locks");
    watch(table, &case, store, &clients, TTL / 3).await?;

    // A release fails if its lock was lost.
    let held = stream::iter(held).map(Ok);
    Ok(held.try_for_each_concurrent(500, Held::release).await?)
}

async fn watch(
    table: &Recorder<'_>,
    case: &str,
    store: Store<'_>,
    clients: &Clients,
    window: Duration,
) -> Result {
    for turn in table.turns(case, [store.name()], 1) {
        clients.take_counts();
        let server = store.cpu()?;
        let own = own_cpu();
        let began = Instant::now();
        sleep(window).await;

        let totals = [
            (Metric::lower("this process, %"), (own_cpu() - own) * 100.0),
            (Metric::lower("Redis, %"), (store.cpu()? - server) * 100.0),
            (Metric::lower("requests/s"), clients.take_counts()[0]),
        ];
        turn.record(totals.map(|(metric, total)| (metric, total / began.elapsed().as_secs_f64())));
    }
    Ok(())
}
