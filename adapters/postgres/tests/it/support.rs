//! Connections and waits.

use std::env;
use std::path::PathBuf;
pub(crate) use std::sync::Arc;
pub(crate) use std::time::Duration;

pub(crate) use futures::{StreamExt as _, future::join_all};
use sqlx::postgres::{PgConnectOptions, PgPool, PgPoolOptions};
use synod_lock::backend::Backend;
pub(crate) use synod_lock::{Fence, Locks, TokioClock};
pub(crate) use synod_postgres::{
    Connector, Database, FenceError, FenceExt as _, LockTables, PostgresLocks, PostgresXa,
    SqlError, TestServer,
};
pub(crate) use synod_testkit::texts::{assert_debug, assert_fails, assert_says, excerpt};
pub(crate) use synod_testkit::{capture::Capture, trials::until};
pub(crate) use tokio::time::{sleep, timeout};
pub(crate) use tokio_postgres::{Client, Config, NoTls};

/// Longer than any test may take.
pub(crate) const LONG: Duration = Duration::from_secs(3600);

/// The rows of the table of locks, without its mark.
pub(crate) const RECORDS: &str = "synod_locks WHERE name <> decode('ff', 'hex')";

pub(crate) const RELEASES: &str = include_str!("../../../../docs/releases.md");

/// Makes the queue of `NOTIFY` look full to one session. The real one has 8 GB.
pub(crate) const FULL_QUEUE: &str = "SET search_path = public, pg_catalog;
    CREATE FUNCTION pg_notification_queue_usage() RETURNS int LANGUAGE sql AS 'SELECT 1';
    CREATE FUNCTION pg_notify(text, text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN RAISE 'full'; END $$";

pub(crate) fn program(name: &str) -> Option<PathBuf> {
    env::split_paths(&env::var_os("PATH")?)
        .chain(["/usr/sbin".into(), TestServer::programs().ok()?])
        .map(|directory| directory.join(name))
        .find(|path| path.is_file())
}

/// Runs a client program of PostgreSQL, such as `pg_dump`, on the server.
pub(crate) fn run_tool(server: &TestServer, name: &str, arguments: &str) {
    let mut command = server.command(program(name).unwrap());
    command.args(arguments.split(' '));
    let output = command.args(["-d", &server.url()]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

pub(crate) fn config(server: &TestServer) -> Config {
    server.url().parse().unwrap()
}

pub(crate) async fn try_connect(config: &Config) -> Result<Client, SqlError> {
    let (client, connection) = config.connect(NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

pub(crate) async fn connect(server: &TestServer) -> Client {
    try_connect(&config(server)).await.unwrap()
}

pub(crate) async fn execute(server: &TestServer, sql: &str) {
    connect(server).await.run(sql).await;
}

/// A session that executes statements which must succeed.
pub(crate) trait Run {
    async fn run(&self, sql: &str);
}

impl Run for Client {
    async fn run(&self, sql: &str) {
        self.batch_execute(sql).await.expect(sql);
    }
}

pub(crate) async fn count(db: &Client, rows: &str) -> i64 {
    db.query_typed_one(&format!("SELECT count(*) FROM {rows}"), &[])
        .await
        .unwrap()
        .get(0)
}

/// Changes a setting of the running server.
pub(crate) async fn alter_system(db: &Client, change: &str) {
    db.run(&format!("ALTER SYSTEM {change}")).await;
    db.run("SELECT pg_reload_conf()").await;
}

pub(crate) fn connector(server: &TestServer) -> Connector<NoTls> {
    connector_to(&config(server))
}

pub(crate) fn connector_to(config: &Config) -> Connector<NoTls> {
    Connector::new(config.clone(), NoTls).timeout(LONG)
}

pub(crate) async fn sqlx_pool(server: &TestServer, connections: u32, isolation: &str) -> PgPool {
    let options: PgConnectOptions = server.url().parse().unwrap();
    let options = options.options([("default_transaction_isolation", isolation)]);
    let pool = PgPoolOptions::new().max_connections(connections);
    pool.acquire_timeout(LONG)
        .connect_with(options)
        .await
        .unwrap()
}

pub(crate) fn store(config: &Config) -> PostgresLocks<Connector<NoTls>> {
    PostgresLocks::new(connector_to(config))
}

pub(crate) fn open<B: Backend>(store: B) -> Locks<B::Strength> {
    let mut config = synod_lock::Config::default();
    config.request_timeout = Duration::from_secs(30);
    let (locks, renewals) = synod_lock::open_with(store, TokioClock::new(), config).unwrap();
    tokio::spawn(renewals.run());
    locks
}

/// Holds a lock during `work`, with renewals on their own thread, and waits for the end of that thread.
pub(crate) async fn hold_on_thread(database: impl Database, ttl: Duration, work: impl Future) {
    let (locks, renewals) = synod_lock::open(PostgresLocks::new(database), TokioClock::new());
    let thread = renewals.on_own_thread().unwrap();
    let held = locks.acquire("a", ttl).await.unwrap();
    work.await;
    held.release().await.unwrap();
    drop(locks);
    thread.join().unwrap();
}

pub(crate) async fn assert_conforms(database: impl Database) {
    let suite = synod_lock::conform::store(PostgresLocks::new(database), TokioClock::new());
    suite.await.unwrap();
}

/// Checks a fence in a transaction of its own.
pub(crate) async fn pass(db: &mut Client, fence: &Fence) -> Result<(), FenceError> {
    let tx = db.transaction().await.unwrap();
    let result = fence.check(&tx).await;
    tx.commit().await.unwrap();
    result
}
