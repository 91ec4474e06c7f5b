//! A node with counters in tables. CI also builds this file as a program on the newest release.

use std::path::Path;

use synod::core::replicated_log::LogLimits;
use synod::tables::{Error, OnTables, Table, Tables, Transaction, View};
use synod::{Context, Server};

const COUNTERS: Table<u64, u64> = Table::new("counters");

pub(crate) struct Counters;

impl OnTables for Counters {
    type Command = u64;
    type Response = u64;
    type Error = String;
    type Query = u64;
    type Answer = u64;

    fn apply(tx: &mut Transaction, key: u64, _: &mut Context<Tables<Self>>) -> Result<u64, String> {
        let count = Self::query(tx, &key)? + 1;
        COUNTERS.insert(tx, &key, &count)?;
        Ok(count)
    }

    fn query(view: &View, key: &u64) -> Result<u64, Error> {
        Ok(COUNTERS.get(view, key)?.unwrap_or(0))
    }
}

/// Runs until the standard input ends.
///
/// The arguments are `--tables-node NAME PEERS CLIENTS DIRECTORY`.
#[allow(clippy::print_stderr, reason = "the test reads the log there")]
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [name, peers, clients, directory] =
        [2, 3, 4, 5].map(|it| std::env::args().nth(it).unwrap());
    let directory = Path::new(&directory);
    // A node without its tables then needs those of a peer.
    let limits = LogLimits {
        retained_entries: 0,
        ..LogLimits::default()
    };
    let server = Server::named("counters", name)
        .peers(peers)
        .clients(clients)
        .data(directory.join("log"))
        .raft(move |raft| raft.limits(limits))
        .node(|node| node.snapshot_every_entries(10))
        .on_log(|line| eprintln!("{line}"))
        .start_durable(Tables::<Counters>::open(directory.join("tables"))?)
        .await?;
    tokio::task::spawn_blocking(|| std::io::read_to_string(std::io::stdin())).await??;
    Ok(server.shutdown().await?)
}
