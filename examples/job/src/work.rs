//! A worker: it waits for the lock, and appends numbered steps until it may have lost the lock.

use core::convert::Infallible;
use core::time::Duration;
use std::io::{Write as _, stdout};
use std::process;

use synod_lock::{Error, Fence, Locks, ServerError};
use synod_postgres::{FenceError, FenceExt as _, LockTables, SqlError};
use tokio::time::{sleep, timeout};
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Config, NoTls, Transaction};

use crate::Result;

/// `number` is not unique, so that overlapping holders would show as duplicates.
const SCHEMA: &str = "DO $$ BEGIN IF to_regclass('job_steps') IS NULL THEN
    CREATE TABLE job_steps (job text NOT NULL, number bigint NOT NULL, token bigint NOT NULL, process bigint NOT NULL);
    CREATE INDEX ON job_steps (job, number);
END IF; END $$";

const STEP: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

type Fenced<T> = core::result::Result<T, FenceError>;

pub(crate) struct Job {
    pub(crate) name: String,
    pub(crate) ttl: Duration,
    pub(crate) writes_after_loss: bool,
}

impl Job {
    /// Runs until an error needs an operator.
    pub(crate) async fn run(&self, locks: &Locks, database: &Config) -> Result {
        create_tables(&connect(database).await?).await?;
        loop {
            writeln!(stdout(), "waits for {:?}", self.name)?;
            match locks.acquire(&self.name, self.ttl).await {
                Ok(held) => {
                    let fence = held.fence().clone();
                    writeln!(stdout(), "holds token {}", fence.token())?;
                    match held.run(async |fence| steps(database, &fence).await).await {
                        Ok(Err(error)) => writeln!(stdout(), "releases the lock: {error}")?,
                        Err(lost) => {
                            writeln!(stdout(), "stops: {lost}")?;
                            if self.writes_after_loss {
                                write_late(database, &fence).await?;
                            }
                        }
                    }
                }
                Err(
                    error @ (Error::Invalid(_)
                    | Error::Stopped
                    | Error::Server(ServerError::Unusable(_))),
                ) => return Err(error.into()),
                Err(error) => writeln!(stdout(), "will retry: {error}")?,
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

async fn steps(database: &Config, fence: &Fence) -> Fenced<Infallible> {
    let mut db = connect(database).await?;
    loop {
        step(&mut db, fence).await?;
    }
}

async fn step(db: &mut Client, fence: &Fence) -> Fenced<()> {
    let tx = db.transaction().await?;
    fence.check(&tx).await?;
    append(&tx, fence).await?;
    Ok(tx.commit().await?)
}

/// Reads, works and then writes, which is correct only under mutual exclusion.
async fn append(tx: &Transaction<'_>, fence: &Fence) -> Fenced<()> {
    let job = [(&fence.name() as _, Type::TEXT)];
    let next = tx
        .query_typed_one(
            "SELECT coalesce(max(number), 0) + 1 FROM job_steps WHERE job = $1",
            &job,
        )
        .await?;
    sleep(STEP).await;
    let (number, token, process) = (next.try_get::<_, i64>(0)?, fence.token(), process::id());
    tx.execute_typed(
        &format!("INSERT INTO job_steps VALUES ($1, {number}, {token}, {process})"),
        &job,
    )
    .await?;
    Ok(())
}

/// Stands for a spawned task or a delayed request, which `Held::run` cannot stop.
async fn write_late(database: &Config, fence: &Fence) -> Result {
    let outcome = match async { step(&mut connect(database).await?, fence).await }.await {
        Ok(()) => "accepted".into(),
        Err(FenceError::Stale(stale)) => format!("refused: {stale}"),
        Err(error) => format!("failed: {error}"),
    };
    Ok(writeln!(stdout(), "late write {outcome}")?)
}

pub(crate) async fn connect(database: &Config) -> core::result::Result<Client, SqlError> {
    let silent = |_| {
        SqlError::NotSent(format!(
            "no connection to DATABASE_URL within {CONNECT_TIMEOUT:?}"
        ))
    };
    let (client, connection) = timeout(CONNECT_TIMEOUT, database.connect(NoTls))
        .await
        .map_err(silent)??;
    tokio::spawn(connection);
    Ok(client)
}

/// Both statements are one transaction, in which the first excludes other workers.
pub(crate) async fn create_tables(db: &Client) -> Result {
    Ok(db
        .batch_execute(&(LockTables::default().schema() + SCHEMA))
        .await?)
}
