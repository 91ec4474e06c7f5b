//! A job that runs on one of several processes. The module `work` is the part to copy.

mod arguments;
mod demo;
mod operator;
mod work;

use core::error::Error;
use core::time::Duration;
use std::io::{self, Write as _, stderr, stdout};
use std::process::ExitCode;

use synod_lock::{Locks, TokioClock};
use synod_postgres::{Connector, PostgresLocks, SqlError};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};
use tokio_postgres::{Config, NoTls};

use arguments::{Command, USAGE};

type Result<T = ()> = core::result::Result<T, Box<dyn Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let (code, message) = match arguments::parse() {
        Err(error) => (2, format!("{error}; see synod-job --help")),
        Ok(command) => match run(command)
            .await
            .map_err(|error| error.downcast::<tokio_postgres::Error>())
        {
            Ok(()) => return ExitCode::SUCCESS,
            // The driver's own text omits the cause.
            Err(Ok(error)) => (1, SqlError::from(*error).to_string()),
            Err(Err(error)) => (1, error.to_string()),
        },
    };
    drop(writeln!(stderr(), "error: {message}"));
    ExitCode::from(code)
}

async fn run(command: Command) -> Result {
    match command {
        Command::Help => Ok(stdout().write_all(USAGE.as_bytes())?),
        Command::Demo => until_signal(demo::run()).await?.ok_or("interrupted")?,
        Command::Work(database, job) => {
            with_locks(&database, async |locks| {
                until_signal(job.run(locks, &database))
                    .await?
                    .unwrap_or(Ok(()))
            })
            .await
        }
        Command::Status(database, name) => {
            with_locks(&database, async |locks| operator::status(locks, name).await).await
        }
        Command::Break {
            database,
            name,
            owner,
            reason,
        } => {
            with_locks(&database, async |locks| {
                operator::break_lock(locks, &name, owner, &reason).await
            })
            .await
        }
    }
}

async fn with_locks(database: &Config, command: impl AsyncFnOnce(&Locks) -> Result) -> Result {
    let store = PostgresLocks::new(Connector::new(database.clone(), NoTls));
    let (locks, renewals) = synod_lock::open(store, TokioClock::new());
    let thread = renewals.on_own_thread()?;
    let result = command(&locks).await;
    // The thread ends after the last release. If the database is down, leave the lease to expire.
    drop(locks);
    let deadline = Instant::now() + Duration::from_secs(5);
    while !thread.is_finished() && Instant::now() < deadline {
        sleep(Duration::from_millis(5)).await;
    }
    result
}

/// Drops `work` at a signal, so that its guards clean up.
async fn until_signal<T>(work: impl Future<Output = T>) -> io::Result<Option<T>> {
    let (mut interrupt, mut terminate) = (
        signal(SignalKind::interrupt())?,
        signal(SignalKind::terminate())?,
    );
    Ok(tokio::select! {
        biased;
        _ = interrupt.recv() => None,
        _ = terminate.recv() => None,
        output = work => Some(output),
    })
}
