//! Three workers on a temporary server: the first holder is killed, and the second is stopped and continued.

use core::time::Duration;
use std::io::{Write as _, stdout};
use std::process::Stdio;

use synod_postgres::TestServer;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};
use tokio_postgres::{Client, Row};

use crate::Result;
use crate::signals::{self, Signal};
use crate::work::{connect, create_tables};

const TTL: Duration = Duration::from_secs(3);
const TIME_LIMIT: Duration = Duration::from_secs(90);

struct Demo {
    db: Client,
    workers: Vec<Child>,
}

pub(crate) async fn run() -> Result {
    let server = TestServer::start()?;
    let db = connect(&server.url().parse()?).await?;
    create_tables(&db).await?;
    let mut worker = Command::new(std::env::current_exe()?);
    worker.args([
        "work",
        "--write-after-loss",
        "--ttl",
        &TTL.as_secs().to_string(),
    ]);
    worker
        .env("DATABASE_URL", server.url())
        .env_remove("LOCKS_URL")
        .stdout(Stdio::piped())
        .kill_on_drop(true);
    let mut demo = Demo {
        db,
        workers: vec![worker.spawn()?, worker.spawn()?, worker.spawn()?],
    };
    writeln!(
        stdout(),
        "started PostgreSQL and three workers; the time-to-live is {TTL:?}"
    )?;
    timeout(TIME_LIMIT, demo.run())
        .await
        .map_err(|_| format!("the demonstration has not ended within {TIME_LIMIT:?}"))?
}

impl Demo {
    async fn run(&mut self) -> Result {
        let (_, after_kill) = self.interrupt_holder(Signal::KILL, "SIGKILL").await?;
        let (stopped, after_stop) = self.interrupt_holder(Signal::STOP, "SIGSTOP").await?;
        self.continue_holder(stopped).await?;

        let audit = "SELECT count(*), count(*) - count(DISTINCT number), count(*) FILTER (WHERE token < earlier)
            FROM (SELECT *, max(token) OVER (ORDER BY number) AS earlier FROM job_steps) AS steps";
        let audit = self.wait_for(audit).await?;
        let [steps, duplicated, stale]: [i64; 3] = [0, 1, 2].map(|column| audit.get(column));
        let [ttl, kill, stop] = [TTL, after_kill, after_stop].map(|time| time.as_millis());
        writeln!(
            stdout(),
            "steps={steps} duplicated={duplicated} stale={stale} ttl_ms={ttl} after_kill_ms={kill} after_stop_ms={stop}"
        )?;
        if duplicated + stale > 0 {
            return Err("two holders have overlapped".into());
        }
        Ok(())
    }

    /// Signals the holder during a transaction. Returns its process, and the time until a successor has committed a step.
    async fn interrupt_holder(&mut self, signal: Signal, name: &str) -> Result<(i64, Duration)> {
        let busy = "SELECT process, token, max(number) FROM job_steps
            WHERE token = (SELECT max(token) FROM job_steps)
                AND EXISTS (SELECT FROM pg_stat_activity WHERE state = 'idle in transaction' AND backend_xid IS NOT NULL)
            GROUP BY process, token HAVING count(*) >= 5";
        let holder = self.wait_for(busy).await?;
        let [process, token, step]: [i64; 3] = [0, 1, 2].map(|column| holder.get(column));
        self.signal(process, signal)?;
        let began = Instant::now();
        writeln!(
            stdout(),
            "{name} to process {process}, which holds token {token} and has committed step {step}"
        )?;

        let next = self.wait_for(&format!("SELECT process, token, number FROM job_steps WHERE token > {token} ORDER BY number LIMIT 1")).await?;
        let [successor, token, step]: [i64; 3] = [0, 1, 2].map(|column| next.get(column));
        let time = began.elapsed();
        writeln!(
            stdout(),
            "  process {successor} commits step {step} with token {token} after {time:.2?}"
        )?;
        Ok((process, time))
    }

    /// Shows the output of a stopped holder up to its late write.
    async fn continue_holder(&mut self, process: i64) -> Result {
        writeln!(stdout(), "SIGCONT to process {process}")?;
        let output = self
            .signal(process, Signal::CONT)?
            .stdout
            .as_mut()
            .expect("the output is piped");
        let mut lines = BufReader::new(output).lines();
        while let Some(line) = lines.next_line().await? {
            if !line.starts_with("waits") && !line.starts_with("holds") {
                writeln!(stdout(), "  {line}")?;
            }
            if line.starts_with("late write refused") {
                return Ok(());
            } else if line.starts_with("late write") {
                break;
            }
        }
        Err("the late write was not refused".into())
    }

    fn signal(&mut self, process: i64, signal: Signal) -> Result<&mut Child> {
        let worker = self
            .workers
            .iter_mut()
            .find(|worker| worker.id().map(i64::from) == Some(process));
        let worker = worker.ok_or("the holder is not one of the workers")?;
        signals::send(process.try_into()?, signal)?;
        Ok(worker)
    }

    /// Repeats a query until it returns a row.
    async fn wait_for(&self, query: &str) -> Result<Row> {
        loop {
            if let Some(row) = self.db.query_typed_opt(query, &[]).await? {
                return Ok(row);
            }
            sleep(Duration::from_millis(10)).await;
        }
    }
}
