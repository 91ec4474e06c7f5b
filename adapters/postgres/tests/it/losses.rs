//! Failovers and restores, and the events that look like them.

use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use synod_commit::saga::{self, Call, Saga, Step, StepError};
use synod_commit::xa::{self, BranchState, Party};
use synod_id::{Layout, Seats, Segments, Worker};
use synod_lock::backend::Backend;
use synod_lock::protocol::Outcome;
use synod_lock::{Held, Token};
use synod_postgres::saga::{PostgresSagas, SagaTable};
use synod_postgres::{ChangeLog, XaLogTable};
use synod_testkit::net::free_port;

use crate::procedure::{acquire, lock_server};
use crate::records::Wrapper;
use crate::support::*;

pub(crate) const BRIEF: Duration = Duration::from_millis(200);
pub(crate) const WAITS: &str = "a possible holder from before the restore";

/// A running standby.
struct Standby {
    process: Child,
    stop: Command,
    config: Config,
    db: Client,
}

impl Standby {
    async fn start(server: &TestServer) -> Self {
        let port = free_port();
        let backup = format!("-D standby{port} -R -c fast --no-sync");
        run_tool(server, "pg_basebackup", &backup);
        let mut command = server.command("postgres");
        let options =
            format!("-D standby{port} -h 127.0.0.1 -p {port} -c max_prepared_transactions=64");
        command.args(options.split(' ')).args(["-k", ""]);
        let process = command.stderr(Stdio::null()).spawn().unwrap();
        let primary = format!(":{}/", config(server).get_ports()[0]);
        let url = server.url().replace(&primary, &format!(":{port}/"));
        let config = url.parse().unwrap();
        until(async || try_connect(&config).await.is_ok()).await;
        let db = try_connect(&config).await.unwrap();
        let mut stop = server.command(program("pg_ctl").unwrap());
        stop.args([
            "stop",
            "-s",
            "-W",
            "-m",
            "immediate",
            "-D",
            &format!("standby{port}"),
        ]);
        Self {
            process,
            stop,
            config,
            db,
        }
    }

    /// Starts a standby that each commit waits for.
    async fn synchronous(server: &TestServer) -> Self {
        let (standby, db) = (Self::start(server).await, connect(server).await);
        alter_system(&db, "SET synchronous_standby_names = '*'").await;
        until(async || count(&db, "pg_stat_replication WHERE sync_state = 'sync'").await == 1)
            .await;
        standby
    }

    /// Promotes the standby when it has all commits so far. The primary keeps running, so its later
    /// commits are lost.
    async fn promote(&self, server: &TestServer) {
        let primary = connect(server).await;
        let end = primary.query_one("SELECT pg_current_wal_flush_lsn()::text", &[]);
        let end: String = end.await.unwrap().get(0);
        let replayed = format!("pg_last_wal_replay_lsn() AS lsn WHERE lsn >= '{end}'");
        until(async || count(&self.db, &replayed).await == 1).await;
        self.db.run("SELECT pg_promote()").await;
        alter_system(&primary, "RESET synchronous_standby_names").await;
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        if !self.stop.status().is_ok_and(|status| status.success()) {
            _ = self.process.kill();
        }
        _ = self.process.wait();
    }
}

/// Returns the first id that a new process gets from a counter.
pub(crate) async fn first_id(config: &Config, counter: &str) -> u64 {
    let segments = Segments::new(store(config), TokioClock::new());
    let (ids, _) = segments.take(counter).await.unwrap();
    ids.next().unwrap().into()
}

/// Waits for a brief lease, and returns its token. A client would refuse one that arrives late.
pub(crate) async fn token(store: impl Backend, name: &str) -> Token {
    static OWNERS: AtomicU64 = AtomicU64::new(1);
    let request = acquire(name, OWNERS.fetch_add(1, Relaxed), BRIEF);
    let server = lock_server(store);
    loop {
        if let Outcome::Granted(token) = server.execute(&request).await.unwrap() {
            return token;
        }
        sleep(BRIEF / 4).await;
    }
}

/// Uses the tables before the point to which the database will return.
async fn use_tables(config: &Config) {
    let segments = Segments::new(store(config), TokioClock::new());
    segments.start_at("tickets", 1).await.unwrap();
    let locks = open(store(config));
    let held = locks.acquire("report", LONG).await.unwrap();
    held.release().await.unwrap();
    token(Wrapper(store(config)), "record").await;
}

