//! `synod-kv`: a replicated key-value service on synod, and a demonstration that kills its leader.
//! `synod-kv --help` prints the usage.
//!
//! The program is a library so that the tests with real processes (`tests/processes`) can use the
//! load, the recorder and the checks of the demonstration. The public items are for these tests.
//!
//! | files | have |
//! |---|---|
//! | `store`, `codec` | the application and the encoding of its commands |
//! | `serve`, `tuning`, `security` | a node, which is a `synod::Server` |
//! | `client` | the client, on `synod::RawClient` |
//! | `commands`, `members`, `args`, `help`, `errors`, `output`, `text`, `signals` | the command line |
//! | `report`, `health`, `status`, `top` | monitoring |
//! | `backup`, `offline`, `dump` | backups, recovery and the inspection of logs |
//! | `demo`, `seed` | the demonstration |

mod args;
mod backup;
mod client;
mod codec;
mod commands;
mod demo;
mod dump;
mod errors;
mod health;
mod help;
mod members;
mod offline;
mod output;
#[cfg(feature = "planted")]
mod planted;
mod report;
mod security;
mod seed;
mod serve;
mod signals;
mod status;
mod store;
mod text;
mod top;
mod tuning;

use std::process::ExitCode;
use std::time::Duration;

use args::Action;
use output::{flush, log_line, print_line};

pub use args::Addresses;
pub use client::KvClient;
pub use demo::cluster::free_ports;
pub use demo::load::{PATIENCE, Shared, generate};
pub use demo::record::{Recorder, Tally};
pub use demo::verify::{Counted, agreement, check_history, count, read_all};
pub use demo::views::Views;
pub use demo::watch::watch;
pub use report::views;
pub use synod::NodeStatus as View;

/// The exit code of a command that failed.
const FAILED: u8 = 1;

/// The exit code for an invalid command line.
const USAGE: u8 = 2;

/// Runs the program.
pub fn main() -> ExitCode {
    let action = match args::parse(std::env::args_os().skip(1)) {
        Ok(action) => action,
        Err(error) => {
            log_line(&error);
            flush();
            return ExitCode::from(USAGE);
        }
    };
    let done = act(action);
    if let Err(error) = &done {
        log_line(error);
    }
    flush();
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::from(FAILED),
    }
}

fn act(action: Action) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| format!("no runtime: {error}"))?;
    // An interrupted backup removes its partial file on another thread. Other threads only look up names.
    let grace = if matches!(action, Action::Backup(..)) {
        10
    } else {
        0
    };
    let done = runtime.block_on(async {
        match action {
            Action::Help(text) => print_line(text.trim_end()),
            Action::Version => print_line(concat!("synod-kv ", env!("CARGO_PKG_VERSION"))),
            Action::Demo(args) => return demo::run(args).await,
            Action::Serve(args) => return serve::run(*args).await,
            Action::Put(cluster, key, value) => return commands::put(cluster, key, value).await,
            Action::Get(cluster, key, level) => return commands::get(cluster, key, level).await,
            Action::GetWithin(cluster, key, bound) => {
                return commands::get_within(&cluster, key, bound).await;
            }
            Action::Status(cluster, args) => return status::run(&cluster, args).await,
            Action::Top(cluster, interval) => return top::run(&cluster, interval).await,
            Action::Backup(cluster, file, level) => {
                return backup::save(&cluster, file, level).await;
            }
            Action::Offline(action) => return offline::run(action).await,
            Action::Members(cluster, action, within) => {
                return members::run(&cluster, action, within).await;
            }
            Action::Transfer(cluster, to, within) => {
                return members::transfer(&cluster, to, within).await;
            }
        }
        Ok(())
    });
    runtime.shutdown_timeout(Duration::from_secs(grace));
    done
}
