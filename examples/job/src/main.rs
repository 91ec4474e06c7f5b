//! A job that runs on one of several processes. The module `work` is the part to copy.

mod arguments;
mod demo;
mod operator;
#[path = "../../signals.rs"]
mod signals;
mod work;

use core::error::Error;
use std::io::{self, Write as _, stderr, stdout};
use std::process::ExitCode;

use synod_lock::{Locks, Strength};
use synod_postgres::{Connector, PostgresLocks, SqlError};
use tokio_postgres::{Config, NoTls};

use arguments::{Action, Command, Servers, USAGE};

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
        Command::WithLocks(servers, action) => {
            let Servers { database, redis } = *servers;
            // The drop of the locks waits for the release of a guard that a signal has dropped.
            if let Some(redis) = redis {
                return act(&Locks::start(redis)?, &database, action).await;
            }
            let store = PostgresLocks::new(Connector::new(database.clone(), NoTls));
            act(&Locks::start(store)?, &database, action).await
        }
    }
}

async fn act<S: Strength>(locks: &Locks<S>, database: &Config, action: Action) -> Result {
    match action {
        Action::Work(job) => until_signal(job.run(locks, database))
            .await?
            .unwrap_or(Ok(())),
        Action::Status(name) => operator::status(locks, name).await,
        Action::Break {
            name,
            owner,
            reason,
        } => operator::break_lock(locks, &name, owner, &reason).await,
    }
}

/// Drops `work` at a signal, so that its guards clean up.
async fn until_signal<T>(work: impl Future<Output = T>) -> io::Result<Option<T>> {
    let stop = signals::stop_requested()?;
    Ok(tokio::select! {
        biased;
        _ = stop => None,
        output = work => Some(output),
    })
}
