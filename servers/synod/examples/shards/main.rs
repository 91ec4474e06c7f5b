//! A sharded key-value service, in which each shard is a Raft group. `servers/synod/examples/shards.md`
//! explains it, and `cargo run -p synod --example shards` runs its demonstration.
//!
//! | file | has |
//! |---|---|
//! | `store` | the state of a shard |
//! | `layout` | the hosts of each shard, as the state of one more group |
//! | `tables`, `database`, `file` | one redb database for all groups of a host |
//! | `wire`, `client` | requests over TCP, and sessions |
//! | `replicas`, `host`, `moves`, `serve` | the nodes of a host, its answers, its moves, its start |
//! | `cluster`, `demo`, `bench` | hosts as processes on this machine, for trials only |

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program for the command line"
)]

mod bench;
mod client;
mod cluster;
mod database;
mod demo;
mod file;
mod host;
mod layout;
mod moves;
mod replicas;
mod serve;
mod store;
mod tables;
#[cfg(test)]
mod tests;
mod wire;

use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use synod_core::NodeId;
use synod_monitor::QueuedStderr;

use client::{Client, ask_any};
use database::Database;
use layout::{Address, NO_SHARDS};
use store::Write;
use wire::Request;

type Error = Box<dyn std::error::Error + Send + Sync>;
type Result<T, E = Error> = std::result::Result<T, E>;

/// A sharded key-value service. Without a command, it runs the demonstration.
#[derive(Parser)]
struct Arguments {
    /// The client ports of the hosts to ask, separated by commas.
    #[arg(
        long,
        global = true,
        value_delimiter = ',',
        default_value = "127.0.0.1:8001"
    )]
    via: Vec<String>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Runs a host.
    Serve(Serve),
    /// Creates the shards of a new cluster. Their number never changes.
    Init { shards: u64 },
    /// Lets a running host take its share of the shards: ID=HOST:PEER_PORT:CLIENT_PORT.
    Add { host: Address },
    /// Moves all shards away from a host, which may be down.
    Remove { id: u64 },
    /// Shows the shards of each host, the moves under way, and the hosts that do not serve.
    Status,
    /// Prints the value of a key.
    Get { key: String },
    /// Sets the value of a key.
    Put { key: String, value: String },
    /// Appends to the value of a key.
    Append { key: String, text: String },
    /// Deletes a key.
    Delete { key: String },
    /// Kills, adds and removes hosts under load, and checks each write.
    Demo { shards: u64 },
    /// Measures three hosts, with their data under this directory.
    Bench { directory: PathBuf },
}

#[derive(clap::Args)]
struct Serve {
    /// This host: ID=HOST:PEER_PORT:CLIENT_PORT.
    #[arg(long)]
    host: Address,
    /// The first three hosts, separated by commas. The list is the same on all hosts, forever.
    #[arg(long, required = true, value_delimiter = ',')]
    founders: Vec<Address>,
    /// The directory of this host.
    #[arg(long)]
    data: PathBuf,
    #[arg(long, hide = true)]
    exit_with_stdin: bool,
    #[arg(long, hide = true)]
    wal: bool,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let logger = tracing_subscriber::fmt().with_writer(|| QueuedStderr);
    logger.with_max_level(tracing::Level::WARN).init();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        // These threads read from the database. By default, a start would make 512 of them.
        .max_blocking_threads(4)
        .enable_all()
        .build();
    let ended = runtime
        .map_err(Error::from)
        .and_then(|it| it.block_on(run(arguments)));
    if let Err(error) = &ended {
        _ = writeln!(QueuedStderr, "error: {error}");
    }
    QueuedStderr::drain();
    ended.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

async fn run(Arguments { via, command }: Arguments) -> Result<()> {
    let via = Vec::from_iter(via.iter().map(|address| address.trim().to_string()));
    let ask = async |request| ask_any(&via, request).await.map(drop);
    let write = async |key: String, write| {
        let client = Client::connect(&via).await?;
        client.write(&key, write).await?;
        client.close().await;
        Ok(())
    };
    match command.unwrap_or(Command::Demo { shards: 100 }) {
        Command::Serve(options) => serve(options).await,
        Command::Init { shards } => ask(Request::Init(shards)).await,
        Command::Add { host } => ask(Request::Add(host)).await,
        Command::Remove { id } => ask(Request::Remove(NodeId(id))).await,
        Command::Status => print_status(&via).await,
        Command::Get { key } => {
            let value = Client::connect(&via).await?.read(&key).await?;
            println!("{}", value.ok_or("the key has no value")?);
            Ok(())
        }
        Command::Put { key, value } => write(key, Write::Put(value)).await,
        Command::Append { key, text } => write(key, Write::Append(text)).await,
        Command::Delete { key } => write(key, Write::Delete).await,
        Command::Demo { shards } => demo::run(shards).await,
        Command::Bench { directory } => bench::run(&directory).await,
    }
}

async fn serve(options: Serve) -> Result<()> {
    if options.exit_with_stdin {
        // A host must not outlive a demonstration that is killed.
        std::thread::spawn(|| {
            std::io::stdin().lines().for_each(drop);
            std::process::exit(0);
        });
    }
    let database = Database::open(&options.data)?;
    let storages = if options.wal {
        bench::wals(options.data)
    } else {
        database.storages()
    };
    serve::run(options.host, options.founders, database, storages).await
}

async fn print_status(via: &[String]) -> Result<()> {
    let layout = client::status(via).await?.layout;
    if layout.shards() == 0 {
        return Err(NO_SHARDS.into());
    }
    println!("{layout}");
    for (id, address) in &layout.hosts {
        if let Err(reason) = client::ask_once(&address.clients, Request::Status).await {
            println!("  host {} does not serve at {reason}", id.0);
        }
    }
    Ok(())
}
