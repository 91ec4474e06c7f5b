//! Measures three hosts on this machine. The costs of a host come from `/proc`, and so need Linux.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use futures::{TryStreamExt as _, stream};
use synod_node::wal::{Wal, WalConfig};
use tokio::time::{Instant, sleep};

use crate::Result;
use crate::client::{Client, status};
use crate::cluster::{Cluster, FOUNDERS};
use crate::database::Storages;
use crate::demo::key_of_each_shard;
use crate::store::Write;

const IN_FLIGHT: usize = 1024;

/// The time of each measurement, and of the warm-up before it.
const PERIOD: Duration = Duration::from_secs(10);

pub(crate) async fn run(parent: &Path) -> Result<()> {
    idle_and_restart(parent).await?;
    kill(parent).await?;

    let (rate, commits) = load(parent, 1000, &[]).await?;
    let syncs = commits / rate;
    println!(
        "1,000 groups on one database: {rate:.0} writes/s, {syncs:.3} syncs for a write and host"
    );
    let (rate, _) = load(parent, 1000, &["--wal"]).await?;
    println!("1,000 groups with a Wal for each: {rate:.0} writes/s");
    let (rate, _) = load(parent, 1, &["--wal"]).await?;
    println!("one group with a Wal: {rate:.0} writes/s");
    Ok(())
}

async fn idle_and_restart(parent: &Path) -> Result<()> {
    let (mut cluster, client, keys) = start(parent, 10_000, &[]).await?;
    println!(
        "a host with 10,000 idle groups: {}",
        idle_costs(&cluster).await?
    );
    FOUNDERS.into_iter().try_for_each(|id| cluster.kill(id))?;
    FOUNDERS.into_iter().try_for_each(|id| cluster.start(id))?;
    let time = write_each(&client, &keys).await?;
    println!("all hosts restart: 10,000 groups have taken a write after {time:.1?}");
    client.close().await;
    Ok(())
}

async fn kill(parent: &Path) -> Result<()> {
    let (mut cluster, client, keys) = start(parent, 1000, &[]).await?;
    cluster.kill(1)?;
    let time = write_each(&client, &keys).await?;
    println!("a host is killed: 1,000 groups have taken a write after {time:.1?}");
    client.close().await;
    Ok(())
}

/// Gives each group a write-ahead log of its own, for the comparison. No replica is deleted then.
pub(crate) fn wals(directory: PathBuf) -> Storages {
    Box::new(move |group| {
        let config = WalConfig::builder()
            .group(group)
            .segment_bytes(1 << 20)
            .build()?;
        let (wal, _) = Wal::open(directory.join(group.to_string()), config)?;
        Ok(Box::new(wal))
    })
}

async fn start(
    parent: &Path,
    shards: u64,
    options: &'static [&str],
) -> Result<(Cluster, Client, Vec<String>)> {
    let cluster = Cluster::found(parent, shards, options).await?;
    let client = Client::connect(&cluster.ports.via(&FOUNDERS)).await?;
    let keys = key_of_each_shard(&client, shards);
    // A thousand new logs reserve 4 GiB on each host, which takes longer than a write may wait.
    for _ in 0..3 {
        if write_each(&client, &keys).await.is_ok() {
            break;
        }
    }
    write_each(&client, &keys).await?;
    Ok((cluster, client, keys))
}

/// Returns the writes in a second, and the commits of one host in a second.
async fn load(parent: &Path, shards: u64, options: &'static [&str]) -> Result<(f64, f64)> {
    let (cluster, client, keys) = start(parent, shards, options).await?;
    // A session has at most 16 writes in flight.
    let mut clients = vec![client];
    while clients.len() * keys.len() * 16 < IN_FLIGHT {
        clients.push(Client::connect(&cluster.ports.via(&FOUNDERS)).await?);
    }
    let writes = Cell::new(0_u64);
    let is_over = Cell::new(false);
    let writers = (0..IN_FLIGHT).map(async |writer| -> Result<()> {
        while !is_over.get() {
            put(&clients[writer % clients.len()], &keys[writer % keys.len()]).await?;
            writes.set(writes.get() + 1);
        }
        Ok(())
    });
    let sample = async || -> Result<_> {
        sleep(PERIOD).await;
        let commits = status(&cluster.ports.via(&[1])).await?.commits;
        Ok((Instant::now(), writes.get(), commits))
    };
    let measure = async {
        let (began, writes_before, commits_before) = sample().await?;
        let (ended, writes, commits) = sample().await?;
        is_over.set(true);
        let rate = |count: u64| count as f64 / (ended - began).as_secs_f64();
        Ok((rate(writes - writes_before), rate(commits - commits_before)))
    };
    let (_, rates) = tokio::try_join!(try_join_all(writers), measure)?;
    // The next cluster has the same ports.
    join_all(clients.into_iter().map(Client::close)).await;
    Ok(rates)
}

/// Returns the time until each key has taken a write.
async fn write_each(client: &Client, keys: &[String]) -> Result<Duration> {
    let began = Instant::now();
    let keys = stream::iter(keys.iter().map(Ok));
    keys.try_for_each_concurrent(IN_FLIGHT, |key| put(client, key))
        .await?;
    Ok(began.elapsed())
}

async fn put(client: &Client, key: &str) -> Result<()> {
    client.write(key, Write::Put("v".repeat(100))).await
}

async fn idle_costs(cluster: &Cluster) -> Result<String> {
    let stat = format!("/proc/{}/stat", cluster.processes[&1].id());
    // The fields are numbered as in proc(5). Times count in hundredths of a second.
    let field = |number: usize| -> Result<u64> {
        let text = std::fs::read_to_string(&stat)?;
        Ok(text
            .split(' ')
            .nth(number - 1)
            .unwrap_or_default()
            .parse()?)
    };
    let via = cluster.ports.via(&[1]);
    let commits = async || Ok::<_, crate::Error>(status(&via).await?.commits);

    // The groups need six heartbeats and more to fall asleep.
    sleep(2 * PERIOD).await;
    let commits_before = commits().await?;
    let time_before = field(14)? + field(15)?;
    sleep(PERIOD).await;
    let percent = (field(14)? + field(15)? - time_before) as f64 / PERIOD.as_secs_f64();
    let mebibytes = field(24)? * 4096 / (1 << 20);
    let threads = field(20)?;
    let syncs = commits().await? - commits_before;
    Ok(format!(
        "{mebibytes} MiB, {threads} threads, {percent:.1} % of a core, {syncs} syncs"
    ))
}
