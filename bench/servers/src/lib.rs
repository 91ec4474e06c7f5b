//! The clusters and the load of the parts that start real servers. bench/README.md has the method.

mod cluster;
pub mod delay;
pub mod etcd;
pub mod postgres;
mod system;

use std::process::ExitCode;

use rustix::process::{Resource, getrlimit, setrlimit};
use synod_bench::{Bench, Result};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::LocalSet;

pub use cluster::{Cluster, in_process};
pub use system::System;

/// Runs a part on one thread.
pub fn main<O: clap::Args>(name: &str, part: impl AsyncFnOnce(&Bench, O) -> Result) -> ExitCode {
    // Each session needs a socket. Where the limit cannot be raised, most tables still fit in it.
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    setrlimit(Resource::Nofile, files).ok();

    synod_bench::main(name, |bench, options| until_signal(part(bench, options)))
}

/// Drops a part at SIGINT or SIGTERM, which ends its servers and removes their data.
#[tokio::main(flavor = "current_thread")]
async fn until_signal(part: impl Future<Output = Result>) -> Result {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let tasks = LocalSet::new();
    tokio::select! {
        result = tasks.run_until(part) => result,
        _ = interrupt.recv() => Err("interrupted".into()),
        _ = terminate.recv() => Err("terminated".into()),
    }
}
