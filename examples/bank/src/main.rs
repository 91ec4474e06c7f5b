//! Transfers between two databases. The module `bank` is the part to copy.

extern crate alloc;

mod bank;
mod bench;
mod demo;
mod servers;
mod store;
mod teller;

use std::io::{Write as _, stderr, stdout};
use std::process::ExitCode;

use synod::Server;
use synod::store::Records;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::LocalSet;

use bank::Bank;
use store::Cluster;

type Error = Box<dyn core::error::Error + Send + Sync>;
type Result<T = ()> = core::result::Result<T, Error>;

const USAGE: &str = "usage: synod-bank demo [--store] [ROUNDS] | bench | teller SEED | status
       synod-bank store NODE PEERS CLIENT_ADDRESS DIRECTORY [--found]
demo and bench start their own servers; teller and status read POSTGRES_URL and MARIADB_URL, and
STORE_SERVERS if the log is on three nodes of `store`";

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments = Vec::from_iter(
        std::env::args_os()
            .skip(1)
            .map(|word| word.to_string_lossy().into_owned()),
    );
    match LocalSet::new()
        .run_until(until_signal(&Vec::from_iter(
            arguments.iter().map(String::as_str),
        )))
        .await
    {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            drop(writeln!(stderr(), "error: {error}"));
            ExitCode::FAILURE
        }
    }
}

/// Drops the command at a signal, so that its servers end.
async fn until_signal(arguments: &[&str]) -> Result {
    let [mut interrupt, mut terminate] = [
        signal(SignalKind::interrupt())?,
        signal(SignalKind::terminate())?,
    ];
    tokio::select! {
        result = run(arguments) => result,
        _ = interrupt.recv() => Err("interrupted".into()),
        _ = terminate.recv() => Err("terminated".into()),
    }
}

async fn run(arguments: &[&str]) -> Result {
    let number = |word: &str| {
        word.parse::<u32>()
            .map(u64::from)
            .map_err(|_| format!("{word:?} must be a whole number\n{USAGE}"))
    };
    match arguments {
        ["demo"] => demo::run(1, None).await,
        ["demo", "--store"] => demo::run(1, Some(Cluster::start()?)).await,
        ["demo", rounds] => demo::run(number(rounds)?, None).await,
        ["demo", "--store", rounds] => demo::run(number(rounds)?, Some(Cluster::start()?)).await,
        ["store", node, peers, clients, directory, flags @ ..]
            if matches!(flags, [] | ["--found"]) =>
        {
            let server = Server::builder("bank", number(node)?)
                .peers(peers)
                .clients(*clients)
                .data(directory)
                .found(flags == ["--found"]);
            Ok(server.start(Records::default()).await?.stopped().await?)
        }
        ["bench"] => bench::run().await,
        ["teller", seed] => teller::run(&open().await?, number(seed)?).await,
        ["status"] => {
            Ok(stdout().write_all(open().await?.manager.status().await.to_string().as_bytes())?)
        }
        ["--help" | "-h"] => Ok(writeln!(stdout(), "{USAGE}")?),
        _ => Err(USAGE.into()),
    }
}

async fn open() -> Result<Bank> {
    let url =
        |name| std::env::var(name).map_err(|_| format!("{name} must have the URL of its database"));
    let store = std::env::var("STORE_SERVERS").ok();
    Bank::open(
        &url("POSTGRES_URL")?,
        &url("MARIADB_URL")?,
        store.as_deref(),
    )
    .await
}
