//! RedLock beside rslock on the same five servers. Each task has a lock of its own.

use std::io;
use std::time::{Duration, Instant};

use futures::TryStreamExt as _;
use futures::stream::FuturesUnordered;
use redis::IntoConnectionInfo as _;
use redis::io::tcp::TcpSettings;
use synod_bench_servers::{heading, own_cpu, percentile};
use synod_redis::RedLock;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::counted::Clients;
use crate::stores::{Servers, redis_cpu};
use crate::{Result, TTL};

const PASSES: usize = 5;
const PASS: Duration = Duration::from_millis(300);
const DELAY: Duration = Duration::from_millis(10);

/// The result of one pass. Times are in seconds, for one cycle.
struct Pass {
    rate: f64,
    lock_times: Vec<f64>,
    client_cpu: f64,
    server_cpu: f64,
}

pub async fn run(servers: &Servers) -> Result {
    heading(
        "library | tasks | delayed servers | cycles/s | range | ÷ rslock | lock p50, ms | p99, ms | client, µs | servers, µs",
    );
    for (tasks, delayed) in [(1, 0), (100, 0), (1, 5), (1, 1)] {
        let (mut urls, mut proxies) = (
            Vec::from_iter(servers.redis.iter().map(|redis| redis.url())),
            JoinSet::new(),
        );
        for (url, redis) in urls.iter_mut().zip(&servers.redis).take(delayed) {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            *url = format!("redis://{}", listener.local_addr()?);
            proxies.spawn(proxy(listener, redis.port));
        }
        let [ours, theirs] = compare(servers, &urls, tasks).await?;
        for (library, passes) in [("synod", &ours), ("rslock", &theirs)] {
            let [least, rate, most] = [0, 50, 100]
                .map(|percent| percentile(passes.iter().map(|pass| pass.rate), percent));
            let ratio = rate / percentile(theirs.iter().map(|pass| pass.rate), 50);
            let times = passes.iter().flat_map(|pass| &pass.lock_times).copied();
            let [p50, p99] = [50, 99].map(|percent| percentile(times.clone(), percent) * 1e3);
            let client = percentile(passes.iter().map(|pass| pass.client_cpu), 50) * 1e6;
            let server = percentile(passes.iter().map(|pass| pass.server_cpu), 50) * 1e6;
            println!(
                "| {library} | {tasks} | {delayed} | {rate:.0} | {least:.0} to {most:.0} | {ratio:.2} | {p50:.2} | {p99:.2} | {client:.0} | {server:.0} |"
            );
        }
    }
    Ok(())
}

/// Returns alternating passes of synod and of rslock.
async fn compare(servers: &Servers, urls: &[String], tasks: usize) -> Result<[Vec<Pass>; 2]> {
    let mut clients = Clients::default();
    let locks = clients.open(RedLock::from_urls(&urls.join(","))?);
    let ours = async |name: &str| {
        let held = locks.acquire(name, TTL).await?;
        let granted = Instant::now();
        held.release().await?;
        Ok(granted)
    };
    let without_nagle = |url: &String| {
        Ok(url
            .as_str()
            .into_connection_info()?
            .set_tcp_settings(TcpSettings::default().set_nodelay(true)))
    };
    let manager = rslock::LockManager::new(urls.iter().map(without_nagle).collect::<Result<_>>()?);
    let theirs = async |name: &str| {
        let held = manager.lock(name, TTL).await?;
        let granted = Instant::now();
        manager.unlock(&held).await;
        Ok(granted)
    };
    ours("warm-up").await?;
    theirs("warm-up").await?;
    let mut passes = [Vec::new(), Vec::new()];
    for _ in 0..PASSES {
        passes[0].push(pass(servers, tasks, &ours).await?);
        passes[1].push(pass(servers, tasks, &theirs).await?);
    }
    drop(locks);
    clients.close().await;
    Ok(passes)
}

/// Repeats `cycle`, which returns the time of its grant.
async fn pass(
    servers: &Servers,
    tasks: usize,
    cycle: &impl AsyncFn(&str) -> Result<Instant>,
) -> Result<Pass> {
    let (server_cpu, client_cpu, began) = (redis_cpu(&servers.redis), own_cpu(), Instant::now());
    let task = async |number| -> Result<Vec<f64>> {
        let (name, mut times) = (format!("task {number}"), Vec::new());
        while began.elapsed() < PASS {
            let asked = Instant::now();
            times.push((cycle(&name).await? - asked).as_secs_f64());
        }
        Ok(times)
    };
    let lock_times = FuturesUnordered::from_iter((0..tasks).map(task))
        .try_concat()
        .await?;
    let cycles = lock_times.len() as f64;
    Ok(Pass {
        rate: cycles / began.elapsed().as_secs_f64(),
        client_cpu: (own_cpu() - client_cpu) / cycles,
        server_cpu: (redis_cpu(&servers.redis) - server_cpu) / cycles,
        lock_times,
    })
}

async fn proxy(listener: TcpListener, port: u16) -> io::Result<()> {
    let mut links = JoinSet::new();
    loop {
        links.spawn(delay_replies(
            listener.accept().await?.0,
            TcpStream::connect(("127.0.0.1", port)).await?,
        ));
    }
}

async fn delay_replies(mut client: TcpStream, mut server: TcpStream) -> io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
        (client.split(), server.split());
    let replies = async {
        let mut buffer = vec![0; 1 << 16];
        while let length @ 1.. = from_server.read(&mut buffer).await? {
            tokio::time::sleep(DELAY).await;
            to_client.write_all(&buffer[..length]).await?;
        }
        Ok(())
    };
    tokio::try_join!(tokio::io::copy(&mut from_client, &mut to_server), replies).map(drop)
}
