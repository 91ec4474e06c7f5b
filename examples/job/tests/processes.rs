//! The demonstration, and three workers through the fail-over of a real server.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

#[allow(dead_code, reason = "the tests of synod-redis use the rest")]
#[path = "../../../adapters/redis/tests/it/process.rs"]
mod redis_servers;

use core::time::Duration;
use std::process::{Command, ExitCode, Stdio};
use std::{fs, io};

use synod_lock::protocol::{LeaseInfo, LeaseState};
use synod_lock::{BestEffort, Locks, TokioClock};
use synod_postgres::{Connector, PostgresLocks, TestServer};
use synod_redis::RedisLocks;
use synod_testkit::process::{Outcome, Process, Signal};
use synod_testkit::trials::{self, block_on, until};
use tokio::time::{Instant, sleep};
use tokio_postgres::{Client, NoTls};

/// A holder outlasts an outage of two thirds of this time. That leaves a loaded machine a margin.
const TTL: Duration = Duration::from_secs(24);

fn main() -> ExitCode {
    let both = || {
        redis_servers::find()?;
        TestServer::programs().map_err(|error| error.to_string())
    };
    trials::run(vec![
        trials::on_server(
            "PostgreSQL",
            "postgres::the_job_stays_with_its_holder_through_a_promotion",
            TestServer::programs,
            |_| block_on(promotion()),
        ),
        trials::on_server(
            "PostgreSQL and Redis",
            "postgres::the_job_stays_with_its_holder_through_a_fail_over_of_redis",
            both,
            |_| block_on(sentinel()),
        ),
        trials::on_server(
            "PostgreSQL",
            "postgres::the_job_moves_on_and_the_late_write_is_refused",
            TestServer::programs,
            |_| demo(),
        ),
    ])
}

fn demo() {
    let mut program = Command::new(env!("CARGO_BIN_EXE_synod-job"));
    program.env_remove("DATABASE_URL").env_remove("LOCKS_URL");
    let output = Outcome::of(program.arg("demo")).says(0, " duplicated=0 stale=0 ");
    assert_eq!(output.matches("commits step").count(), 2, "{output}");
    assert!(output.contains("stops: the lock may be lost"), "{output}");
    assert!(output.contains("late write refused"), "{output}");
}

async fn promotion() {
    let mut primary = TestServer::start().unwrap();
    let standby = synchronous_standby(&mut primary);
    let standby_url = primary.url().replace(&host(&primary), &host(&standby));
    // The standby is first, so each connection must pass over a server that is read-only.
    let hosts = format!("{},{}", host(&standby), host(&primary));
    let url = primary.url().replace(&host(&primary), &hosts);
    let store = PostgresLocks::new(Connector::new(url.parse().unwrap(), NoTls));
    let locks = Locks::start(store).unwrap().best_effort();
    let mut job = Job::start(&url, "", locks, connect(&standby_url).await).await;

    primary.kill().unwrap();
    let failed = Instant::now();
    // At least one renewal fails.
    sleep(TTL / 3).await;
    job.db.batch_execute("SELECT pg_promote()").await.unwrap();

    job.await_renewal_after(failed).await;
    let output = job.stop_holder().await;
    assert!(output.contains("keeps the lock"), "{output}");
    job.await_successor().await;
}

async fn sentinel() {
    let database = TestServer::start().unwrap();
    let redis = redis_servers::Service::start().await;
    let url = redis.url();
    let store = || RedisLocks::from_url(&url).unwrap();
    store().end_quarantine(TokioClock::new()).await.unwrap();
    let locks = Locks::start(store()).unwrap();
    let db = connect(&database.url()).await;
    let mut job = Job::start(&database.url(), &url, locks, db).await;

    // Replication is asynchronous, and the holder keeps only a lease that the replica has.
    redis.primary.sync(&redis.replica).await;
    redis.kill_primary();

    job.await_renewal_after(Instant::now()).await;
    job.stop_holder().await;
    // The lock is free, so the trial need not wait for `max_ttl`.
    store().end_quarantine(TokioClock::new()).await.unwrap();
    job.await_successor().await;
}

