//! The code of `docs/using/guide.md` and `docs/operating/backup.md`, with all nodes in one process.
//! It ends with that of `docs/operating/recovery.md`. `tidy` checks that these pages quote
//! this file.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "an application")]

mod support;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod::{Client, ClientBuilder, Replicated, Server};

use support::{Outcome, Site};

#[derive(Default, Serialize, Deserialize)]
struct Stock(BTreeMap<String, u64>);

#[derive(Serialize, Deserialize)]
enum Command {
    Add { item: String, count: u64 },
    Take { item: String, count: u64 },
}

impl Replicated for Stock {
    type Command = Command;
    type Response = Result<u64, String>;
    type Query = String;
    type Answer = u64;

    fn apply(&mut self, command: Command) -> Self::Response {
        let (left, item) = match command {
            Command::Add { item, count } => (self.query(&item).checked_add(count), item),
            Command::Take { item, count } => (self.query(&item).checked_sub(count), item),
        };
        let left = left.ok_or("the count is out of range")?;
        self.0.insert(item, left);
        Ok(left)
    }

    fn query(&self, item: &String) -> u64 {
        self.0.get(item).copied().unwrap_or(0)
    }
}

#[tokio::main]
async fn main() -> Outcome {
    let site = Site::new(1)?;
    one_node(&site).await?;
    with_tls(&site).await?;
    named_node(&Site::new(1)?).await?;
    three_nodes(&Site::new(3)?).await
}

async fn three_nodes(site: &Site) -> Outcome {
    use synod::futures::future::try_join_all;

    let starts = (1..=3).map(|machine| {
        let builder = settings(site, machine);
        let builder = builder.node(|node| node.snapshot_every_entries(100_000));
        builder.start(Stock::default())
    });
    // Each start waits for the other nodes, so all must run at once.
    let servers = try_join_all(starts).await?;
    clients(&site.servers()).await?;
    long_lived(&site.servers()).await?;
    import(&servers[0].client()).await?;
    operate(site, &servers[0]).await?;
    let backup_file = back_up(site, &servers[0]).await?;
    stop(servers).await?;
    restore(backup_file).await?;
    restore(recover(site)?).await
}

fn settings(site: &Site, machine: u64) -> synod::ServerBuilder {
    Server::named("orders", Site::name(machine))
        .peers(site.peers())
        .clients(site.client_address(machine))
        .data(site.path(machine))
}

async fn stop(servers: Vec<Server<Stock>>) -> Outcome {
    for server in servers {
        let stop_signal = async {};
        tokio::select! {
            failure = server.stopped() => failure?,
            _ = stop_signal => server.shutdown().await?,
        }
    }
    Ok(())
}

async fn one_node(site: &Site) -> Outcome {
    let directory = site.path(1);
    let server = Server::standalone("orders", directory)
        .start(Stock::default())
        .await?;
    let (item, count) = ("bolts".into(), 10);
    server
        .client()
        .submit(Command::Add { item, count })
        .await??;
    assert_eq!(server.client().query("bolts").await?, 10);
    server.shutdown().await?;
    Ok(())
}

async fn named_node(site: &Site) -> Outcome {
    let (host_name, directory) = ("orders-0", site.path(1));
    let peers = format!("{host_name}={}", site.peer_address(1));
    let server = Server::named("orders", host_name)
        .peers(peers) // "orders-0=127.0.0.1:7000, orders-1=127.0.0.1:7001, …"
        .data(directory)
        .start(Stock::default())
        .await?;
    assert_eq!(server.client().query("bolts").await?, 0);
    Ok(server.shutdown().await?)
}

async fn clients(servers: &str) -> Outcome {
    // "orders:7001", or "a:7001, b:7001, c:7001"
    let client = Client::<Stock>::connect("orders", servers).await?;
    let (item, count) = ("bolts".into(), 3);
    match client.submit(Command::Add { item, count }).await {
        Ok(Ok(left)) => println!("{left} in stock"),
        Ok(Err(why)) => println!("the state machine says: {why}"),
        Err(error @ synod::RequestError::ClusterReplaced(_)) => return Err(error.into()),
        Err(error) if error.may_have_effect() => println!("check before a retry: {error}"),
        Err(error) => println!("safe to retry: {error}"),
    }
    use synod::futures::StreamExt as _;
    let mut counts = client.watch("bolts");
    while let Some(count) = counts.next().await {
        if count? >= 3 {
            break;
        }
    }
    Ok(())
}

