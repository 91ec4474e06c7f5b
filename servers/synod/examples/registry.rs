//! A registry of services, with the tests that `docs/using/testing.md` quotes.
#![allow(clippy::print_stdout, reason = "a program")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod::futures::StreamExt as _;
use synod::{Client, Context, FeedError, LogIndex, Replicated, RequestError, Server, watch};

type Error = Box<dyn std::error::Error>;

const TIME_TO_LIVE: Duration = Duration::from_secs(6);

/// The addresses of the workers of each service.
#[derive(Default, Serialize, Deserialize)]
struct Registry(BTreeMap<String, BTreeSet<String>>);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Worker {
    service: String,
    address: String,
}

#[derive(Debug, Serialize, Deserialize)]
enum Command {
    Renew(Worker),
    Expire(Worker),
}

impl Replicated for Registry {
    type Command = Command;
    /// Whether the registry has changed.
    type Response = bool;
    type Query = String;
    type Answer = BTreeSet<String>;

    fn apply_with(&mut self, command: Command, cx: &mut Context<Self>) -> bool {
        let (Command::Renew(worker) | Command::Expire(worker)) = &command;
        let addresses = self.0.entry(worker.service.clone()).or_default();
        let has_changed = match command {
            Command::Renew(_) => {
                let name = format!("{} {}", worker.service, worker.address);
                cx.set_lease(name, TIME_TO_LIVE, &Command::Expire(worker.clone()));
                addresses.insert(worker.address.clone())
            }
            Command::Expire(_) => addresses.remove(&worker.address),
        };
        if has_changed {
            watch::notify(&worker.service);
        }
        has_changed
    }

    fn query(&self, service: &String) -> BTreeSet<String> {
        watch::depend_on(service);
        self.0.get(service).cloned().unwrap_or_default()
    }
}

async fn work(client: Client<Registry>, worker: Worker) -> Result<(), Error> {
    loop {
        let pause = tokio::time::sleep(TIME_TO_LIVE / 3);
        if let Err(error) = client.submit(Command::Renew(worker.clone())).await {
            println!("not renewed: {error}");
        }
        pause.await;
    }
}

async fn show(client: Client<Registry>, service: &str) -> Result<(), Error> {
    let mut answers = client.watch(service);
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(addresses) => println!("{service}: {addresses:?}"),
            Err(error) => println!("the last list may be outdated: {error}"),
        }
    }
    Err("the watch has ended".into())
}

async fn audit(client: Client<Registry>, from: LogIndex) -> Result<(), Error> {
    let mut feed = client.feed(from);
    while let Some(item) = feed.next().await {
        match item {
            Ok(it) if it.response => println!("{} {:?}", it.index.0, it.command),
            Ok(_) | Err(FeedError::Request(RequestError::Unavailable { .. })) => {}
            Err(error) => return Err(error.to_string().into()),
        }
    }
    Ok(())
}

async fn serve(number: u8) -> Result<(), Error> {
    let server = Server::named("registry", format!("r{number}"))
        .peers("r1=127.0.0.1:7001, r2=127.0.0.1:7002, r3=127.0.0.1:7003")
        .clients(format!("127.0.0.1:710{number}"))
        .data(format!("data/r{number}"))
        .keep_feed(64 << 20)
        .on_log(|line| println!("{line}"))
        .start(Registry::default())
        .await?;
    Ok(server.stopped().await?)
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let servers = "127.0.0.1:7101, 127.0.0.1:7102, 127.0.0.1:7103";
    let client = || synod::ClientBuilder::new("registry", servers).build();
    let arguments = Vec::from_iter(std::env::args().skip(1));
    match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        ["node", number] => serve(number.parse()?).await?,
        ["work", service, address] => {
            let (service, address) = (service.into(), address.into());
            work(client()?, Worker { service, address }).await?;
        }
        ["show", service] => show(client()?, service).await?,
        ["audit", from] => audit(client()?, LogIndex(from.parse()?)).await?,
        _ => println!("usage: node NUMBER | work SERVICE ADDRESS | show SERVICE | audit INDEX"),
    }
    Ok(())
}

