//! How connections are found, shared and replaced.

use std::collections::BTreeSet;
use std::sync::Mutex;

use futures::FutureExt as _;
use futures::future::{ready, try_join_all};
use synod_commit::xa::ResourceManager as _;
use synod_lock::Mode;
use synod_testkit::process::{Signal, send_signal};
use tokio::io::{AsyncWriteExt as _, copy, sink};
use tokio::net::{TcpListener, TcpStream};

use crate::support::*;

pub(crate) async fn setting(database: &dyn Database, name: &str) -> String {
    let sql = format!("SELECT textsend(current_setting('{name}'))");
    String::from_utf8(database.fetch(&sql, &[]).await.unwrap().concat()).unwrap()
}

pub(crate) async fn statements_run_at_read_committed_also_on_a_full_server(
    server: &mut TestServer,
) {
    let role = "CREATE ROLE single LOGIN PASSWORD 'single' CONNECTION LIMIT 1";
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
    let options = "-c default_transaction_isolation=serializable -c lock_timeout=7s";
    let connector = connector_to(url.parse::<Config>().unwrap().options(options));
    let level = setting(&connector, "transaction_isolation").await;
    assert_eq!(level, "read committed");
    assert_eq!(setting(&connector, "lock_timeout").await, "7s");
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
    assert_eq!(sessions(&pool.clone(), 9).await, sessions(&pool, 9).await);
    let clones = vec![connector(server); 20];
    assert_eq!(sessions(&clones[0], 20).await.len(), 8);
    let blocker = connect(server).await;
    blocker.run("BEGIN; LOCK steps").await;
    assert!(clones[0].fetch("TABLE steps", &[]).now_or_never().is_none());
    sessions(&clones[1], 1).await;
    // The pool is full, and its statement waits for that of a clone.
    let single = connector(server).pool(1);
    sessions(&single, 1).await;
    let beside = async {
        sleep(Duration::from_millis(1100)).await;
        sessions(&single.clone(), 1).await;
        drop(blocker);
    };
    let (slow, ()) = tokio::join!(single.fetch("TABLE steps", &[]), beside);
    slow.unwrap();
    // This runtime and its connections stall during the join.
    let elsewhere = || {
        synod_testkit::trials::block_on(setting(&pool, "role"));
        assert_eq!(single.listen("a").unwrap().next().now_or_never(), None);
    };
    std::thread::scope(|scope| scope.spawn(elsewhere).join().unwrap());
    assert_eq!(sessions(&*pool.private().unwrap(), 9).await.len(), 1);
}

pub(crate) async fn a_hung_host_and_a_new_password_end_nothing(server: &mut TestServer) {
    execute(server, "CREATE ROLE rotated LOGIN PASSWORD 'new'").await;
    let hung = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = config(server).get_ports()[0];
    let hosts = format!("{},127.0.0.1:{port}", hung.local_addr().unwrap());
    let url = format!("postgres://rotated@{hosts}/postgres?options=-clock_timeout%3D7s");
    let secret = Arc::new(Mutex::new(Err("sealed")));
    let connector = |url: &str| {
        let secret = Arc::clone(&secret);
        let source = move || ready(secret.lock().unwrap().map(str::to_owned));
        Connector::new(url.parse().unwrap(), NoTls).password(source)
    };
    let plain = connector(&url);
    assert_debug(plain.fetch("", &[]).await, "Err(NotSent", "sealed");

    *secret.lock().unwrap() = Ok("old");
    let encrypted = connector(&(url + "&sslmode=require"));
    let standby = server.url().replace(&format!("127.0.0.1:{port}"), &hosts);
    let xa = crate::xa::resource(&(standby + "?options=-cdefault_transaction_read_only%3Don"));
    let answers = tokio::join!(plain.fetch("", &[]), encrypted.fetch("", &[]), xa.check());
    assert_debug(answers.0, "Err(NotSent", "28P01");
    assert_fails(answers.1, "TLS");
    assert_debug(answers.2, "Err(Failed", "does not allow writes");
    hung.set_nonblocking(true).unwrap();
    assert!(hung.incoming().map_while(Result::ok).count() <= 3 * 2);

    *secret.lock().unwrap() = Ok("new");
    assert_eq!(setting(&plain, "lock_timeout").await, "7s");
    PostgresXa::from_connector(plain).check().await.unwrap();
}

