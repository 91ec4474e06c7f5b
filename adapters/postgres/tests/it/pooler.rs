//! PgBouncer in transaction mode.

use std::fs;
use std::net::TcpListener;

use synod_lock::{TokioClock, conform};
use synod_postgres::{Connector, PostgresLocks, TestServer};
use synod_testkit::process::Process;
use tokio_postgres::{Config, NoTls};

use crate::faults::{assert_progress, contend};
use crate::outbox::load::Load;
use crate::support::*;

async fn start(server: &TestServer) -> (Process, Config) {
    let direct = config(server);
    let port = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap()
        .port();
    // Sessions rotate, and lose all state after each transaction.
    let settings = format!(
        "[databases]
        postgres = host=127.0.0.1 port={} user=postgres password={}
        [pgbouncer]
        listen_addr = 127.0.0.1
        listen_port = {port}
        unix_socket_dir =
        auth_type = any
        pool_mode = transaction
        server_round_robin = 1
        server_reset_query_always = 1\n",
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
    let pooled = Config::new()
        .host("127.0.0.1")
        .port(port)
        .user("postgres")
        .clone();
    until(async || try_connect(&pooled).await.is_ok()).await;
    (pooler, pooled)
}

pub(crate) async fn the_outbox_works_in_transaction_mode(server: &mut TestServer) {
    let (_pooler, pooled) = start(server).await;
    let load = Load::start(server, &pooled).await;
    load.progress().await;
    load.verify().await;
}

pub(crate) async fn locks_and_fences_work_in_transaction_mode(server: &mut TestServer) {
    let (_pooler, pooled) = start(server).await;
    let polling = PostgresLocks::new(
        Connector::new(pooled.clone(), NoTls)
            .timeout(LONG)
            .without_listen(),
    );
    for store in [polling.clone(), polling.clone(), store(&pooled)] {
        tokio::spawn(contend(open(store), pooled.clone()));
    }
    conform::store(polling, TokioClock::new()).await.unwrap();
    assert_progress(server).await;
}