/// The workers, and an observer of their lock and their rows.
struct Job {
    workers: Vec<Process>,
    locks: Locks<BestEffort>,
    db: Client,
}

impl Job {
    /// Waits until one worker commits steps, and the other two are in the queue.
    async fn start(database: &str, redis: &str, locks: Locks<BestEffort>, db: Client) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_synod-job"));
        command.args(["work", "--ttl", &TTL.as_secs().to_string()]);
        command.envs([("DATABASE_URL", database), ("LOCKS_URL", redis)]);
        command.stdout(Stdio::piped());
        let workers = Vec::from_iter((0..3).map(|_| Process::spawn(&mut command)));
        let job = Self { workers, locks, db };
        until(async || job.count("*").await > 0).await;
        until(async || job.leases().await.len() == 3).await;
        job
    }

    /// Waits until the holder has renewed its lease on the new primary, and then commits a step.
    async fn await_renewal_after(&mut self, failure: Instant) {
        until(async || {
            self.assert_running();
            let age = failure.elapsed();
            let is_renewed = |lease: &LeaseInfo| {
                matches!(lease.state, LeaseState::Holding(_)) && lease.remaining + age > TTL
            };
            self.leases().await.iter().any(is_renewed)
        })
        .await;
        let steps = self.count("*").await;
        until(async || self.count("*").await > steps).await;
        assert_eq!(self.count("DISTINCT token").await, 1);
        self.assert_running();
    }

    /// Returns the output of the holder, which must have had the lock without a break.
    async fn stop_holder(&mut self) -> String {
        let holder = self.db.query_one("SELECT max(process) FROM job_steps", &[]);
        let process: i64 = holder.await.unwrap().get(0);
        let is_holder = |worker: &Process| i64::from(worker.0.id()) == process;
        let position = self.workers.iter().position(is_holder).unwrap();
        let mut holder = self.workers.remove(position);
        holder.signal(Signal::TERM);
        let output = io::read_to_string(holder.0.stdout.take().unwrap()).unwrap();
        assert!(holder.0.wait().unwrap().success(), "{output}");
        assert_eq!(output.matches("waits for").count(), 1, "{output}");
        output
    }

    /// Waits until a worker that has waited through the fail-over continues the job.
    async fn await_successor(&mut self) {
        until(async || self.count("DISTINCT token").await == 2).await;
        self.assert_running();
        let faults = "SELECT FROM job_steps
            HAVING count(DISTINCT number) <> count(*) OR max(number) <> count(*)";
        assert!(self.db.query(faults, &[]).await.unwrap().is_empty());
    }

    fn assert_running(&mut self) {
        for worker in &mut self.workers {
            assert_eq!(worker.0.try_wait().unwrap(), None, "a worker has exited");
        }
    }

    /// Returns no lease during an outage.
    async fn leases(&self) -> Vec<LeaseInfo> {
        self.locks.status("report").await.unwrap_or_default()
    }

    /// Returns zero while the table is missing.
    async fn count(&self, what: &str) -> i64 {
        let query = format!("SELECT count({what}) FROM job_steps");
        let row = self.db.query_one(&query, &[]).await;
        row.map_or(0, |row| row.get(0))
    }
}

/// Starts a copy of `primary`, without whose confirmation `primary` reports no commit.
fn synchronous_standby(primary: &mut TestServer) -> TestServer {
    let mut standby = TestServer::start().unwrap();
    standby.kill().unwrap();
    Outcome::of(primary.command("pg_ctl").args(["stop", "-D", "data"])).says(0, "");
    let data = standby.directory().join("data");
    fs::remove_dir_all(&data).unwrap();
    let original = primary.directory().join("data");
    Outcome::of(Command::new("cp").arg("-a").args([&original, &data])).says(0, "");
    fs::write(data.join("standby.signal"), "").unwrap();
    primary.restart(&["synchronous_standby_names=*"]).unwrap();
    let source = format!("primary_conninfo={}", primary.url());
    standby.restart(&[&source]).unwrap();
    standby
}

/// Returns `HOST:PORT`.
fn host(server: &TestServer) -> String {
    let url = server.url();
    url.rsplit(['@', '/']).nth(1).unwrap().into()
}

async fn connect(url: &str) -> Client {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}