async fn long_lived(servers: &str) -> Outcome {
    let serve = async |client: &Client<Stock>, cache: &mut BTreeMap<&str, u64>| {
        cache.insert("bolts", client.query("bolts").await?);
        Ok(())
    };
    loop {
        let client = ClientBuilder::new("orders", servers).build::<Stock>()?;
        let mut cache = BTreeMap::new();
        match serve(&client, &mut cache).await {
            Err(synod::RequestError::ClusterReplaced(why)) => eprintln!("writes are lost: {why}"),
            outcome => return Ok(outcome?),
        }
    }
}

async fn import(client: &Client<Stock>) -> Outcome {
    use synod::futures::StreamExt as _;

    let rows = (0..5_000).map(|number| (format!("item {number}"), 1));
    let commands = rows.map(|(item, count)| Command::Add { item, count });
    let mut results = client.submit_all(commands).enumerate();
    while let Some((row, result)) = results.next().await {
        match result {
            Ok(Ok(_)) => {}
            Ok(Err(why)) => println!("row {row}: the state machine says: {why}"),
            Err(synod::RequestError::ResultLost(why)) => println!("row {row} is applied: {why}"),
            Err(error) => return Err(format!("the import has ended at row {row}: {error}").into()),
        }
    }
    assert_eq!(client.query("item 4999").await?, 1);
    Ok(())
}

async fn back_up(site: &Site, server: &Server<Stock>) -> Outcome<std::path::PathBuf> {
    let admin = server.admin();
    let backup_file = site.path("monday.backup");
    admin.backup(&backup_file).await?;
    let info = synod::node::backup::verify(std::fs::File::open(&backup_file)?)?;
    println!("{info}");
    Ok(backup_file)
}

/// Makes a new cluster of one node from a backup.
async fn restore(backup_file: std::path::PathBuf) -> Outcome {
    let site = Site::new(1)?;
    let builder = settings(&site, 1);
    println!("{}", builder.restore(&backup_file).await?);
    let server = settings(&site, 1).start(Stock::default()).await?;
    assert_eq!(server.client().query("bolts").await?, 3);
    Ok(server.shutdown().await?)
}

async fn with_tls(site: &Site) -> Outcome {
    site.issue_certificates()?;
    let servers = site.client_address(1);
    let file = |name| site.path(name);
    let builder = Server::named("orders", "orders-0")
        .peers(format!("orders-0={}", site.peer_address(1)))
        .clients(&servers)
        .data(site.path(1));
    let builder = builder.tls(file("nodes.pem"), file("nodes.key"), file("ca.pem"));
    let server = builder.start(Stock::default()).await?;
    let client = ClientBuilder::new("orders", servers)
        .tls(
            file("client-web.pem"),
            file("client-web.key"),
            file("ca.pem"),
        )
        .connect::<Stock>()
        .await?;
    // After you have replaced the files:
    server.reload_tls()?;
    assert_eq!(client.query("bolts").await?, 10);
    Ok(server.shutdown().await?)
}

async fn operate(site: &Site, server: &Server<Stock>) -> Outcome {
    let backup_file = site.path("orders.backup");
    server.ready(Duration::from_secs(30)).await?;
    let report = server.node().report().await?;
    println!("{} at {}", report.status.role, report.status.applied);
    server.node().backup_to(backup_file).await?;
    Ok(())
}

fn recover(site: &Site) -> Outcome<std::path::PathBuf> {
    let directory = site.path(1);
    let backup_file = site.path("recovered.backup");
    let builder = settings(site, 1);
    use synod::node::{backup, wal::WalConfig};

    let survivor = backup::Survivor::open::<synod::raft::Raft>(directory, WalConfig::default())?;
    println!("{}", survivor.report());
    // The state before the first command, wrapped as a server wraps it.
    let empty = builder.state_machine(Stock::default())?;
    backup::save(survivor.into_backup(empty)?, &backup_file)?;
    Ok(backup_file)
}
