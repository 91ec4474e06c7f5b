//! The isolation level and the pool of a `Connector`.

use std::collections::BTreeSet;

use futures::future::join_all;
use synod_postgres::{Connector, Database, TestServer};
use tokio::io::{AsyncWriteExt as _, copy, sink};
use tokio::net::{TcpListener, TcpStream};
use tokio_postgres::NoTls;

use crate::support::*;

pub(crate) async fn setting(database: &impl Database, name: &str) -> String {
    let sql = format!("SELECT textsend(current_setting('{name}'))");
    String::from_utf8(database.fetch(&sql, &[]).await.unwrap().concat()).unwrap()
}

pub(crate) async fn statements_run_at_read_committed(server: &mut TestServer) {
    let options = "-c default_transaction_isolation=serializable -c lock_timeout=7s";
    let connector = Connector::new(config(server).options(options).clone(), NoTls).timeout(LONG);
    let level = setting(&connector, "transaction_isolation").await;
    assert_eq!(level, "read committed");
    assert_eq!(setting(&connector, "lock_timeout").await, "7s");
}

pub(crate) async fn a_full_server_does_not_leave_the_level_raised(server: &mut TestServer) {
    let role = "CREATE ROLE single LOGIN PASSWORD 'single' CONNECTION LIMIT 1;
        ALTER ROLE single SET default_transaction_isolation = serializable";
    execute(server, role).await;
    let upstream = ("127.0.0.1", config(server).get_ports()[0]);
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = proxy.local_addr().unwrap().port();
    let relay = async move || {
        let (mut client, _) = proxy.accept().await.unwrap();
        let mut session = TcpStream::connect(upstream).await.unwrap();
        let (mut requests, mut to_client) = client.split();
        let (mut answers, mut to_server) = session.split();
        tokio::select! {
            _ = copy(&mut requests, &mut to_server) => {}
            _ = copy(&mut answers, &mut to_client) => {}
        }
        session
    };
    // The server notices the end of the first connection only after it has refused the second.
    tokio::spawn(async move {
        for mut session in [relay().await, relay().await] {
            _ = session.shutdown().await;
            _ = copy(&mut session, &mut sink()).await;
        }
        relay().await;
    });
    let url = format!("postgres://single:single@127.0.0.1:{port}/postgres");
    let connector = Connector::new(url.parse().unwrap(), NoTls).timeout(LONG);
    let level = setting(&connector, "transaction_isolation").await;
    execute(server, "DROP ROLE single").await;
    assert_eq!(level, "read committed");
}

pub(crate) async fn a_pool_grows_only_while_it_is_busy(server: &mut TestServer) {
    let pool = connector(server).pool(3);
    let sessions = async |database: &dyn Database, statements| {
        let session = |_| database.fetch("SELECT int4send(pg_backend_pid())", &[]);
        let answers = join_all((0..statements).map(session)).await;
        BTreeSet::from_iter(answers.into_iter().map(Result::unwrap))
    };
    assert_eq!(sessions(&pool, 1).await, sessions(&pool, 1).await);
    assert_eq!(sessions(&pool, 9).await.len(), 3);
    assert_eq!(sessions(&pool.clone(), 9).await.len(), 3);
    assert_eq!(sessions(&*pool.private().unwrap(), 9).await.len(), 1);
}
