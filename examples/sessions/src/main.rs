//! Web sessions that survive the loss of a node. See `examples/README.md`.
#![allow(clippy::print_stdout, reason = "a program")]

mod cluster;
mod demo;
mod faults;
mod http;
mod node;
mod page;
mod sessions;
#[path = "../../signals.rs"]
mod signals;
mod web;

use std::io::Write as _;
use std::process::ExitCode;

use clap::Parser;
use synod_monitor::QueuedStderr;

/// Web sessions that survive the loss of a node.
#[derive(Parser)]
enum Command {
    /// Runs five nodes on this machine under traffic; pauses one, kills one, and replaces all
    Demo {
        /// Keeps the nodes running afterwards, until Ctrl-C
        #[arg(long)]
        stay: bool,
    },
    /// Runs one node
    Node(node::Settings),
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let ended = run(Command::parse()).await;
    if let Err(error) = &ended {
        _ = writeln!(QueuedStderr, "error: {error}");
    }
    QueuedStderr::drain();
    ended.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

async fn run(command: Command) -> Result<(), axum::BoxError> {
    let signalled = signals::stop_requested()?;
    let stop = async { _ = signalled.await };
    match command {
        Command::Node(settings) => node::run(settings, stop).await,
        Command::Demo { stay } => tokio::select! {
            result = demo::run(stay) => result,
            () = stop => Ok(()),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beyond_loopback_the_number_of_founders_has_no_default() {
        let parse = |options: &str| {
            let line = format!("synod-sessions node --name a --data a {options}");
            let parsed = Command::try_parse_from(line.split_whitespace());
            parsed.map(drop).map_err(|why| why.to_string())
        };
        for options in ["", "--expect 5", "--trusted-network --expect 3"] {
            assert_eq!(parse(options), Ok(()));
        }
        assert!(parse("--trusted-network").unwrap_err().contains("--expect"));
    }
}