/// A stopped session is as silent as a connection that a NAT has forgotten.
pub(crate) async fn lost_connections_are_replaced_and_slow_ones_are_not(server: &mut TestServer) {
    let db = connect(server).await;
    let url = server.url() + "?application_name=lost";
    let [idle, busy, listener, slow] =
        [(); 4].map(|()| Connector::new(url.parse().unwrap(), NoTls));
    let pool = sqlx::PgPool::connect_lazy(&url).unwrap();
    let (xa, of_locks) = (crate::xa::resource(&url), pool.private().unwrap());
    let patient = connector_to(&url.parse().unwrap());
    let mut streams = [listener.listen("a").unwrap(), pool.listen("a").unwrap()];
    let mut hear = async |word: &str| {
        for stream in &mut streams {
            while stream.next().now_or_never().flatten().as_deref() != Some(word) {
                db.run(&format!("NOTIFY a, '{word}'; SELECT pg_sleep(0.02)"))
                    .await;
            }
        }
    };
    xa.check().await.unwrap();
    join_all([&*of_locks, &idle, &busy, &listener, &patient].map(|it| setting(it, "role"))).await;
    hear("before").await;

    let sessions = "SELECT pid FROM pg_stat_activity WHERE application_name = 'lost'";
    let sessions = db.query(sessions, &[]).await.unwrap();
    let signal = |signal| {
        for session in &sessions {
            send_signal(session.get::<_, i32>(0).cast_unsigned(), signal);
        }
    };
    signal(Signal::STOP);
    let mut late = patient.fetch("", &[]);
    assert!((&mut late).now_or_never().is_none());
    tokio::join!(
        hear("after"),
        setting(&*of_locks, "role"),
        xa.check().map(Result::unwrap),
        busy.fetch("", &[])
            .map(Result::unwrap_err)
            .then(|_| setting(&busy, "role")),
        sleep(Duration::from_millis(3050)).then(|()| setting(&idle, "role")),
        slow.fetch("SELECT ''::bytea FROM pg_sleep(6)", &[])
            .map(Result::unwrap),
    );
    signal(Signal::CONT);
    late.await.unwrap();

    // A client that only reads leaves a demoted server, and no cache trusts its log.
    let changes = |db: Client| synod_postgres::ChangeLog::new("a").changes::<u8>(db, None);
    db.run(synod_postgres::ChangeLog::SCHEMA).await;
    changes(connect(server).await).await.unwrap();
    let demote = "SET default_transaction_read_only = on";
    db.run(&format!("ALTER DATABASE postgres {demote}")).await;
    assert_fails(changes(connect(server).await).await, "read-only");
    db.run("ALTER DATABASE postgres RESET ALL").await;
    idle.fetch(demote, &[]).await.unwrap();
    let read_only = "SELECT ''::bytea WHERE current_setting('transaction_read_only')::bool";
    until(async || idle.fetch(read_only, &[]).await == Ok(Vec::new())).await;
}

/// A server that scales to zero looks at the last change of each session, and closes idle ones.
pub(crate) async fn only_a_client_that_holds_or_waits_sends_probes(server: &mut TestServer) {
    let capture = Capture::start();
    let db = connect(server).await;
    let url = server.url() + "?application_name=idle";
    let clients = [
        open(store(&url.parse().unwrap())),
        open(PostgresLocks::new(
            sqlx::PgPool::connect_lazy(&url).unwrap(),
        )),
    ];
    let own = "pg_stat_activity WHERE application_name = 'idle'";
    let acquire = async || {
        let shared = |locks: &Locks| locks.acquire("a", LONG).mode(Mode::Shared).into_future();
        try_join_all(clients.iter().map(shared)).await.unwrap()
    };
    let await_probes = async || {
        let probed = format!("{own} AND state_change > backend_start + interval '2.5 s'");
        until(async || count(&db, &probed).await >= 2).await;
    };

    let held = acquire().await;
    await_probes().await;
    drop(held);
    let recent = format!("{own} AND state_change > now() - interval '3 s'");
    until(async || count(&db, &recent).await == 0).await;

    db.run(&format!("SELECT pg_terminate_backend(pid) FROM {own}"))
        .await;
    sleep(Duration::from_millis(2500)).await;
    until(async || count(&db, own).await == 0).await;
    assert_eq!(capture.count("message=failed"), 0);

    let _held = acquire().await;
    await_probes().await;
}