/// What clients have got after that point.
struct Lost {
    ticket: u64,
    tokens: [Token; 2],
    _holder: Held,
}

impl Lost {
    async fn work(config: &Config) -> Self {
        let locks = open(store(config));
        Self {
            ticket: first_id(config, "tickets").await,
            tokens: [
                token(store(config), "rows").await,
                token(Wrapper(store(config)), "record").await,
            ],
            _holder: locks.acquire("report", LONG).await.unwrap(),
        }
    }

    async fn assert_is_not_repeated(&self, config: &Config) {
        let capture = Capture::start();
        let locks = open(store(config));
        // A shorter lease waits for the longer one of its name, and other names do not.
        assert_fails(locks.try_acquire("report", BRIEF).await, WAITS);
        assert_fails(locks.try_acquire("new", LONG).await, WAITS);
        assert!(token(store(config), "rows").await > self.tokens[0]);
        assert!(token(Wrapper(store(config)), "record").await > self.tokens[1]);
        assert_fails(locks.try_acquire("report", BRIEF).await, WAITS);
        assert!(first_id(config, "tickets").await > self.ticket + 1_000_000);
        assert_ne!(capture.count("lost_commits"), 0);

        let seats = Seats::new(store(config), TokioClock::new()).worker(Worker(1));
        let seats = seats.reservation(LONG / 2);
        tokio::select! {
            seat = seats.take("orders", Layout::BIGINT) => panic!("{:?}", seat.map(drop)),
            () = until(async || capture.count("waits 1") > 0) => {}
        }
    }
}

pub(crate) async fn a_promoted_standby_gives_no_second_holder_and_repeats_no_number(
    server: &mut TestServer,
) {
    let standby = Standby::start(server).await;
    use_tables(&config(server)).await;
    standby.promote(server).await;
    let lost = Lost::work(&config(server)).await;
    lost.assert_is_not_repeated(&standby.config).await;
}

pub(crate) async fn a_restored_dump_gives_no_second_holder_and_repeats_no_number(
    server: &mut TestServer,
) {
    use_tables(&config(server)).await;
    let running = open(store(&config(server)));
    running.status("rows").await.unwrap();
    run_tool(server, "pg_dump", "-Fc --no-sync -n public -f dump");
    let lost = Lost::work(&config(server)).await;
    execute(server, "DROP SCHEMA public CASCADE").await;
    run_tool(server, "pg_restore", "--single-transaction dump");
    // A client may arrive before the last step of the restore.
    let rename = |from, to| format!("ALTER TRIGGER {from} ON synod_locks RENAME TO {to}");
    execute(server, &rename("synod_export", "absent")).await;
    assert_fails(
        running.try_acquire("rows", BRIEF).await,
        "the end of the restore",
    );
    execute(server, &rename("absent", "synod_export")).await;
    lost.assert_is_not_repeated(&config(server)).await;
    assert_fails(running.try_acquire("report", BRIEF).await, WAITS);
}

pub(crate) async fn a_restored_template_gives_no_second_holder_and_repeats_no_number(
    server: &mut TestServer,
) {
    let db = connect(server).await;
    db.run("CREATE DATABASE shop").await;
    let shop = config(server).dbname("shop").clone();
    let copy = async |from: &str, to: &str| {
        db.run(&format!("ALTER DATABASE {from} ALLOW_CONNECTIONS false"))
            .await;
        let end = format!(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{from}'"
        );
        db.run(&end).await;
        db.run(&format!("CREATE DATABASE {to} TEMPLATE {from}"))
            .await;
        db.run(&format!("ALTER DATABASE {from} ALLOW_CONNECTIONS true"))
            .await;
    };
    LockTables::default()
        .create(connector_to(&shop))
        .await
        .unwrap();
    use_tables(&shop).await;
    copy("shop", "backup").await;
    let lost = Lost::work(&shop).await;
    db.run("DROP DATABASE shop WITH (FORCE)").await;
    copy("backup", "shop").await;
    lost.assert_is_not_repeated(&shop).await;
}

