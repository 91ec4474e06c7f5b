//! PgBouncer in transaction mode.

use std::fs;

use synod_commit::xa::ResourceManager as _;
use synod_testkit::process::Process;

use crate::connector::setting;
use crate::faults::{assert_progress, contend};
use crate::outbox::load::Load;
use crate::support::*;

/// Sessions rotate, and lose all state after each transaction.
const ROTATING: &str =
    "pool_mode = transaction\nserver_round_robin = 1\nserver_reset_query_always = 1";

async fn start(server: &TestServer, mode: &str) -> (Process, Config) {
    let direct = config(server);
    let port = synod_testkit::net::free_port();
    let settings = format!(
        "[databases]
        postgres = host=127.0.0.1 port={} user=postgres password={}
        [pgbouncer]
        listen_addr = 127.0.0.1
        listen_port = {port}
        unix_socket_dir =
        auth_type = any
        {mode}\n",
        direct.get_ports()[0],
        direct.get_password().unwrap().escape_ascii(),
    );
    fs::write(server.directory().join("pooler.ini"), settings).unwrap();
    let pooler = Process(
        server
            .command(program("pgbouncer").unwrap())
            .args(["-q", "pooler.ini"])
            .spawn()
            .unwrap(),
    );
    let mut pooled = Config::new();
    pooled.host("127.0.0.1").port(port).user("postgres");
    until(async || try_connect(&pooled).await.is_ok()).await;
    (pooler, pooled)
}

pub(crate) async fn a_connector_accepts_the_isolation_of_a_pooler(server: &mut TestServer) {
    let db = connect(server).await;
    let raise = "ALTER ROLE postgres SET default_transaction_isolation = serializable";
    db.run(raise).await;
    let (_pooler, pooled) = start(server, ROTATING).await;
    let connector = connector_to(&pooled);
    // The probes of a slow statement pass the pooler too.
    let slow = connector.fetch("SELECT ''::bytea FROM pg_sleep(4)", &[]);
    slow.await.unwrap();
    // The error of a broken second host hides the refusal of the first.
    let broken = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut both = pooled.clone();
    both.host("127.0.0.1")
        .port(broken.local_addr().unwrap().port());
    tokio::spawn(async move { drop(broken.accept().await) });
    setting(&connector_to(&both), "role").await;
    let other = try_connect(&pooled).await.unwrap();
    let level = setting(&other, "transaction_isolation").await;
    let reset = "ALTER ROLE postgres RESET default_transaction_isolation";
    db.run(reset).await;
    assert_eq!(level, "serializable");
}

pub(crate) async fn the_outbox_works_in_transaction_mode(server: &mut TestServer) {
    let (_pooler, pooled) = start(server, ROTATING).await;
    let load = Load::start(server, &pooled).await;
    load.progress().await;
    load.verify().await;
}

pub(crate) async fn locks_and_fences_work_in_transaction_mode(server: &mut TestServer) {
    let (_pooler, pooled) = start(server, ROTATING).await;
    let polling = connector_to(&pooled).without_listen();
    for database in [polling.clone(), polling.clone(), connector_to(&pooled)] {
        tokio::spawn(contend(open(PostgresLocks::new(database)), pooled.clone()));
    }
    assert_conforms(polling).await;
    assert_progress(server).await;
}

pub(crate) async fn xa_is_refused_in_transaction_mode(server: &mut TestServer) {
    for mode in [ROTATING, "pool_mode = transaction"] {
        let (_pooler, pooled) = start(server, mode).await;
        let refusal = PostgresXa::new(pooled.clone(), NoTls).check().await;
        assert_debug(refusal, "Err(Unusable", "pool_mode = session");
        let state = "pg_settings WHERE name LIKE 'idle_in_tr%' AND setting <> '0'";
        assert_eq!(count(&try_connect(&pooled).await.unwrap(), state).await, 0);
    }
    let (_pooler, pooled) = start(server, "pool_mode = session").await;
    assert_eq!(PostgresXa::new(pooled, NoTls).check().await, Ok(()));
}
