//! The speed of locks on each store. `docs/results/locks.md` has the method.

mod contention;
mod counted;
mod etcd;
mod idle;
mod postgres;
#[allow(dead_code, reason = "only the tests inject faults")]
#[path = "../../../../adapters/redis/tests/it/process.rs"]
mod process;
mod redlock;
mod stores;

use std::process::ExitCode;
use std::time::Duration;

use synod_bench_servers::until_signal;
use tokio::task::LocalSet;

use stores::Servers;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const TTL: Duration = Duration::from_secs(30);

const PARTS: [&str; 5] = ["idle", "redlock", "contention", "postgres", "etcd"];

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let parts = Vec::from_iter(std::env::args().skip(1));
    if parts.first().is_some_and(|word| word == etcd::SERVE) {
        return exit_code(etcd::serve(&parts[1..]).await);
    }
    if let Some(word) = parts.iter().find(|word| !PARTS.contains(&word.as_str())) {
        eprintln!("usage: synod-bench-lock [{}]", PARTS.join("] ["));
        return ExitCode::from(if word == "--help" { 0 } else { 2 });
    }
    exit_code(until_signal(LocalSet::new().run_until(run(&parts))).await)
}

fn exit_code(result: Result) -> ExitCode {
    result
        .inspect_err(|error| eprintln!("error: {error}"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

async fn run(parts: &[String]) -> Result {
    let wants = |part| parts.is_empty() || parts.iter().any(|word| word == part);
    if wants("etcd") {
        etcd::run().await?;
    }
    if wants("postgres") {
        postgres::run().await?;
    }
    // The parts above start their own servers.
    if !["idle", "redlock", "contention"].into_iter().any(wants) {
        return Ok(());
    }
    if wants("idle") {
        idle::in_memory().await?;
    }
    let servers = Servers::start().await?;
    if wants("idle") {
        idle::on_servers(&servers).await?;
    }
    if wants("redlock") {
        redlock::run(&servers).await?;
    }
    if wants("contention") {
        contention::run(&servers).await?;
    }
    Ok(())
}