pub(crate) async fn a_restored_dump_gives_the_log_of_a_cache_a_new_id(server: &mut TestServer) {
    execute(server, ChangeLog::SCHEMA).await;
    let changes = async |server: &TestServer| {
        let changes = ChangeLog::new("users").changes::<String>(connector(server), None);
        changes.await.unwrap().latest
    };
    let before = changes(server).await;
    run_tool(server, "pg_dump", "-Fc --no-sync -t synod_cache_* -f dump");
    assert_eq!(changes(server).await, before);
    run_tool(server, "pg_restore", "--clean --single-transaction dump");
    let after = changes(server).await;
    assert_eq!(after.number, before.number);
    assert_ne!(after.log, before.log);
}

pub(crate) async fn a_crash_and_a_synchronous_standby_lose_nothing(server: &mut TestServer) {
    use_tables(&config(server)).await;
    let assert_works = async |config: Config, first_ticket| {
        let locks = open(store(&config));
        let held = locks.try_acquire("report", LONG).await.unwrap();
        held.release().await.unwrap();
        assert_eq!(first_id(&config, "tickets").await, first_ticket);
    };
    server.kill().unwrap();
    server.restart(&[]).unwrap();
    execute(server, "VACUUM FULL synod_locks").await;
    assert_works(config(server), 1).await;

    let standby = Standby::synchronous(server).await;
    assert_works(config(server), 1001).await;
    standby.promote(server).await;
    assert_works(standby.config.clone(), 2001).await;
}

pub(crate) async fn a_snapshot_repeats_no_token_and_its_loss_can_be_reported(
    server: &mut TestServer,
) {
    let report = LockTables::default().after_data_loss();
    assert!(include_str!("../../README.md").contains(&report));
    use_tables(&config(server)).await;
    run_tool(server, "pg_basebackup", "-D snapshot -c fast --no-sync");
    let lost = Lost::work(&config(server)).await;
    server.kill().unwrap();
    let [data, snapshot] = ["data", "snapshot"].map(|name| server.directory().join(name));
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(snapshot, data).unwrap();
    server.restart(&[]).unwrap();

    let moved = LockTables::new("moved", "synod_fences").unwrap();
    execute(server, &moved.schema()).await;
    for tables in [LockTables::default(), moved] {
        let store = store(&config(server)).tables(&tables);
        assert!(token(store, "rows").await > lost.tokens[0]);
    }
    execute(server, &report).await;
    lost.assert_is_not_repeated(&config(server)).await;
}

pub(crate) async fn a_role_without_the_timeline_takes_locks(server: &mut TestServer) {
    let function = "EXECUTE ON FUNCTION pg_walfile_name";
    let role = format!(
        "CREATE ROLE managed; GRANT ALL ON ALL TABLES IN SCHEMA public TO managed;
        GRANT ALL ON synod_locks_tokens TO managed; REVOKE {function} FROM PUBLIC"
    );
    execute(server, &role).await;
    let managed = config(server).options("-c role=managed").clone();
    let held = open(store(&managed)).try_acquire("a", LONG).await;
    execute(server, &format!("GRANT {function} TO PUBLIC")).await;
    drop(held.unwrap());

    // A timeline that becomes readable does not count as a loss.
    server.restart(&[]).unwrap();
    drop(open(store(&managed)).try_acquire("b", LONG).await.unwrap());
}

