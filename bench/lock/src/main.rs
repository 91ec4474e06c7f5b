//! The speed of locks on each store. README.md has the method.
#![forbid(unsafe_code)]

mod contention;
mod counted;
mod idle;
mod measure;
#[allow(dead_code, reason = "only the tests inject faults")]
#[path = "../../../adapters/redis/tests/it/process.rs"]
mod process;
mod redlock;
mod stores;

use std::process::ExitCode;

use tokio::signal::unix::{SignalKind, signal};
use tokio::task::LocalSet;

use measure::Result;
use stores::Servers;

const PARTS: [&str; 3] = ["idle", "redlock", "contention"];

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let parts = Vec::from_iter(std::env::args().skip(1));
    if let Some(word) = parts.iter().find(|word| !PARTS.contains(&word.as_str())) {
        eprintln!("usage: cargo run --release -- [{}]", PARTS.join("] ["));
        return ExitCode::from(if word == "--help" { 0 } else { 2 });
    }
    let mut terminate = signal(SignalKind::terminate()).expect("SIGTERM can be handled");
    let tasks = LocalSet::new();
    // Dropping the run ends its servers.
    let result = tokio::select! {
        result = tasks.run_until(run(&parts)) => result,
        _ = tokio::signal::ctrl_c() => Err("interrupted".into()),
        _ = terminate.recv() => Err("terminated".into()),
    };
    result
        .inspect_err(|error| eprintln!("error: {error}"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

async fn run(parts: &[String]) -> Result {
    let wants = |part| parts.is_empty() || parts.iter().any(|word| word == part);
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
