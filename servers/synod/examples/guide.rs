//! The code of `docs/using/guide.md` and `docs/operating/backup.md`, with all nodes in one process.
//! The code of `docs/reference/numbered.md` is at the end. `tidy` checks that these pages quote
//! this file.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "an application")]

mod support;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod::{Client, ClientBuilder, Protocol, Replicated, Server};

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
    three_nodes(&Site::new(3)?).await?;
    numbered_nodes(Site::new(3)?).await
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
    import(&servers[0].client()).await?;
    operate(site, &servers[0]).await?;
    let backup_file = back_up(site).await?;
    stop(servers).await?;
    restore(backup_file).await
}

fn settings(site: &Site, machine: u64) -> synod::ServerBuilder {
    Server::named("orders", Site::name(machine))
        .peers(site.peers(Site::name))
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
        .peers(peers) // "orders-0=a:7000, orders-1=b:7000, orders-2=c:7000"
        .data(directory)
        .replace_lost(true)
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

async fn back_up(site: &Site) -> Outcome<std::path::PathBuf> {
    let admin = ClientBuilder::new("orders", site.servers()).build_admin()?;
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
    let options = synod::RestoreOptions::new("after-the-fire");
    println!("{}", builder.restore(&backup_file, options).await?);
    let server = settings(&site, 1).start(Stock::default()).await?;
    assert_eq!(server.client().query("bolts").await?, 3);
    Ok(server.shutdown().await?)
}

async fn with_tls(site: &Site) -> Outcome {
    site.issue_certificates()?;
    let servers = site.client_address(1);
    let file = |name| site.path(name);
    let builder = Server::named("orders", "standalone")
        .peers(format!("standalone={}", site.peer_address(1)))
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

#[allow(deprecated, reason = "numbered nodes keep working")]
async fn numbered_nodes(mut site: Site) -> Outcome {
    let mut servers = Vec::new();
    for id in 1..=3 {
        let (builder, is_first_start) = (numbered_settings(&site, id), true);
        let server = builder
            .found(is_first_start)
            .start(Stock::default())
            .await?;
        servers.push(server);
    }
    clients(&site.servers()).await?;
    site.nodes = 4;
    servers.push(replace_a_node(&site).await?);
    // Node 1 will be the survivor, so it must have the write.
    assert_eq!(servers[0].client().query("bolts").await?, 3);
    stop(servers).await?;
    restore(recover(&site)?).await
}

#[allow(deprecated, reason = "numbered nodes keep working")]
fn numbered_settings(site: &Site, id: u64) -> synod::ServerBuilder {
    let peers = site.peers(|id| id);
    let client_address = site.client_address(id);
    let directory = site.path(id);
    let builder = Server::builder("orders", id)
    .peers(peers) // "1=a:7000, 2=b:7000, 3=c:7000"
    .clients(client_address) // "a:7001"
    .data(directory)
    .protocol(Protocol::Raft)
    .on_event(move |event| eprintln!("node {id}: {event}"));
    builder.founder_timeout(Duration::from_secs(30))
}

async fn replace_a_node(site: &Site) -> Outcome<Server<Stock>> {
    let (builder, peers) = (numbered_settings(site, 4), site.peers(|id| id));
    let builder = builder.peers(peers); // "1=a:7000, 2=b:7000, 3=c:7000, 4=d:7000"
    let server = builder.join(true).start(Stock::default()).await?;
    let (servers, address) = (site.servers(), site.peer_address(4));
    // "orders:7001"
    let admin = ClientBuilder::new("orders", servers).build_admin()?;
    let uninformed = admin.replace(3, 4, &address).await?; // "d:7000"
    for (member, why) in uninformed {
        println!("{member} lacks the new address: {why}");
    }
    println!("the voters are {:?}", admin.members().await?.voters);
    Ok(server)
}

#[allow(deprecated, reason = "numbered nodes keep working")]
fn recover(site: &Site) -> Outcome<std::path::PathBuf> {
    let directory = site.path(1);
    let backup_file = site.path("recovered.backup");
    use synod::node::{backup, wal::WalConfig};

    let survivor = backup::Survivor::open::<synod::raft::Raft>(directory, WalConfig::default())?;
    println!("{}", survivor.report());
    // The state before the first command, wrapped as a server wraps it.
    let empty = Server::builder("orders", 1).state_machine(Stock::default())?;
    backup::save(survivor.into_backup(empty)?, &backup_file)?;
    Ok(backup_file)
}