/// The standby has both branches, and lacks the decision.
pub(crate) async fn xa_presumes_an_abort_only_on_a_synchronous_standby(server: &mut TestServer) {
    execute(server, &XaLogTable::default().schema()).await;
    let start = async |config: &Config| {
        let parties = ["a", "b"].map(|it| Party::new(it, PostgresXa::new(config.clone(), NoTls)));
        let builder = xa::Builder::new("bank", XaLogTable::default().store(connector_to(config)));
        let builder = builder.party(&parties[0]).party(&parties[1]);
        let opened = builder.seat(0).vote_timeout(LONG).open(TokioClock::new());
        let (manager, driver) = opened.await.unwrap();
        (manager, parties, tokio::spawn(driver.run()))
    };
    for is_synchronous in [false, true] {
        let standby = match is_synchronous {
            true => Standby::synchronous(server).await,
            false => Standby::start(server).await,
        };
        let (db, blocker) = (connect(server).await, connect(server).await);
        let (manager, parties, driver) = start(&config(server)).await;
        let mut tx = manager.begin().unwrap();
        for party in &parties {
            let branch = tx.on(party).await.unwrap();
            let insert = branch.execute("INSERT INTO steps VALUES (1)", &[]);
            insert.await.unwrap();
        }
        blocker
            .run("BEGIN; SELECT FROM synod_xa_log FOR UPDATE")
            .await;
        let commit = tokio::spawn(tx.commit());
        until(async || count(&db, "pg_prepared_xacts").await == 2).await;
        standby.promote(server).await;
        drop(blocker);
        assert_eq!(commit.await.unwrap(), xa::Outcome::Committed(()));
        until(async || count(&db, "pg_prepared_xacts").await == 0).await;
        driver.abort();

        let (successor, _, driver) = start(&standby.config).await;
        if is_synchronous {
            until(async || count(&standby.db, "pg_prepared_xacts").await == 0).await;
        } else {
            let branches = successor.status().await.branches;
            let states = Vec::from_iter(branches.iter().map(|branch| &branch.state));
            assert_eq!(states, [&BranchState::Orphaned; 2]);
            let id = branches[0].xid.transaction();
            let resolve = successor.resolve(id, xa::Decision::Commit, "the caller has the commit");
            resolve.await.unwrap();
            assert_eq!(count(&standby.db, "steps").await, 2);
        }
        driver.abort();
    }
}

/// The primary has passed the pivot. On the standby, the first participant is down.
pub(crate) async fn a_saga_on_a_promoted_standby_compensates_nothing_blindly(
    server: &mut TestServer,
) {
    execute(server, &SagaTable::default().schema()).await;
    let is_down = Arc::new(AtomicBool::new(false));
    let act = async |is_down: Arc<AtomicBool>, _: Call| match is_down.load(Relaxed) {
        true => Err(StepError::Unknown("down".into())),
        false => Ok(Bytes::new()),
    };
    let order = Saga::builder("order", Arc::clone(&is_down))
        .step(Step::new("reserve", act, async |_, _| Ok(())))
        .step(Step::pivot("charge", act))
        .policy(|policy| policy.attempts_before_abort = 1);
    let order = order.build().unwrap();
    let process = |config: &Config, store_timeout| {
        let mut settings = saga::Config::default();
        settings.store_timeout = store_timeout;
        let store = PostgresSagas::new(connector_to(config));
        saga::open_with(store, TokioClock::new(), [&order], settings).unwrap()
    };
    let standby = Standby::start(server).await;
    let (sagas, runner) = process(&config(server), LONG);
    let mark = PostgresSagas::new(connector(server));
    saga::store::SagaStore::claim(&mark, &[], 1, LONG)
        .await
        .unwrap();
    sagas.start(&order, "1", "").await.unwrap();
    standby.promote(server).await;
    tokio::spawn(runner.run());
    assert_eq!(sagas.wait("1", LONG).await, Ok(saga::Outcome::Completed));

    is_down.store(true, Relaxed);
    let (sagas, _) = process(&standby.config, LONG);
    assert_fails(sagas.abort("1", "cancelled").await, "may have lost commits");
    tokio::spawn(process(&standby.config, Duration::from_secs(1)).1.run());
    let active = "synod_sagas WHERE state = 'active'";
    until(async || count(&standby.db, active).await == 0).await;
    let status = sagas.status("1").await.unwrap();
    assert!(status.is_parked, "{status:?}");
    assert_says(status.instance.unwrap().reason(), "may have lost commits");
    assert_eq!(sagas.abort("1", "the bank has no payment").await, Ok(()));
}

/// Each client adds its lease to the mark, and the last one loses against all others.
pub(crate) async fn many_clients_that_start_together_all_get_their_locks(server: &mut TestServer) {
    let config = &config(server);
    join_all((0..32).map(async |it| token(store(config), &format!("job {it}")).await)).await;

    let pool = &sqlx_pool(server, 32, "serializable").await;
    let strict = || PostgresLocks::new(pool.clone());
    let take = async |it| open(strict()).acquire(&format!("report {it}"), LONG).await;
    for held in join_all((0..32).map(take)).await {
        held.unwrap().release().await.unwrap();
    }
}