#[test]
fn a_silent_worker_expires() {
    use synod::test::{advance, timers};

    let mut registry = Registry::default();
    let cx = &mut Context::new(LogIndex(1), std::time::UNIX_EPOCH);
    let (service, address) = ("mail".into(), "a:25".into());
    registry.apply_with(Command::Renew(Worker { service, address }), cx);
    assert_eq!(timers(cx).len(), 1);

    for workers in [1, 0] {
        advance(cx, TIME_TO_LIVE / 2, |it, cx| registry.apply_with(it, cx));
        assert_eq!(registry.query(&"mail".into()).len(), workers);
    }
}

#[cfg(test)]
mod on_virtual_time {
    use synod::test::{MemoryCluster, Rng};
    use tokio::time::sleep;

    use super::*;

    fn worker() -> Worker {
        let (service, address) = ("mail".into(), "a:25".into());
        Worker { service, address }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_starts_again() -> Result<(), Error> {
        let cluster = MemoryCluster::new(3);
        let mut servers = cluster
            .start(|_number, node| node.start(Registry::default()))
            .await?;
        let client = cluster.client().connect::<Registry>().await?;
        let admin = cluster.client().build_admin()?;

        // node-1 stops, and starts again with its data.
        servers[0].shutdown().await?;
        servers[0] = cluster.node(1).start(Registry::default()).await?;
        assert!(client.submit(Command::Renew(worker())).await?);
        assert_eq!(admin.members().await?.voters.len(), 3);
        Ok(())
    }

    #[tokio::test(start_paused = true)]
    async fn a_worker_that_is_cut_off_loses_its_lease() -> Result<(), Error> {
        let cluster = MemoryCluster::new(3);
        let servers = cluster
            .start(|_, node| node.start(Registry::default()))
            .await?;
        let client = cluster.client().connect::<Registry>().await?;
        let outage = async {
            sleep(TIME_TO_LIVE * 2).await;
            assert_eq!(client.query("mail").await?.len(), 1);

            cluster.isolate(1);
            sleep(TIME_TO_LIVE * 2).await;
            assert_eq!(client.query("mail").await?.len(), 0);

            cluster.reconnect(1);
            sleep(TIME_TO_LIVE).await;
            assert_eq!(client.query("mail").await?.len(), 1);
            Ok(())
        };
        // The worker runs on the host of node 1.
        tokio::select! {
            biased;
            ended = work(servers[0].client(), worker()) => ended,
            checked = outage => checked,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_worker_keeps_its_lease_under_random_faults() -> Result<(), Error> {
        let seed = std::env::var("SEED").map_or(Ok(1), |it| it.parse())?;
        let cluster = MemoryCluster::new(3).seed(seed);
        let start = |number| cluster.node(number).start(Registry::default());
        let mut servers = cluster.start(|number, _| start(number)).await?;
        let client = cluster.client().connect::<Registry>().await?;
        client.submit(Command::Renew(worker())).await?;
        let mut answers = client.watch("mail");
        answers.next().await;

        let faults = async {
            let mut rng = Rng::new(seed);
            for _ in 0..20 {
                let number = rng.within(1, 3);
                cluster.isolate(number);
                if rng.below(2) == 0 {
                    cluster.crash(number).await;
                    servers[number as usize - 1] = start(number).await?;
                }
                sleep(Duration::from_millis(rng.below(3000))).await;
                cluster.reconnect(number);
                servers[number as usize - 1].ready(TIME_TO_LIVE).await?;
            }
            Ok(())
        };
        tokio::select! {
            biased;
            ended = work(client.clone(), worker()) => ended,
            changed = answers.next() => panic!("the workers are now {changed:?}"),
            survived = faults => survived,
        }
    }
}
