//! A sharded key-value service, in which each shard is a group of three servers.
//! `docs/using/groups.md` explains it, and `cargo run -p synod --example shards` runs
//! its demonstration.
//!
//! | file | has |
//! |---|---|
//! | `store` | the state of a shard |
//! | `layout` | the hosts of each shard, as the state of one more group |
//! | `client` | the way from a key to its shard |
//! | `host` | the servers of one process |
//! | `moves` | the creation and the moves of the shards |
//! | `cluster`, `demo`, `bench` | hosts as processes on this machine, for trials only |

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program for the command line"
)]

mod bench;
mod client;
mod cluster;
mod demo;
mod host;
mod layout;
mod moves;
mod store;
#[cfg(test)]
mod tests;

use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use synod_monitor::QueuedStderr;

use client::Site;
use layout::Change;
use store::Write;

type Error = Box<dyn std::error::Error + Send + Sync>;
type Result<T, E = Error> = std::result::Result<T, E>;

/// A sharded key-value service. Without a command, it runs the demonstration.
#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    site: Site,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Runs the host with this name in --hosts.
    Serve {
        name: String,
        /// The directory of this host.
        #[arg(long)]
        data: PathBuf,
        #[arg(long, hide = true)]
        exit_with_stdin: bool,
    },
    /// Creates the shards of a new cluster on all of --hosts. Their number never changes.
    Init { shards: usize },
    /// Lets the running host with this name in --hosts take its share of the shards.
    Add { name: String },
    /// Moves all shards away from a host, which may be down.
    Remove { name: String },
    /// Shows the shards of each host, and the moves under way.
    Status,
    /// Prints the value of a key.
    Get { key: String },
    /// Sets the value of a key.
    Put { key: String, value: String },
    /// Appends to the value of a key.
    Append { key: String, text: String },
    /// Deletes a key.
    Delete { key: String },
    /// Kills, empties, adds and removes hosts under load, and checks each write.
    Demo { shards: usize },
    /// Measures three hosts, with their data under this directory.
    Bench { directory: PathBuf },
}

#[tokio::main]
async fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let logger = tracing_subscriber::fmt().with_writer(|| QueuedStderr);
    // A client reports each host that it cannot reach, although it then takes another one.
    let level = match arguments.command {
        Some(Command::Serve { .. }) => tracing::Level::WARN,
        _ => tracing::Level::ERROR,
    };
    logger.with_max_level(level).init();
    let ended = run(arguments).await;
    if let Err(error) = &ended {
        _ = writeln!(QueuedStderr, "error: {error}");
    }
    QueuedStderr::drain();
    ended.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

async fn run(Arguments { site, command }: Arguments) -> Result<()> {
    let write = async |key: String, write| {
        let shards = site.connect().await?;
        let outcome = shards.write(&key, write).await;
        shards.close().await;
        outcome
    };
    match command.unwrap_or(Command::Demo { shards: 12 }) {
        Command::Serve {
            name,
            data,
            exit_with_stdin,
        } => {
            if exit_with_stdin {
                // A host must not outlive a demonstration that is killed.
                std::thread::spawn(|| {
                    std::io::stdin().lines().for_each(drop);
                    std::process::exit(0);
                });
            }
            host::run(site, &name, data).await
        }
        Command::Init { shards } => site.init(shards).await,
        Command::Add { name } => site.change(Change::Add(site.host(&name)?.clone())).await,
        Command::Remove { name } => site.change(Change::Remove(name.to_lowercase())).await,
        Command::Status => site.layout().await.map(|layout| println!("{layout}")),
        Command::Get { key } => {
            let value = site.connect().await?.read(&key).await?;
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
