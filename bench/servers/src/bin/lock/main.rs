//! The speed of locks on each store, and beside the locks that a user would take instead.

mod contender;
mod contention;
mod counted;
mod idle;
mod stores;

use std::process::ExitCode;
use std::time::Duration;

use clap::ValueEnum;
use synod::lock::MemoryLocks;
use synod::node::clock::TokioClock;
use synod_bench::load;
use synod_bench::{Bench, Recorder, Result, directory, exit_code};
use synod_bench_servers::{Cluster, System, delay, postgres};

use contention::{RATE, Work};
use stores::{Redis, Replicas, Store, start_node, start_postgres};

const TTL: Duration = Duration::from_secs(30);

/// Measures locks on each store, and beside etcd, advisory locks and rslock.
#[derive(clap::Args)]
struct Options {
    /// What to measure [default: all; with --quick: etcd, postgres, redlock]
    sections: Vec<Section>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Section {
    Etcd,
    Postgres,
    Redlock,
    Idle,
    Contention,
}

fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args_os().skip(1));
    let arguments = Vec::from_iter(arguments.iter().map(|text| text.to_str().unwrap_or("?")));
    match arguments[..] {
        ["node", name, peers, clients, data] => exit_code(serve(name, peers, clients, data)),
        _ => synod_bench_servers::main("lock", run),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn serve(name: &str, peers: &str, clients: &str, data: &str) -> Result {
    let node = synod::Server::named("locks", name).peers(peers);
    let server = start_node(node.clients(clients).data(data)).await?;
    Ok(server.stopped().await?)
}

async fn run(bench: &Bench, Options { mut sections }: Options) -> Result {
    if sections.is_empty() {
        let quick = [Section::Etcd, Section::Postgres, Section::Redlock];
        sections.extend(bench.pick(Section::value_variants(), &quick));
    }
    for section in sections {
        match section {
            Section::Etcd => beside_etcd(bench).await?,
            Section::Postgres => beside_advisory(bench).await?,
            Section::Redlock => beside_rslock(bench).await?,
            Section::Idle => idle::run(bench).await?,
            Section::Contention => each_store(bench).await?,
        }
    }
    Ok(())
}

async fn beside_etcd(bench: &Bench) -> Result {
    let ours = Cluster::start(System::Locks, &directory(), None).await?;
    let mut stores = vec![Store::Processes(&ours)];
    let etcd;
    if System::Etcd.is_installed(bench) {
        etcd = Cluster::start(System::Etcd, &directory(), None).await?;
        stores.push(Store::Etcd(&etcd));
    }

    let table = bench.table("etcd", "One contended lock on three processes");
    let table = table.note(System::Etcd.version()).curve(RATE, load::P99);
    by_clients(bench, table, &stores, 100).await
}

async fn beside_advisory(bench: &Bench) -> Result {
    let Some(server) = start_postgres(bench).await? else {
        return Ok(());
    };
    let stores = [Store::Postgres(&server), Store::Advisory(&server)];
    let table = bench.table("postgres", "One contended lock on PostgreSQL");
    by_clients(bench, table.note(postgres::version(&server)), &stores, 60).await
}

async fn by_clients(bench: &Bench, table: Recorder<'_>, all: &[Store<'_>], most: usize) -> Result {
    for &clients in &[2, 10, most][..bench.pick(3, 2)] {
        let case = format!("{clients} clients");
        let work = Work::new(clients, bench.pick(600, 300), bench.passes(3, 2));
        work.compare(&table, &case, all).await?;
    }
    Ok(())
}

async fn beside_rslock(bench: &Bench) -> Result {
    let Some(mut redis) = Redis::start(bench).await? else {
        return Ok(());
    };
    let table = bench.table("redlock", "RedLock on five servers, a lock for each task");
    let table = table.note(System::Redis.version() + "A delay is at least 10 ms.");

    for (case, tasks, newly_delayed) in [
        ("1 task", 1, 0..0),
        ("100 tasks", 100, 0..0),
        ("1 task, one server delayed", 1, 0..1),
        ("1 task, all servers delayed", 1, 1..5),
    ] {
        for node in newly_delayed {
            let proxy = delay::start(redis.cluster.address(node), Duration::from_millis(10));
            redis.urls[node] = format!("redis://{}", proxy.await?);
        }
        let mut work = Work::new(1, 250, bench.passes(5, 2));
        work.tasks = tasks;
        work.locks = tasks;
        let stores = [Store::RedLock(&redis), Store::Rslock(&redis)];
        work.compare(&table, case, &stores).await?;
    }
    Ok(())
}

async fn each_store(bench: &Bench) -> Result {
    let memory = MemoryLocks::new(TokioClock::new());
    let redis = Redis::start(bench).await?;
    let postgres = start_postgres(bench).await?;
    let replicas = Replicas::start().await?;
    let mut stores = vec![Store::Memory(&memory)];
    stores.extend(redis.iter().map(Store::Redis));
    stores.extend(redis.iter().map(Store::RedLock));
    stores.extend(postgres.iter().map(Store::Postgres));
    stores.extend([Store::InProcess(&replicas), Store::Loopback(&replicas)]);

    let table = bench.table("contention", "One contended lock on each store");
    let table = table.note("Cases are clients × tasks. A gap is the ms between two grants.");
    for (clients, tasks) in [(1, 1), (100, 1), (100, 100)] {
        let case = format!("{clients} × {tasks}");
        let mut work = Work::new(clients, bench.pick(1000, 300), bench.passes(1, 1));
        work.tasks *= tasks;
        work.compare(&table, &case, &stores).await?;
    }
    Ok(())
}
